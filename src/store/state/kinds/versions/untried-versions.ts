/**
 * A version that is deployed while its service is stopped or down becomes current without a start.
 * It has a row here until an instance of it has run, so that no rollback goes to it.
 */

import * as is from '../../../../base/shape.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { done, rule } from '../../kind.ts'
import { number, type Rows, type Tx } from '../../rows.ts'

const since = 8

const tables = `
CREATE TABLE IF NOT EXISTS untried_versions (
  fn_id TEXT PRIMARY KEY NOT NULL REFERENCES fns (id) ON DELETE CASCADE, number INTEGER NOT NULL
) STRICT, WITHOUT ROWID;`

const damage: DamagePolicies<typeof tables> = { untried_versions: { row: 'absent' } }

const rules = {
  'version.started': rule(since, { fnId: is.text, version: is.count }, (tx, { fnId, version }) => {
    tx.run('DELETE FROM untried_versions WHERE fn_id = ? AND number = ?', fnId, version)
    return done()
  }),
}

const queries = (rows: Rows) => ({
  untriedVersion: (fnId: string) => findUntriedVersion(rows, fnId),
})

export const untriedVersions = { tables, damage, rules, queries }

export function findUntriedVersion(rows: Rows, fnId: string): number | undefined {
  const row = rows.get('SELECT * FROM untried_versions WHERE fn_id = ?', fnId)
  return row && number(row, 'number')
}

export function markTried(tx: Tx, fnId: string): void {
  tx.run('DELETE FROM untried_versions WHERE fn_id = ?', fnId)
}

export function markUntried(tx: Tx, fnId: string, version: number): void {
  tx.run('REPLACE INTO untried_versions VALUES (?, ?)', fnId, version)
}
