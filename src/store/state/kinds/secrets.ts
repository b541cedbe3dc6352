/** Environment variables that cannot be read back. Commands and rows hold them encrypted. */

import * as is from '../../../base/shape.ts'
import type { Applied } from '../applied.ts'
import { conflict, done, type Rules } from '../kind.ts'
import { number, type Row, type Rows, type Tx, text } from '../rows.ts'
import { findApp, touchApp } from './apps.ts'
import { findFn } from './fns.ts'

export interface SecretScope {
  readonly appId: string
  /** `''` for all functions of the app. */
  readonly fnId: string
}

export interface Secret extends SecretScope {
  readonly name: string
  /** The encrypted value. */
  readonly sealed: string
  readonly updatedMs: number
}

interface SecretsUpdate extends SecretScope {
  readonly type: 'secrets.update'
  readonly atMs: number
  /** Name → encrypted value. */
  readonly set: Readonly<Record<string, string>>
  readonly unset: readonly string[]
}

/** Per scope. Those of an app and a function together fit into the environment of a program. */
const secretsMax = 100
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

const rules: Rules<SecretsUpdate> = {
  'secrets.update': {
    since: 4,
    shape: {
      appId: is.text,
      fnId: is.text,
      atMs: is.count,
      set: is.record(is.text),
      unset: is.array(is.text),
    },
    apply: updateSecrets,
  },
}

const queries = (rows: Rows) => ({
  secrets: (scope: SecretScope) => secretsOf(rows, scope),
  secretsFor: (appId: string, fnId: string) => secretsFor(rows, appId, fnId),
})

export const secrets = { tables, rules, queries }

/** The associated data that binds a ciphertext to one scope and name. */
export function ownerOfSecret({ appId, fnId }: SecretScope, name: string): string {
  return JSON.stringify([appId, fnId, name])
}

function updateSecrets(tx: Tx, command: SecretsUpdate): Applied {
  const { appId, fnId, atMs, set, unset } = command
  const app = findApp(tx, appId)
  if (app === undefined) return conflict('app-not-found')
  if (fnId !== '' && findFn(tx, fnId)?.appId !== appId) return conflict('fn-not-found')
  const after = new Map(secretsOf(tx, command).map(({ name, sealed }) => [name, sealed]))
  for (const name of new Set(unset)) if (!after.delete(name)) return conflict('secret-not-found')
  for (const [name, sealed] of Object.entries(set)) after.set(name, sealed)
  const length = [...after.values()].reduce((sum, sealed) => sum + sealed.length, 0)
  if (after.size > secretsMax || length > sealedLengthMax) return conflict('secrets-too-many')
  for (const name of unset) {
    tx.run('DELETE FROM secrets WHERE app_id = ? AND fn_id = ? AND name = ?', appId, fnId, name)
  }
  for (const [name, sealed] of Object.entries(set)) {
    tx.run('REPLACE INTO secrets VALUES (?, ?, ?, ?, ?)', appId, fnId, name, sealed, atMs)
  }
  return done([touchApp(tx, app, atMs)])
}

/** The secrets that a function gets: its app's, then its own, which win. */
export function secretsFor(rows: Rows, appId: string, fnId: string): Secret[] {
  return ['', fnId].flatMap(one => secretsOf(rows, { appId, fnId: one }))
}

function secretsOf(rows: Rows, { appId, fnId }: SecretScope): Secret[] {
  const sql = 'SELECT * FROM secrets WHERE app_id = ? AND fn_id = ? ORDER BY name'
  return rows.all(sql, appId, fnId).map(secretFrom)
}

export function secretFrom(row: Row): Secret {
  return {
    appId: text(row, 'app_id'),
    fnId: text(row, 'fn_id'),
    name: text(row, 'name'),
    sealed: text(row, 'sealed'),
    updatedMs: number(row, 'updated_ms'),
  }
}
