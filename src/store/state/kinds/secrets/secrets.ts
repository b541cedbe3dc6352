/** Environment variables that cannot be read back. Commands and rows hold them encrypted. */

import * as is from '../../../../base/shape.ts'
import { type App, type Fn, fnShape } from '../../../../model/objects.ts'
import type { Applied } from '../../applied.ts'
import { columnsOf } from '../../columns.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import {
  ownerVersionOf,
  updateVersionSecrets,
  versionSecretsOf,
} from '../../deploys/version-secrets.ts'
import { conflict, done, rule } from '../../kind.ts'
import type { Rows, Tx } from '../../rows.ts'
import { clusterVersionOf } from '../../rows.ts'
import { findApp, touchApp } from '../apps.ts'
import { findFn } from '../fns.ts'
import {
  contradictsPendingFn,
  deletePendingFn,
  pendingFnShape,
  pendingFnsOf,
  putPendingFn,
} from './pending-fns.ts'

export type SecretScope = is.Fields<typeof scopeShape>
const scopeShape = {
  appId: is.text,
  /** `''` for all functions of the app. */
  fnId: is.text,
}

export type Secret = is.Fields<typeof rowShape>
const rowShape = {
  ...scopeShape,
  name: is.text,
  /** The encrypted value. */
  sealed: is.text,
  updatedMs: is.count,
}

/**
 * A function as a deploy will store it. Its trial start and its release command come before that,
 * and so get the function's own secrets from here if the deploy changes them.
 */
export type PlannedFn = Fn & { readonly plannedSecrets?: readonly Secret[] | undefined }
export const isPlannedFn = is.object({
  ...fnShape,
  plannedSecrets: is.optional(is.array(is.object(rowShape))),
})

/** From this command version on, a batch can change secrets, and a whole env file fits a scope. */
const deployedSecretsSince = 10

export type SecretsCommand = SecretsUpdate & { readonly type: 'secrets.update' }
type SecretsUpdate = is.Fields<typeof updateShape>
const updateShape = {
  ...scopeShape,
  atMs: is.count,
  /** Name → encrypted value. */
  set: is.record(is.text),
  unset: is.array(is.text),
  /** Absent for a change by hand, which holds for all versions. Since version 11. */
  origin: is.optional(is.literal('deploy', 'canary', 'rollback')),
}

export type PendingSecretsCommand = PendingUpdate & { readonly type: 'secrets.prepare' }
type PendingUpdate = is.Fields<typeof pendingUpdateShape>
const pendingUpdateShape = { ...updateShape, ...pendingFnShape }

/** Per app. */
const pendingFnsMax = 100

/** Per scope. Those of an app and a function together fit into the environment of a program. */
export const secretsMax = 500
const earlierSecretsMax = 100
const sealedLengthMax = 512 * 1024

const tables = `
CREATE TABLE IF NOT EXISTS secrets (
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, fn_id TEXT NOT NULL,
  name TEXT NOT NULL, sealed TEXT NOT NULL, updated_ms INTEGER NOT NULL,
  PRIMARY KEY (app_id, fn_id, name)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER IF NOT EXISTS secrets_of_deleted_fn AFTER DELETE ON fns BEGIN
  DELETE FROM secrets WHERE app_id = old.app_id AND fn_id = old.id;
END;`

const columns = columnsOf('secrets', rowShape)
export const secretFrom = columns.read

const rules = {
  'secrets.update': rule(4, updateShape, updateSecrets),
  'secrets.prepare': rule(10, pendingUpdateShape, prepareSecrets),
}

const queries = (rows: Rows) => ({
  secrets: (scope: SecretScope) => secretsOf(rows, scope),
  secretsFor: (appId: string, fnId: string) => secretsFor(rows, appId, fnId),
})

const damage: DamagePolicies<typeof tables> = {
  secrets: { row: 'unlisted', stopsOwner: true },
}

export const secrets = { tables, damage, rules, queries }

