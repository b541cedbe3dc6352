/** What goes with the switch of a function to another of its versions. */

import { shortImage } from '../../base/format.ts'
import { layersSetting, sourceHashKey } from '../../model/images/stored-image.ts'
import type { Fn } from '../../model/objects.ts'
import { isLikelyDatabase } from '../../model/services/order.ts'
import {
  deployedSecretsKey,
  deployedSecretsOf,
  digestSetting,
} from '../../model/settings/settings.ts'
import { mountsVolume } from '../../model/volumes/volume-settings.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import { identityOfSealed } from '../../store/state/kinds/secrets/sealed.ts'
import type { SecretsCommand } from '../../store/state/kinds/secrets/secrets.ts'
import type { Reads } from '../../store/state/state.ts'

/** The version's encrypted values that differ from the present ones, with `''` for none. */
export function differingSecrets(state: Reads, fn: Fn, version: number): Map<string, string> {
  const own = state.versionSecrets(fn.id, version)
  if (own.size === 0) return own
  const present = state.secrets({ appId: fn.appId, fnId: fn.id })
  const identities = new Map(present.map(one => [one.name, identityOfSealed(one.sealed)]))
  return new Map(
    [...own].filter(([name, sealed]) => identityOfSealed(sealed) !== (identities.get(name) ?? '')),
  )
}

/** This step must follow the switch in the same batch. Undefined if no secret differs. */
export function secretsStepOf(
  state: Reads,
  fn: Fn,
  version: number,
  atMs: number,
): SecretsCommand | undefined {
  const values = [...differingSecrets(state, fn, version)]
  if (values.length === 0) return undefined
  return {
    type: 'secrets.update',
    appId: fn.appId,
    fnId: fn.id,
    atMs,
    origin: 'rollback',
    set: Object.fromEntries(values.filter(([, sealed]) => sealed !== '')),
    unset: values.filter(([, sealed]) => sealed === '').map(([name]) => name),
  }
}

/** Updates the list by which the next deploy knows which secrets it may remove. */
export function secretNamesStepOf(fn: Fn, { set, unset, atMs }: SecretsCommand): ObjectCommand {
  const all = new Set([...deployedSecretsOf(fn), ...Object.keys(set)])
  const names = [...all].filter(name => !unset.includes(name)).sort()
  const annotations = { [deployedSecretsKey]: JSON.stringify(names.join()) }
  return { type: 'fn.update', id: fn.id, atMs, patch: { annotations } }
}

/** Any image that fnd did not build may be a database, even if it serves HTTP to visitors. */
export function changesDatabaseImage(now: Fn, next: Fn): boolean {
  const isForeign = mountsVolume(now.annotations) && now.annotations[sourceHashKey] === undefined
  if (!(isLikelyDatabase(now) || isForeign) || next.image.startsWith('bundle:')) return false
  const differs = (key: string): boolean => next.annotations[key] !== now.annotations[key]
  return next.image !== now.image || [digestSetting, layersSetting].some(differs)
}

/** A database may have converted its files for the newer image. Undefined for other services. */
export function olderImageWarning(appName: string, now: Fn, older: Fn): string | undefined {
  if (!changesDatabaseImage(now, older)) return undefined
  const isSameName = older.image === now.image
  const [from, to] = [now, older].map(({ image }) => shortImage(image))
  const change = isSameName ? `to an older image of ${to}` : `from ${from} to the older image ${to}`
  return (
    `warning: ${appName}/${now.name} goes back ${change}, and keeps its data; ` +
    'a database may refuse or damage files that a newer version has written'
  )
}
