/**
 * The admin token, once it has been rotated. Its id is `admin:<cluster>:<MAC of the token>`. A row
 * with another `<cluster>` was left by the origin of a restored cluster, and has no effect.
 */

import * as is from '../../../../base/shape.ts'
import { columnsOf } from '../../columns.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { conflict, done, rule } from '../../kind.ts'
import type { Rows } from '../../rows.ts'
import { revokeJoinTokens } from './join-tokens.ts'

export const adminIdPrefix = 'admin:'

export type AdminTokenRow = is.Fields<typeof rowShape>
const rowShape = {
  id: is.text,
  previousId: is.text,
  /** The previous token is valid before this time; 0 without a grace period. */
  graceEndMs: is.count,
  /** The token, and the previous one if it has a grace period, encrypted for the members. */
  wrapped: is.text,
}

const tables = `
CREATE TABLE IF NOT EXISTS admin_token (
  one INTEGER PRIMARY KEY CHECK (one = 1), id TEXT NOT NULL, previous_id TEXT NOT NULL,
  grace_end_ms INTEGER NOT NULL, wrapped TEXT NOT NULL
) STRICT;`

const columns = columnsOf('admin_token', rowShape)

const rules = {
  'admin-token.rotate': rule(
    6,
    { id: is.text, previousId: is.text, wrapped: is.text, atMs: is.count, graceMs: is.count },
    (tx, { id, previousId, wrapped, atMs, graceMs }) => {
      // A node that missed a rotation must not give a replaced token a grace period.
      const currentId = rowFor(tx, previousId)?.id ?? previousId
      if (currentId !== previousId) return conflict('rotation-conflict')
      const graceEndMs = graceMs === 0 ? 0 : atMs + graceMs
      const sql = 'REPLACE INTO admin_token VALUES (1, ?, ?, ?, ?)'
      tx.run(sql, id, previousId, graceEndMs, wrapped)
      revokeJoinTokens(tx)
      return done([{ kind: 'table', id: 'admin_token' }])
    },
  ),
}

const queries = (rows: Rows) => ({ adminToken: () => findAdminToken(rows) })

const damage: DamagePolicies<typeof tables> = {
  admin_token: { row: 'essential' },
}

export const adminToken = { tables, damage, rules, queries }

export function findAdminToken(rows: Rows): AdminTokenRow | undefined {
  const row = rows.get('SELECT * FROM admin_token')
  return row && columns.read(row)
}

export function isAdminTokenValid(rows: Rows, id: string, atMs: number): boolean {
  const row = rowFor(rows, id)
  return row === undefined || id === row.id || (id === row.previousId && atMs < row.graceEndMs)
}

function rowFor(rows: Rows, id: string): AdminTokenRow | undefined {
  const row = findAdminToken(rows)
  return row?.id.startsWith(id.slice(0, id.lastIndexOf(':') + 1)) ? row : undefined
}
