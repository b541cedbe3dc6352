/**
 * Join tokens, by their SHA-256. A signed token has no row: it is valid only in the epoch in which
 * it was made, and revoking all tokens begins the next.
 */

import * as is from '../../../base/shape.ts'
import type { Applied } from '../applied.ts'
import { conflict, done, type Rules } from '../kind.ts'
import { number, type Row, type Rows, type Tx, text } from '../rows.ts'

export interface JoinTokenRow {
  readonly id: string
  readonly sha256: string
  readonly createdBy: string
  readonly createdMs: number
  readonly expiresMs: number
  /** The nodes that have joined with it. */
  readonly uses: number
}

/** The token that admits a node, as the leader found it. */
export interface Admission {
  /** Absent for a signed token. */
  readonly tokenId?: string | undefined
  readonly epoch: number
}

interface Creation extends Omit<JoinTokenRow, 'uses'> {
  readonly type: 'join-token.create'
}

type JoinTokenCommand =
  | Creation
  | { readonly type: 'join-token.delete'; readonly id: string }
  | { readonly type: 'join-tokens.delete' }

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

export const isAdmission = is.object({ tokenId: is.optional(is.text), epoch: is.count })

const rules: Rules<JoinTokenCommand> = {
  'join-token.create': {
    since: joinTokensVersion,
    shape: {
      id: is.text,
      sha256: is.text,
      createdBy: is.text,
      createdMs: is.count,
      expiresMs: is.count,
    },
    apply: createJoinToken,
  },
  'join-token.delete': {
    since: joinTokensVersion,
    shape: { id: is.text },
    apply: (tx, { id }) => {
      if (findJoinToken(tx, id) === undefined) return conflict('join-token-not-found')
      tx.run('DELETE FROM join_tokens WHERE id = ?', id)
      return done()
    },
  },
  'join-tokens.delete': {
    since: joinTokensVersion,
    shape: {},
    apply: tx => {
      revokeJoinTokens(tx)
      return done()
    },
  },
}

const queries = (rows: Rows) => ({
  /** Those that have not expired, oldest first. */
  joinTokens: (nowMs: number) =>
    rows
      .all('SELECT * FROM join_tokens WHERE expires_ms > ? ORDER BY created_ms, id', nowMs)
      .map(joinTokenFrom),
  joinToken: (id: string) => findJoinToken(rows, id),
  joinEpoch: () => epochIn(rows),
})

export const joinTokens = { tables, rules, queries }

export function revokeJoinTokens(tx: Tx): void {
  tx.run('DELETE FROM join_tokens')
  tx.run('REPLACE INTO join_epoch VALUES (1, ?)', epochIn(tx) + 1)
}

/** Whether the token was revoked after the leader had checked it. */
export function isRevoked(rows: Rows, { tokenId, epoch }: Admission): boolean {
  if (epoch !== epochIn(rows)) return true
  return tokenId !== undefined && findJoinToken(rows, tokenId) === undefined
}

export function countUse(tx: Tx, tokenId: string): void {
  tx.run('UPDATE join_tokens SET uses = uses + 1 WHERE id = ?', tokenId)
}

function createJoinToken(tx: Tx, token: Creation): Applied {
  const { id, sha256, createdBy, createdMs, expiresMs } = token
  const valid = tx.get('SELECT count(*) n FROM join_tokens WHERE expires_ms > ?', createdMs)
  if (Number(valid?.n) >= joinTokensMax) return conflict('join-tokens-too-many')
  tx.run('DELETE FROM join_tokens WHERE expires_ms <= ?', createdMs)
  const sql = 'REPLACE INTO join_tokens VALUES (?, ?, ?, ?, ?, 0)'
  tx.run(sql, id, sha256, createdBy, createdMs, expiresMs)
  return done()
}

function epochIn(rows: Rows): number {
  return Number(rows.get('SELECT epoch FROM join_epoch')?.epoch ?? 0)
}

function findJoinToken(rows: Rows, id: string): JoinTokenRow | undefined {
  const row = rows.get('SELECT * FROM join_tokens WHERE id = ?', id)
  return row && joinTokenFrom(row)
}

function joinTokenFrom(row: Row): JoinTokenRow {
  return {
    id: text(row, 'id'),
    sha256: text(row, 'sha256'),
    createdBy: text(row, 'created_by'),
    createdMs: number(row, 'created_ms'),
    expiresMs: number(row, 'expires_ms'),
    uses: number(row, 'uses'),
  }
}
