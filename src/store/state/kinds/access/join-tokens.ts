/**
 * Join tokens, by their SHA-256. A signed token has no row: it is valid only in the epoch in which
 * it was made, and revoking all tokens begins the next.
 */

import * as is from '../../../../base/shape.ts'
import type { Applied } from '../../applied.ts'
import { columnsOf } from '../../columns.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { conflict, done, rule } from '../../kind.ts'
import type { Rows, Tx } from '../../rows.ts'
import { recordCreator } from './token-creators.ts'

type Creation = is.Fields<typeof creationShape>
const creationShape = {
  id: is.text,
  sha256: is.text,
  createdBy: is.text,
  createdMs: is.count,
  expiresMs: is.count,
}

/** `uses` counts the nodes that have joined with the token. */
export type JoinTokenRow = is.Fields<typeof rowShape>
const rowShape = { ...creationShape, uses: is.count }

/** The token that admits a node, as the leader found it. A signed one has no `tokenId`. */
export type Admission = is.Infer<typeof isAdmission>
export const isAdmission = is.object({ tokenId: is.optional(is.text), epoch: is.count })

// These constants decide what applying a command does: changing them needs a new command version.
export const joinTokensVersion = 6
const joinTokensMax = 10_000

const tables = `
CREATE TABLE IF NOT EXISTS join_tokens (
  id TEXT PRIMARY KEY NOT NULL, sha256 TEXT NOT NULL, created_by TEXT NOT NULL,
  created_ms INTEGER NOT NULL, expires_ms INTEGER NOT NULL, uses INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS join_epoch (
  id INTEGER PRIMARY KEY CHECK (id = 1), epoch INTEGER NOT NULL
) STRICT;`

const columns = columnsOf('join_tokens', rowShape)

const rules = {
  'join-token.create': rule(joinTokensVersion, creationShape, createJoinToken),
  'join-token.delete': rule(joinTokensVersion, { id: is.text }, (tx, { id }) => {
    if (columns.find(tx, id) === undefined) return conflict('join-token-not-found')
    tx.run('DELETE FROM join_tokens WHERE id = ?', id)
    return done()
  }),
  'join-tokens.delete': rule(joinTokensVersion, {}, tx => {
    revokeJoinTokens(tx)
    return done()
  }),
}

const queries = (rows: Rows) => ({
  /** The tokens that have not expired, oldest first. */
  joinTokens: (nowMs: number) =>
    rows
      .all('SELECT * FROM join_tokens WHERE expires_ms > ? ORDER BY created_ms, id', nowMs)
      .map(columns.read),
  joinToken: (id: string) => columns.find(rows, id),
  joinEpoch: () => epochIn(rows),
})

const damage: DamagePolicies<typeof tables> = {
  join_tokens: { row: 'absent' },
  join_epoch: { row: 'essential' },
}

export const joinTokens = { tables, damage, rules, queries }

export function revokeJoinTokens(tx: Tx): void {
  tx.run('DELETE FROM join_tokens')
  tx.run('REPLACE INTO join_epoch VALUES (1, ?)', epochIn(tx) + 1)
}

/** Whether the token was revoked after the leader had checked it. */
export function isRevoked(rows: Rows, { tokenId, epoch }: Admission): boolean {
  if (epoch !== epochIn(rows)) return true
  return tokenId !== undefined && columns.find(rows, tokenId) === undefined
}

export function countUse(tx: Tx, tokenId: string): void {
  tx.run('UPDATE join_tokens SET uses = uses + 1 WHERE id = ?', tokenId)
}

function createJoinToken(tx: Tx, token: Creation): Applied {
  const { createdMs } = token
  const valid = tx.get('SELECT count(*) n FROM join_tokens WHERE expires_ms > ?', createdMs)
  if (Number(valid?.n) >= joinTokensMax) return conflict('join-tokens-too-many')
  tx.run('DELETE FROM join_tokens WHERE expires_ms <= ?', createdMs)
  columns.replace(tx, { ...token, uses: 0 })
  recordCreator(tx, 'join_tokens', token.id, token.createdBy)
  return done()
}

function epochIn(rows: Rows): number {
  return Number(rows.get('SELECT epoch FROM join_epoch')?.epoch ?? 0)
}
