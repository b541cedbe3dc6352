/** Whether a service with private ports may get visitors too. Pure. */

import { opensAnyPort, tcpPortsOf } from '../network/private-ports.ts'
import type { Annotations, Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf, readSettings } from '../settings/setting.ts'
import { isStopped } from './stopped.ts'

type Settings = Pick<Fn, 'annotations'>

const { port } = functionSettings.service

export const portSetting = annotationKeyOf(port)

/**
 * Up to 0.6.0, a port in both `port` and `tcp` refused visitors, even if the service had a trigger.
 * Only a later change that names the port twice adds this marker, so an upgrade publishes nothing.
 */
export const sharedPortMarker = 'fnd-deploy/shared-port'

export function httpPortOf({ annotations }: Settings): number | undefined {
  return readSettings({ port }, annotations).port
}

/** Whether the port in the setting `port` is listed in `tcp` too. */
export function isHttpPortAlsoPrivate(fn: Settings): boolean {
  return tcpPortsOf(fn).some(one => one === httpPortOf(fn)) && !opensAnyPort(fn)
}

/** Whether the service's settings rule out visitors, whichever triggers it has. */
export function refusesVisitors(fn: Settings): boolean {
  if (opensAnyPort(fn)) return httpPortOf(fn) === undefined
  return isHttpPortAlsoPrivate(fn) && !(sharedPortMarker in fn.annotations)
}

/** Adds the marker to the annotations that a change writes, if that change needs it. */
export function withSharedPortMarker(written: Annotations, old: Annotations = {}): Annotations {
  // Only a restore writes ports together with a stop, and it brings the marker if there was one.
  if (isStopped({ annotations: written })) return written
  const kept = Object.entries({ ...old, ...written }).filter(([, value]) => value !== '""')
  const isNew =
    isHttpPortAlsoPrivate({ annotations: Object.fromEntries(kept) }) &&
    !isHttpPortAlsoPrivate({ annotations: old })
  return isNew ? { ...written, [sharedPortMarker]: 'true' } : written
}
