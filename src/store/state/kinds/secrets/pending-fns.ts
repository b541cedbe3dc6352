/**
 * Functions that have secrets, but do not exist yet. A ciphertext is bound to its function's id, so
 * the id is chosen with the first secret, and the first deploy creates the function under it.
 */

import * as is from '../../../../base/shape.ts'
import { columnsOf } from '../../columns.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import type { Rows, Tx } from '../../rows.ts'

export type PendingFn = is.Fields<typeof pendingFnShape>
export const pendingFnShape = { appId: is.text, name: is.text, fnId: is.text }

const tables = `
CREATE TABLE IF NOT EXISTS pending_fns (
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, name TEXT NOT NULL,
  fn_id TEXT NOT NULL UNIQUE, PRIMARY KEY (app_id, name)
) STRICT, WITHOUT ROWID;`

const columns = columnsOf('pending_fns', pendingFnShape)

const queries = (rows: Rows) => ({
  pendingFns: (appId: string) => pendingFnsOf(rows, appId),
  pendingFnId: (appId: string, name: string) => pendingFnIdOf(rows, appId, name),
})

const damage: DamagePolicies<typeof tables> = {
  pending_fns: { row: 'refused' },
}

export const pendingFns = { tables, damage, rules: {}, queries }

export function pendingFnsOf(rows: Rows, appId: string): PendingFn[] {
  const sql = 'SELECT * FROM pending_fns WHERE app_id = ? ORDER BY name'
  return rows.all(sql, appId).map(columns.read)
}

export function pendingFnIdOf(rows: Rows, appId: string, name: string): string | undefined {
  const row = rows.get('SELECT * FROM pending_fns WHERE app_id = ? AND name = ?', appId, name)
  return row && columns.read(row).fnId
}

/** Whether the name is reserved for another id, or the id for another name. */
export function contradictsPendingFn(rows: Rows, { appId, name, fnId }: PendingFn): boolean {
  const sql = 'SELECT 1 FROM pending_fns WHERE (app_id = ? AND name = ?) <> (fn_id = ?)'
  return rows.get(sql, appId, name, fnId) !== undefined
}

export function putPendingFn(tx: Tx, { appId, name, fnId }: PendingFn): void {
  columns.replace(tx, { appId, name, fnId })
}

export function deletePendingFn(tx: Tx, fnId: string): void {
  tx.run('DELETE FROM pending_fns WHERE fn_id = ?', fnId)
}
