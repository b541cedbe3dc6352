/**
 * Which access token has made which other token, so that revoking one can end them too. The rows of
 * tokens have only their creator's name, which a later token may reuse.
 */

import * as is from '../../../../base/shape.ts'
import type { Applied } from '../../applied.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { conflict, done, rule } from '../../kind.ts'
import { clusterVersionOf, type Rows, type Tx, text } from '../../rows.ts'

export const tokenCreatorsSince = 13

export type TokenTable = 'tokens' | 'join_tokens'

/** An access token, or a join token, whose name is its id. */
export interface CreatedToken {
  readonly table: TokenTable
  readonly id: string
  readonly name: string
}

/** `creator_id` is `''` for the admin token. */
const tables = `
CREATE TABLE IF NOT EXISTS creators_of_tokens (
  id TEXT PRIMARY KEY NOT NULL REFERENCES tokens (id) ON DELETE CASCADE, creator_id TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS creators_of_join_tokens (
  id TEXT PRIMARY KEY NOT NULL REFERENCES join_tokens (id) ON DELETE CASCADE,
  creator_id TEXT NOT NULL
) STRICT, WITHOUT ROWID;`

const rules = {
  'token.revoke': rule(tokenCreatorsSince, { name: is.text, keepsCreated: is.boolean }, revoke),
}

const queries = (rows: Rows) => ({
  /** Returns a lookup of the tokens that were made with a token, directly or not, by its id. */
  createdTokens(): (id: string) => CreatedToken[] {
    const byCreator = readByCreator(rows)
    return id => descendantsOf(byCreator, id)
  },
})

const damage: DamagePolicies<typeof tables> = {
  creators_of_tokens: { row: 'absent' },
  creators_of_join_tokens: { row: 'absent' },
}

export const tokenCreators = { tables, damage, rules, queries }

/** A command is applied only while its token is valid, so the name still means that token. */
export function recordCreator(tx: Tx, table: TokenTable, id: string, creatorName: string): void {
  if (clusterVersionOf(tx) < tokenCreatorsSince) return
  const creator = tx.get('SELECT id FROM tokens WHERE name = ? AND id != ?', creatorName, id)
  setCreator(tx, table, id, creator ? text(creator, 'id') : '')
}

function setCreator(tx: Tx, table: TokenTable, id: string, creatorId: string): void {
  tx.run(`DELETE FROM creators_of_${table} WHERE id = ?`, id)
  tx.run(`INSERT INTO creators_of_${table} VALUES (?, ?)`, id, creatorId)
}

function revoke(
  tx: Tx,
  command: { readonly name: string; readonly keepsCreated: boolean },
): Applied {
  const row = tx.get('SELECT id FROM tokens WHERE name = ?', command.name)
  if (row === undefined) return conflict('token-not-found')
  const id = text(row, 'id')
  const byCreator = readByCreator(tx)
  if (command.keepsCreated) {
    // Its own creator inherits them, or a holder could hide a token behind one that is revoked.
    const [heir = ''] = [...byCreator].find(([, made]) => made.some(one => one.id === id)) ?? []
    for (const one of byCreator.get(id) ?? []) setCreator(tx, one.table, one.id, heir)
  } else {
    for (const one of descendantsOf(byCreator, id))
      tx.run(`DELETE FROM ${one.table} WHERE id = ?`, one.id)
  }
  tx.run('DELETE FROM tokens WHERE id = ?', id)
  return done([{ kind: 'table', id: 'tokens' }])
}

/** Without a recorded creator, it is the token of that name, unless that is the younger one. */
function readByCreator(rows: Rows): Map<string, CreatedToken[]> {
  const byCreator = new Map<string, CreatedToken[]>()
  for (const table of ['tokens', 'join_tokens'] as const) {
    const ownRows = (name: string) => rows.all(`SELECT * FROM ${name} ORDER BY id`)
    const recorded = new Map(ownRows(`creators_of_${table}`).map(row => [row.id, row.creator_id]))
    const byName = new Map(ownRows('tokens').map(row => [row.name, row]))
    for (const row of ownRows(table)) {
      const named = byName.get(row.created_by)
      const isCreator = named !== undefined && Number(named.created_ms) < Number(row.created_ms)
      const creatorId = String(recorded.get(row.id) ?? (isCreator ? named.id : ''))
      const name = text(row, table === 'tokens' ? 'name' : 'id')
      byCreator.getOrInsert(creatorId, []).push({ table, id: text(row, 'id'), name })
    }
  }
  return byCreator
}

function descendantsOf(byCreator: Map<string, CreatedToken[]>, id: string): CreatedToken[] {
  const found = new Set(byCreator.get(id))
  // A set also visits what is added to it meanwhile.
  for (const one of found) for (const made of byCreator.get(one.id) ?? []) found.add(made)
  return [...found]
}
