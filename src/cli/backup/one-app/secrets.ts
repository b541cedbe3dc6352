/**
 * Decides which secrets a restore leaves as they are. A secret is usually replaced because it has
 * leaked, so the backup's value must not come back unasked. Pure.
 */

import type { SavedApp, SecretTimes, SecretValues } from '../../../backup/one-app/saved-app.ts'
import { CliError } from '../../../base/cli-error.ts'
import { fileSecretPrefix } from '../../../model/images/mounted-files.ts'
import { invokeKeySetting, jwtKeySetting } from '../../../model/settings/settings.ts'
import type { PresentApp } from './plan.ts'

export interface SecretsChoice {
  readonly backupMs: number
  /** The names of the secrets that get the backup's value in any case. */
  readonly oldNames: readonly string[]
}

/** `owner` is the name of a function, or `''` for the app. */
interface OwnedSecret {
  readonly owner: string
  readonly name: string
}

export interface SecretsPlan {
  /** The app with only the secrets and logins that are to be written. */
  readonly saved: SavedApp
  /** Secrets that are neither written nor removed. */
  readonly untouched: readonly OwnedSecret[]
  readonly keptHosts: readonly string[]
  /** For the user, each like `KEY of shop/web`. */
  readonly kept: readonly string[]
  readonly revived: readonly string[]
  readonly deleted: readonly string[]
  /** The names that `--old-secret` could take back. */
  readonly keptNames: readonly string[]
}

/** Compose's `configs` are stored like secrets, but belong to the version that mounts them. */
const configPrefix = `${fileSecretPrefix}configs.`

export function planSecrets(
  saved: SavedApp,
  present: PresentApp,
  choice: SecretsChoice,
): SecretsPlan {
  const before = listOf(saved.secretTimes)
  const unknown = choice.oldNames.find(name => !before.some(one => one.name === name))
  if (unknown !== undefined)
    throw new CliError(
      'usage',
      `the backup has no secret ${unknown} in this app; nothing was changed`,
    )
  const isSameApp = present.app?.id === saved.app.id
  // The times of another app's secrets say nothing about the original's.
  const isNewer = (nowMs: number, savedMs: number | undefined) =>
    nowMs > (isSameApp && savedMs !== undefined ? savedMs : choice.backupMs)
  const savedMsOf = ({ owner, name }: OwnedSecret) => saved.secretTimes.get(owner)?.get(name)
  const existsNow = ({ owner, name }: OwnedSecret) => present.secretTimes.get(owner)?.has(name)
  const isDeleted = (owner: string) =>
    present.fns.some(fn => fn.name === owner) && !saved.fns.some(({ fn }) => fn.name === owner)
  const now = listOf(present.secretTimes).filter(({ owner }) => !isDeleted(owner))

  // A new value may also have been set on the app instead of a function, or the other way round.
  const kept = now.filter(
    one =>
      before.some(({ name }) => name === one.name) &&
      isNewer(one.updatedMs, savedMsOf(one)) &&
      !choice.oldNames.includes(one.name) &&
      !one.name.startsWith(configPrefix),
  )
  const unchanged = now.filter(one => isSameApp && one.updatedMs === savedMsOf(one))
  const removed = before.filter(one => !existsNow(one) || isDeleted(one.owner))
  const superseded = removed.filter(one => includes(kept, { owner: '', name: one.name }))
  const untouched = [...kept, ...unchanged, ...superseded]
  const keptHosts = [...present.loginTimes].flatMap(([host, updatedMs]) => {
    const login = saved.logins.find(one => one.host === host)
    return login && isNewer(updatedMs, login.updatedMs) ? host : []
  })

  const { name: appName } = saved.app
  const label = ({ owner, name }: OwnedSecret) => `${name} of ${appName}${owner && `/${owner}`}`
  const [withKeys, keys] = withPresentKeys(without(saved, untouched, keptHosts), present)
  return {
    saved: withKeys,
    untouched,
    keptHosts,
    kept: [...kept.map(label), ...keptHosts.map(host => `the login for ${host}`), ...keys],
    revived: present.app ? removed.filter(one => !superseded.includes(one)).map(label) : [],
    deleted: now.filter(one => savedMsOf(one) === undefined && !kept.includes(one)).map(label),
    keptNames: [...new Set(kept.map(({ name }) => name))],
  }
}

function listOf(times: SecretTimes): (OwnedSecret & { readonly updatedMs: number })[] {
  return [...times].flatMap(([owner, byName]) =>
    Array.from(byName, ([name, updatedMs]) => ({ owner, name, updatedMs })),
  )
}

export function includes(list: readonly OwnedSecret[], { owner, name }: OwnedSecret): boolean {
  return list.some(one => one.owner === owner && one.name === name)
}

function without(
  saved: SavedApp,
  secrets: readonly OwnedSecret[],
  hosts: readonly string[],
): SavedApp {
  const rest = (owner: string, values: SecretValues) =>
    Object.fromEntries(
      Object.entries(values).filter(([name]) => !includes(secrets, { owner, name })),
    )
  return {
    ...saved,
    secrets: rest('', saved.secrets),
    fns: saved.fns.map(one => ({ ...one, secrets: rest(one.fn.name, one.secrets) })),
    pendingSecrets: new Map(
      Array.from(saved.pendingSecrets, ([owner, values]) => [owner, rest(owner, values)]),
    ),
    logins: saved.logins.filter(({ host }) => !hosts.includes(host)),
  }
}

/** These keys are settings, which have no time. Returns the app, and the names of the kept keys. */
function withPresentKeys(saved: SavedApp, present: PresentApp): [SavedApp, string[]] {
  const kept: string[] = []
  const fns = saved.fns.map(one => {
    const key = present.fns.find(({ name }) => name === one.fn.name)?.annotations?.[jwtKeySetting]
    if (key === undefined || JSON.stringify(key) === one.fn.annotations[jwtKeySetting]) return one
    kept.push(`the jwt_key of ${saved.app.name}/${one.fn.name}`)
    const annotations = { ...one.fn.annotations, [jwtKeySetting]: JSON.stringify(key) }
    return { ...one, fn: { ...one.fn, annotations } }
  })
  // The API hides an invoke key, so it is unknown whether this one differs from the backup's.
  if (present.app?.annotations?.[invokeKeySetting] !== undefined) kept.push('the invoke key')
  return [{ ...saved, fns }, kept]
}

/** Lines for the question before the restore. */
export function describeSecrets({ kept, revived, deleted }: SecretsPlan): string[] {
  return [
    kept.length > 0 && `keeps the present values of ${kept.join(', ')}`,
    revived.length > 0 && `brings back secrets that were removed since: ${revived.join(', ')}`,
    deleted.length > 0 && `deletes secrets that the backup lacks: ${deleted.join(', ')}`,
  ].filter(line => line !== false)
}

/** A database keeps its passwords in its files, which go back to the time of the backup. */
export function adviseOnKept({ keptNames }: SecretsPlan, hasVolumes: boolean): string[] {
  if (keptNames.length === 0) return []
  const flag = `--old-secret <name> for each of these that needs it: ${keptNames.join(', ')}`
  if (!hasVolumes) return [`To get the backup's value of a secret instead, restore with ${flag}`]
  return [
    'A database in a restored volume has the passwords from the time of the backup, and refuses newer ones.',
    `Set the new password in the database, or restore with ${flag}`,
  ]
}
