/** Named access tokens. Commands and rows hold only their SHA-256. */

import * as is from '../../../../base/shape.ts'
import type { Role } from '../../../../model/access.ts'
import type { Applied } from '../../applied.ts'
import { columnsOf } from '../../columns.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { conflict, done, rule } from '../../kind.ts'
import { type Row, type Rows, type Tx, text } from '../../rows.ts'
import { adminIdPrefix, isAdminTokenValid } from './admin-token.ts'
import { recordCreator } from './token-creators.ts'

const rowShape = {
  /** Distinguishes it from a revoked token of the same name. */
  id: is.text,
  name: is.text,
  sha256: is.text,
  /** A role that this version does not know permits nothing. */
  role: is.text as is.Check<Role>,
  /** The name of its app, which need not exist; `''` for all apps. */
  app: is.text,
  createdBy: is.text,
  createdMs: is.count,
  /** 0 for never. */
  expiresMs: is.count,
}

export type Token = is.Infer<typeof isToken>
const isToken = is.object({
  ...rowShape,
  /** Host names and wildcards that it may give to its app. Absent if there are none. */
  hosts: is.optional(is.array(is.text)),
})

export interface StoredToken extends Token {
  /** 0 for never. */
  readonly usedMs: number
}

// These constants decide what applying a command does: changing them needs a new command version.
const since = 6
const tokensMax = 1000

const tables = `
CREATE TABLE IF NOT EXISTS tokens (
  id TEXT PRIMARY KEY NOT NULL, name TEXT NOT NULL UNIQUE, sha256 TEXT NOT NULL,
  role TEXT NOT NULL, app TEXT NOT NULL, created_by TEXT NOT NULL, created_ms INTEGER NOT NULL,
  expires_ms INTEGER NOT NULL, used_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS token_hosts (
  id TEXT PRIMARY KEY NOT NULL REFERENCES tokens (id) ON DELETE CASCADE, hosts TEXT NOT NULL
) STRICT, WITHOUT ROWID;`

const columns = columnsOf('tokens', { ...rowShape, usedMs: is.count })

const changed = done([{ kind: 'table', id: 'tokens' }])

const rules = {
  'token.create': rule(since, { token: isToken }, (tx, { token }) => createToken(tx, token)),
  'token.delete': rule(since, { name: is.text }, (tx, { name }) => {
    if (!tx.get('SELECT 1 FROM tokens WHERE name = ?', name)) return conflict('token-not-found')
    tx.run('DELETE FROM tokens WHERE name = ?', name)
    return changed
  }),
  'token.use': rule(since, { ids: is.array(is.text), atMs: is.count }, (tx, { ids, atMs }) => {
    for (const id of ids) tx.run('UPDATE tokens SET used_ms = ? WHERE id = ?', atMs, id)
    return done()
  }),
}

const queries = (rows: Rows) => ({
  tokens: () =>
    rows.all('SELECT * FROM tokens LEFT JOIN token_hosts USING (id) ORDER BY name').map(tokenFrom),
  isTokenValid: (id: string, atMs: number) => isTokenValid(rows, id, atMs),
})

const damage: DamagePolicies<typeof tables> = {
  tokens: { row: 'unlisted' },
  token_hosts: { row: 'unlisted' },
}

export const tokens = { tables, damage, rules, queries }

/** `id` is that of an access token or of an admin token. */
export function isTokenValid(rows: Rows, id: string, atMs: number): boolean {
  if (id.startsWith(adminIdPrefix)) return isAdminTokenValid(rows, id, atMs)
  const sql = 'SELECT 1 FROM tokens WHERE id = ? AND (expires_ms = 0 OR expires_ms > ?)'
  return rows.get(sql, id, atMs) !== undefined
}

function createToken(tx: Tx, token: Token): Applied {
  const { id, name } = token
  if (tx.get('SELECT 1 FROM tokens WHERE id = ? OR name = ?', id, name) !== undefined) {
    return conflict('token-exists')
  }
  if (Number(tx.get('SELECT count(*) AS count FROM tokens')?.count) >= tokensMax) {
    return conflict('tokens-too-many')
  }
  columns.insert(tx, { ...token, usedMs: 0 })
  recordCreator(tx, 'tokens', id, token.createdBy)
  if (token.hosts) tx.run('INSERT INTO token_hosts VALUES (?, ?)', id, JSON.stringify(token.hosts))
  return changed
}

function tokenFrom(row: Row): StoredToken {
  const token = columns.read(row)
  return row.hosts === null ? token : { ...token, hosts: JSON.parse(text(row, 'hosts')) }
}