/** The associated data that binds a ciphertext to one scope and name. */
export function ownerOfSecret({ appId, fnId }: SecretScope, name: string): string {
  return JSON.stringify([appId, fnId, name])
}

function updateSecrets(tx: Tx, command: SecretsUpdate): Applied {
  const { appId, fnId } = command
  const app = findApp(tx, appId)
  if (app === undefined) return conflict('app-not-found')
  if (fnId !== '' && findFn(tx, fnId)?.appId !== appId) return conflict('fn-not-found')
  if (command.origin !== 'rollback') return writeSecrets(tx, app, command)
  // A secret may have been set by hand since the rollback was planned.
  const kept = versionSecretsOf(tx, fnId, ownerVersionOf(tx, command))
  const set = Object.fromEntries(Object.entries(command.set).filter(([name]) => kept.has(name)))
  return writeSecrets(tx, app, {
    ...command,
    set,
    unset: command.unset.filter(name => kept.has(name)),
  })
}

/** For a function that does not exist yet. Its id stays reserved while it has a secret. */
function prepareSecrets(tx: Tx, command: PendingUpdate): Applied {
  const { appId, name, fnId } = command
  const app = findApp(tx, appId)
  if (app === undefined) return conflict('app-not-found')
  const taken = 'SELECT 1 FROM fns WHERE (app_id = ? AND name = ?) OR id = ?'
  if (tx.get(taken, appId, name, fnId) !== undefined || contradictsPendingFn(tx, command)) {
    return conflict('pending-secrets-conflict')
  }
  const others = pendingFnsOf(tx, appId).filter(one => one.name !== name)
  if (others.length >= pendingFnsMax) return conflict('pending-secrets-too-many')
  const applied = writeSecrets(tx, app, command)
  if (!applied.outcome.ok) return applied
  if (secretsOf(tx, command).length > 0) putPendingFn(tx, command)
  else deletePendingFn(tx, fnId)
  return applied
}

function writeSecrets(tx: Tx, app: App, command: SecretsUpdate): Applied {
  const { appId, fnId, atMs, set, unset } = command
  const after = new Map(secretsOf(tx, command).map(({ name, sealed }) => [name, sealed]))
  const former = new Map([...unset, ...Object.keys(set)].map(name => [name, after.get(name) ?? '']))
  for (const name of new Set(unset)) if (!after.delete(name)) return conflict('secret-not-found')
  for (const [name, sealed] of Object.entries(set)) after.set(name, sealed)
  const length = [...after.values()].reduce((sum, sealed) => sum + sealed.length, 0)
  // The version is compared only for the replay of old entries.
  const countMax = clusterVersionOf(tx) >= deployedSecretsSince ? secretsMax : earlierSecretsMax
  if (after.size > countMax || length > sealedLengthMax) return conflict('secrets-too-many')
  updateVersionSecrets(tx, command, former)
  for (const name of unset) {
    tx.run('DELETE FROM secrets WHERE app_id = ? AND fn_id = ? AND name = ?', appId, fnId, name)
  }
  for (const [name, sealed] of Object.entries(set)) {
    columns.replace(tx, { appId, fnId, name, sealed, updatedMs: atMs })
  }
  return done([touchApp(tx, app, atMs)])
}

/** The secrets that a function gets: its app's, then its own, which win. */
export function secretsFor(rows: Rows, appId: string, fnId: string): Secret[] {
  return ['', fnId].flatMap(one => secretsOf(rows, { appId, fnId: one }))
}

export function secretsOfFn(rows: Rows, fnId: string): Secret[] {
  return secretsOf(rows, { appId: findFn(rows, fnId)?.appId ?? '', fnId })
}

function secretsOf(rows: Rows, { appId, fnId }: SecretScope): Secret[] {
  // Every change of an app reads this, and with `ORDER BY` the query took several times as long.
  const found = rows.all('SELECT * FROM secrets WHERE app_id = ? AND fn_id = ?', appId, fnId)
  return found.map(secretFrom).sort((a, b) => (a.name < b.name ? -1 : 1))
}
