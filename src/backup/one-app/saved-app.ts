/** Reads everything that belongs to one app from the rows of a backup. */

import { FndError } from '../../base/errors.ts'
import { served } from '../../model/deploys/rollout.ts'
import type { DirsByName } from '../../model/named-volumes/layout.ts'
import { type App, type Fn, ownerOfLogin, type Trigger } from '../../model/objects.ts'
import type { StoredSnapshot } from '../../model/volumes/volume.ts'
import type { SecretBox } from '../../store/secrets.ts'
import { apps } from '../../store/state/kinds/apps.ts'
import { fns } from '../../store/state/kinds/fns.ts'
import { findKeptKeys, findRedisApp, type KeptKeys } from '../../store/state/kinds/redis.ts'
import { pendingFnsOf } from '../../store/state/kinds/secrets/pending-fns.ts'
import { registries } from '../../store/state/kinds/secrets/registries.ts'
import { ownerOfSecret, secrets } from '../../store/state/kinds/secrets/secrets.ts'
import { triggers } from '../../store/state/kinds/triggers.ts'
import { findRollout } from '../../store/state/kinds/versions/rollouts.ts'
import { volumes } from '../../store/state/kinds/volumes.ts'
import { wantedFiles } from '../../store/state/kinds/wanted-files.ts'
import type { Rows } from '../../store/state/rows.ts'

/** Decrypted values by name. */
export type SecretValues = Readonly<Record<string, string>>

/** When secrets were set, by the name of their function or `''` for the app, and by their own. */
export type SecretTimes = ReadonlyMap<string, ReadonlyMap<string, number>>

export interface SavedFn {
  /** The version that was serving, since that of an unfinished rollout may never have started. */
  readonly fn: Fn
  readonly wasRollingOut: boolean
  /** Where services that share a folder have different files, the lowest rank decides. */
  readonly filesRank: number
  readonly secrets: SecretValues
  readonly triggers: readonly Trigger[]
}

export interface SavedLogin {
  readonly host: string
  readonly username: string
  readonly password: string
  readonly identityToken: string
  readonly updatedMs: number
}

export interface SavedVolume {
  readonly id: string
  readonly fnName: string
  readonly names?: DirsByName | undefined
  readonly snapshot: StoredSnapshot | undefined
}

export interface SavedApp {
  readonly app: App
  readonly secrets: SecretValues
  /** By the name of a function that had not been deployed yet. */
  readonly pendingSecrets: ReadonlyMap<string, SecretValues>
  readonly secretTimes: SecretTimes
  readonly logins: readonly SavedLogin[]
  readonly fns: readonly SavedFn[]
  readonly redis: KeptKeys | undefined
  /** Redis is turned off, and `redis` names the keys that it has kept. */
  readonly isRedisOff: boolean
  readonly volumes: readonly SavedVolume[]
}

const all = { after: '', limit: Number.MAX_SAFE_INTEGER }

/** Throws `FndError`, with the code `app-not-found` if the backup lacks the app. */
export function readSavedApp(rows: Rows, box: SecretBox, name: string): SavedApp {
  const app = requireApp(rows, name)
  const appId = app.id
  const decrypt = (sealed: string, owner: string, what: string): string => {
    const value = box.open(sealed, owner)
    if (value !== undefined) return value
    throw new FndError('backup-invalid', { detail: `its secrets key does not open ${what}` })
  }
  const secretsOf = (fnId: string): SecretValues => {
    const stored = secrets.queries(rows).secrets({ appId, fnId })
    return Object.fromEntries(
      stored.map(one => [one.name, decrypt(one.sealed, ownerOfSecret(one, one.name), one.name)]),
    )
  }
  const wanted = wantedFiles.queries(rows).wantedFiles(appId)
  const readFn = (fn: Fn): SavedFn => {
    const rollout = findRollout(rows, fn.id)
    return {
      fn: served({ app, fn, rollout }).fn,
      wasRollingOut: rollout !== undefined,
      filesRank: rollout ? -1 : wanted.findIndex(({ service }) => service === fn.name),
      secrets: secretsOf(fn.id),
      triggers: triggers.queries(rows).triggers({ appId, fnId: fn.id }, all),
    }
  }
  const logins = registries.queries(rows).registries(appId)
  const savedFns = fns.queries(rows).fns({ appId }, all)
  const pendingFns = pendingFnsOf(rows, appId)
  const timesOf = (fnId: string) =>
    new Map(
      secrets
        .queries(rows)
        .secrets({ appId, fnId })
        .map(one => [one.name, one.updatedMs]),
    )
  const owners = [
    { name: '', id: '' },
    ...savedFns,
    ...pendingFns.map(one => ({ ...one, id: one.fnId })),
  ]
  return {
    app,
    secretTimes: new Map(owners.map(one => [one.name, timesOf(one.id)])),
    secrets: secretsOf(''),
    pendingSecrets: new Map(pendingFns.map(one => [one.name, secretsOf(one.fnId)])),
    logins: logins.map(({ host, username, sealed, updatedMs }) => {
      const secret = decrypt(sealed, ownerOfLogin({ appId, host }), `the login for ${host}`)
      return { host, username, updatedMs, ...JSON.parse(secret) }
    }),
    fns: savedFns.map(readFn),
    redis: findRedisApp(rows, appId) ?? findKeptKeys(rows, appId),
    isRedisOff: findKeptKeys(rows, appId) !== undefined,
    volumes: volumesOf(rows, name),
  }
}

function requireApp(rows: Rows, name: string): App {
  const found = apps.queries(rows).apps({}, all)
  const app = found.find(one => one.name === name)
  if (app !== undefined) return app
  const names = found.map(one => one.name).join(', ') || 'none'
  throw new FndError('app-not-found', { message: `the backup has no app ${name}; it has ${names}` })
}

function volumesOf(rows: Rows, appName: string): SavedVolume[] {
  const queries = volumes.queries(rows)
  const prefix = `${appName}/`
  return queries
    .volumes()
    .filter(({ name }) => name.startsWith(prefix))
    .map(({ id, name, names }) => ({
      names,
      id,
      fnName: name.slice(prefix.length),
      snapshot: queries.volumeSnapshots(id).at(-1),
    }))
}
