/** What the queue needs to know about deleted functions, whose calls outlive them. */

import * as is from '../../../base/shape.ts'
import { columnsOf } from '../columns.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { clusterVersionOf, map, type Rows, type Tx, text } from '../rows.ts'

export type DeletedFn = is.Fields<typeof rowShape>
const rowShape = {
  appName: is.text,
  name: is.text,
  /** Only the settings of retention. */
  annotations: is.record(is.text),
}

// These constants decide what applying a command does: changing them needs a new command version.
const since = 6
const deletedFnsKept = 10_000
const keptAnnotations = ['fnd.io/keep-failed', 'fnd.io/keep-results']

const tables = `
CREATE TABLE IF NOT EXISTS deleted_fns (
  seq INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, app_name TEXT NOT NULL, name TEXT NOT NULL,
  annotations TEXT NOT NULL
) STRICT;`

const columns = columnsOf('deleted_fns', rowShape)

const queries = (rows: Rows) => ({
  deletedFn(id: string): DeletedFn | undefined {
    const row = rows.get('SELECT * FROM deleted_fns WHERE id = ?', id)
    return row && columns.read(row)
  },
  hasDeletedFn(appName: string, name: string): boolean {
    const sql = 'SELECT * FROM deleted_fns WHERE app_name = ? AND name = ? LIMIT 1'
    return rows.get(sql, appName, name) !== undefined
  },
})

const damage: DamagePolicies<typeof tables> = {
  deleted_fns: { row: 'refused' },
}

export const deletedFns = { tables, damage, rules: {}, queries }

/** Call it while the rows of the function and its app still exist. */
export function recordDeletedFn(tx: Tx, id: string): void {
  // Only for the replay of old entries, which recorded nothing.
  if (clusterVersionOf(tx) < since) return
  const row = tx.get(
    `SELECT apps.name AS app_name, fns.name, fns.annotations
     FROM fns JOIN apps ON apps.id = fns.app_id WHERE fns.id = ?`,
    id,
  )
  if (row === undefined) return
  const kept = Object.entries(map(row, 'annotations')).filter(([key]) =>
    keptAnnotations.includes(key),
  )
  tx.run(
    'REPLACE INTO deleted_fns (id, app_name, name, annotations) VALUES (?, ?, ?, ?)',
    id,
    text(row, 'app_name'),
    text(row, 'name'),
    JSON.stringify(Object.fromEntries(kept)),
  )
  tx.run(
    'DELETE FROM deleted_fns WHERE seq <= (SELECT max(seq) FROM deleted_fns) - ?',
    deletedFnsKept,
  )
}
