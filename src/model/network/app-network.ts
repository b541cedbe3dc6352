/** The settings of an app that decide who reaches its private ports, and by which names. Pure. */
import type { Annotations, App } from '../objects.ts'
import type { Check } from '../settings/setting-types.ts'

export const isolatedSetting = 'fnd.io/isolated'
export const allowFromSetting = 'fnd.io/allow-from'
/**
 * Without this annotation, a node of 0.9.0 lets a host's name hide that of a service. New apps get
 * it until the last node is upgraded. Responses and limits leave it out.
 */
export const serviceNamesMarker = 'fnd.io/service-names'
/** The command version that introduces the three annotations above. */
export const appNetworkSince = 9

export interface AppNetwork {
  /** Whether the app's private ports are closed to the apps that `allowFrom` does not name. */
  readonly isIsolated: boolean
  /** The names of the apps whose processes and containers are admitted. They need not exist. */
  readonly allowFrom: readonly string[]
}

export function appNetworkOf({ annotations }: Pick<App, 'annotations'>): AppNetwork {
  return {
    isIsolated: annotations[isolatedSetting] === 'true',
    allowFrom: JSON.parse(annotations[allowFromSetting] ?? '[]'),
  }
}

/** The annotations that belong to the user. */
export function withoutMarker(annotations: Annotations): Annotations {
  if (!Object.hasOwn(annotations, serviceNamesMarker)) return annotations
  const { [serviceNamesMarker]: _, ...others } = annotations
  return others
}

const allowedAppsMax = 100

const isAppName = (name: unknown): boolean =>
  typeof name === 'string' && /^[\p{L}\p{N}_-]{1,255}$/u.test(name)

export const appNames: Check = value =>
  Array.isArray(value) && value.length <= allowedAppsMax && value.every(isAppName)
    ? undefined
    : `must be a list of at most ${allowedAppsMax} app names, which have letters, digits, _ and -`

/** Splits the text of a flag or a YAML field. Sorting keeps a new order from being a change. */
export function parseAppNames(text: string): string[] {
  const names = text.split(',').map(name => name.trim())
  return [...new Set(names)].filter(name => name !== '').sort()
}

/** The annotations of a request. A default is sent as a removal, which every release accepts. */
export function networkAnnotations(
  isIsolated: boolean | undefined,
  allowFrom: readonly string[] | undefined,
): Record<string, unknown> {
  return {
    ...(isIsolated !== undefined && { [isolatedSetting]: isIsolated || '' }),
    ...(allowFrom !== undefined && { [allowFromSetting]: allowFrom.length > 0 ? allowFrom : '' }),
  }
}
