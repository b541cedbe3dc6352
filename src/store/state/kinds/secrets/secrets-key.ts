/** The secrets key, once it has been rotated, and the re-encryption of what it protects. */

import * as is from '../../../../base/shape.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { conflict, done, rule } from '../../kind.ts'
import { number, type Rows, text } from '../../rows.ts'
import {
  replaceSealed,
  type SealedTable,
  sealedColumns,
  sealedPage,
  sealedTables,
} from './sealed.ts'

export interface SecretsKeyRow {
  readonly generation: number
  /** The key ring, encrypted with a key that only members have. */
  readonly wrapped: string
  /** Whether every value has been re-encrypted. */
  readonly isComplete: boolean
}

const tables = `
CREATE TABLE IF NOT EXISTS secrets_key (
  id INTEGER PRIMARY KEY CHECK (id = 1), generation INTEGER NOT NULL, wrapped TEXT NOT NULL,
  is_complete INTEGER NOT NULL
) STRICT;`

const since = 6
const changed = done([{ kind: 'table', id: 'secrets_key' }])
const isSealedValue = is.where(
  is.object({ table: is.literal(...sealedTables), key: is.array(is.text), sealed: is.text }),
  ({ table, key }) => key.length === sealedColumns[table].key.length,
)

const rules = {
  'secrets-key.rotate': rule(
    since,
    { generation: is.positive, wrapped: is.text },
    (tx, { generation, wrapped }) => {
      if (generation <= generationIn(tx)) return conflict('rotation-conflict')
      tx.run('REPLACE INTO secrets_key VALUES (1, ?, ?, 0)', generation, wrapped)
      return changed
    },
  ),
  'secrets-key.reseal': rule(
    since,
    { generation: is.positive, values: is.array(isSealedValue) },
    (tx, { generation, values }) => {
      if (generation !== generationIn(tx)) return conflict('rotation-conflict')
      for (const value of values) replaceSealed(tx, value, generation)
      // No plaintext has changed, so nothing in memory needs to follow.
      return done()
    },
  ),
  'secrets-key.complete': rule(since, { generation: is.positive }, (tx, { generation }) => {
    if (generation !== generationIn(tx)) return conflict('rotation-conflict')
    tx.run('UPDATE secrets_key SET is_complete = 1')
    return changed
  }),
}

const queries = (rows: Rows) => ({
  secretsKey: () => findSecretsKey(rows),
  sealedPage: (table: SealedTable, after: readonly string[], limit: number) =>
    sealedPage(rows, table, after, limit),
})

const damage: DamagePolicies<typeof tables> = {
  secrets_key: { row: 'essential' },
}

export const secretsKey = { tables, damage, rules, queries }

export function findSecretsKey(rows: Rows): SecretsKeyRow | undefined {
  const row = rows.get('SELECT * FROM secrets_key')
  if (row === undefined) return undefined
  const isComplete = number(row, 'is_complete') === 1
  return { generation: number(row, 'generation'), wrapped: text(row, 'wrapped'), isComplete }
}

export function generationIn(rows: Rows): number {
  return Number(rows.get('SELECT generation FROM secrets_key')?.generation ?? 0)
}
