/**
 * The secrets that a function's versions had before a deploy replaced them. A version has a row
 * only for a name whose value has changed since, and otherwise uses the current value. Setting or
 * removing a secret by hand deletes all rows of its name, so no rollback can take that back.
 */

import type { DamagePolicies } from '../damage-policy.ts'
import { type Rows, type Tx, text } from '../rows.ts'

/** `version` is text, as the rotation of the key requires. `sealed` is `''` for an unset secret. */
const tables = `
CREATE TABLE IF NOT EXISTS version_secrets (
  version TEXT NOT NULL, app_id TEXT NOT NULL,
  fn_id TEXT NOT NULL REFERENCES fns (id) ON DELETE CASCADE, name TEXT NOT NULL,
  sealed TEXT NOT NULL, PRIMARY KEY (fn_id, version, app_id, name)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER IF NOT EXISTS secrets_of_deleted_version AFTER DELETE ON versions BEGIN
  DELETE FROM version_secrets WHERE fn_id = old.fn_id AND version = CAST(old.number AS TEXT);
END;`

const queries = (rows: Rows) => ({
  /** The encrypted values by name, with `''` for a secret that the version did not have. */
  versionSecrets: (fnId: string, version: number) => versionSecretsOf(rows, fnId, version),
})

const damage: DamagePolicies<typeof tables> = { version_secrets: { row: 'refused' } }

export const versionSecrets = { tables, damage, rules: {}, queries }

export function versionSecretsOf(rows: Rows, fnId: string, version: number): Map<string, string> {
  const sql = 'SELECT * FROM version_secrets WHERE fn_id = ? AND version = ? ORDER BY name'
  const found = rows.all(sql, fnId, String(version))
  return new Map(found.map(row => [text(row, 'name'), text(row, 'sealed')]))
}

interface SecretsChange {
  readonly appId: string
  readonly fnId: string
  readonly origin?: 'deploy' | 'canary' | 'rollback' | undefined
}

/** The version to which the new values belong. An earlier step of the batch has stored it. */
export function ownerVersionOf(rows: Rows, { fnId, origin }: SecretsChange): number {
  const sql = `SELECT max(number) AS number FROM versions
    WHERE fn_id = ? AND (? OR content IS NULL)`
  return Number(rows.get(sql, fnId, Number(origin === 'canary'))?.number ?? 1)
}

/** `former` has the values that the change replaces, with `''` for a secret that it adds. */
export function updateVersionSecrets(
  tx: Tx,
  change: SecretsChange,
  former: ReadonlyMap<string, string>,
): void {
  const { appId, fnId, origin } = change
  const remove = 'DELETE FROM version_secrets WHERE fn_id = ? AND name = ?'
  if (origin === undefined) {
    for (const name of former.keys()) tx.run(remove, fnId, name)
    return
  }
  const keep = `INSERT INTO version_secrets
    SELECT CAST(number AS TEXT), ?, fn_id, ?, ? FROM versions WHERE fn_id = ? AND number <> ?
    ON CONFLICT DO NOTHING`
  const owner = ownerVersionOf(tx, change)
  for (const [name, sealed] of former) {
    tx.run(keep, appId, name, sealed, fnId, owner)
    tx.run(`${remove} AND version = ?`, fnId, name, String(owner))
  }
}
