/**
 * What releases need to know of secrets. The values of an existing function are kept with its
 * versions. Those of a deleted one are copied here, for each version that a release has.
 */

import type { Fn } from '../../../model/objects.ts'
import { versionSecretsOf } from '../deploys/version-secrets.ts'
import { findFn } from '../kinds/fns.ts'
import {
  type PendingSecretsCommand,
  type SecretsCommand,
  secretsOfFn,
} from '../kinds/secrets/secrets.ts'
import { number, type Rows, type Tx, text } from '../rows.ts'

/** `secret_changes` has the newest release at each change by hand. `fn_name` may be `''`. */
export const secretsTables = `
CREATE TABLE IF NOT EXISTS release_secrets (
  fn_id TEXT NOT NULL, version TEXT NOT NULL,
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, name TEXT NOT NULL,
  fn_name TEXT NOT NULL, sealed TEXT NOT NULL, PRIMARY KEY (fn_id, version, app_id, name)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS secret_changes (
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, fn_name TEXT NOT NULL,
  name TEXT NOT NULL, number INTEGER NOT NULL, PRIMARY KEY (app_id, fn_name, name)
) STRICT, WITHOUT ROWID;`

/** The encrypted values by name. */
type Values = ReadonlyMap<string, string>

/** Call it before the function is deleted, and what it returns afterwards. */
export function prepareRemovedSecrets(tx: Tx, fnId: string): (() => void) | undefined {
  const fn = findFn(tx, fnId)
  if (fn === undefined) return undefined
  const present = secretsOfFn(tx, fnId).map(({ name, sealed }) => [name, sealed] as const)
  const kept = tx
    .all('SELECT DISTINCT version FROM release_objects WHERE id = ? ORDER BY version', fnId)
    .map(row => number(row, 'version'))
    .map(version => ({ version, own: versionSecretsOf(tx, fnId, version) }))
  return () => {
    for (const { version, own } of kept)
      putRemovedSecrets(tx, fn, version, new Map([...present, ...own]))
    dropUnusedSecrets(tx, fnId)
  }
}

export function putRemovedSecrets(tx: Tx, fn: Fn, version: number, values: Values): void {
  const sql = 'REPLACE INTO release_secrets VALUES (?, ?, ?, ?, ?, ?)'
  for (const [name, sealed] of values)
    if (sealed !== '') tx.run(sql, fn.id, String(version), fn.appId, name, fn.name, sealed)
}

export function dropUnusedSecrets(tx: Tx, fnId: string): void {
  const sql = `DELETE FROM release_secrets WHERE fn_id = ?1
    AND version NOT IN (SELECT CAST(version AS TEXT) FROM release_objects WHERE id = ?1)`
  tx.run(sql, fnId)
}

export function removedSecretsOf(rows: Rows, fnId: string, version: number): Values {
  const sql = 'SELECT * FROM release_secrets WHERE fn_id = ? AND version = ? ORDER BY name'
  const found = rows.all(sql, fnId, String(version))
  return new Map(found.map(row => [text(row, 'name'), text(row, 'sealed')]))
}

/** A value that was replaced by hand may have leaked, so no rollback can bring it back. */
export function noteSecretsByHand(
  tx: Tx,
  step: SecretsCommand | PendingSecretsCommand,
  newestRelease: number,
): void {
  const fnName = step.type === 'secrets.prepare' ? step.name : (findFn(tx, step.fnId)?.name ?? '')
  for (const name of [...Object.keys(step.set), ...step.unset]) {
    const key = [step.appId, fnName, name]
    tx.run('DELETE FROM release_secrets WHERE app_id = ? AND fn_name = ? AND name = ?', ...key)
    tx.run('REPLACE INTO secret_changes VALUES (?, ?, ?, ?)', ...key, newestRelease)
  }
}

/** The names of the secrets that were set or removed by hand, by the name of their function. */
export function secretsChangedSince(
  rows: Rows,
  appId: string,
  release: number,
): Map<string, string[]> {
  const sql = 'SELECT * FROM secret_changes WHERE app_id = ? AND number >= ? ORDER BY fn_name, name'
  const byFn = Map.groupBy(rows.all(sql, appId, release), row => text(row, 'fn_name'))
  return new Map(Array.from(byFn, ([fn, found]) => [fn, found.map(row => text(row, 'name'))]))
}
