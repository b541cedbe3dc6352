/** The author and the git commit of each version of a function. */

import type { DamagePolicies } from '../../damage-policy.ts'
import { type Rows, type Tx, text } from '../../rows.ts'
import type { Audit } from '../access/audit.ts'

const tables = `
CREATE TABLE IF NOT EXISTS version_authors (
  fn_id TEXT NOT NULL REFERENCES fns (id) ON DELETE CASCADE, number INTEGER NOT NULL,
  author TEXT NOT NULL, git_commit TEXT NOT NULL, PRIMARY KEY (fn_id, number)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER IF NOT EXISTS author_of_deleted_version AFTER DELETE ON versions BEGIN
  DELETE FROM version_authors WHERE fn_id = old.fn_id AND number = old.number;
END;`

const queries = (rows: Rows) => ({
  /** Undefined for a version from before the audit log. `commit` is `''` if it is unknown. */
  authorOf(fnId: string, version: number) {
    const sql = 'SELECT * FROM version_authors WHERE fn_id = ? AND number = ?'
    const row = rows.get(sql, fnId, version)
    return row && { author: text(row, 'author'), commit: text(row, 'git_commit') }
  },
})

const damage: DamagePolicies<typeof tables> = {
  version_authors: { row: 'absent' },
}

export const authors = { tables, damage, rules: {}, queries }

/** 0 if the function does not exist. */
export function newestVersion(tx: Tx, fnId: string): number {
  const sql = `SELECT coalesce((SELECT max(number) FROM versions WHERE fn_id = ?1), 1) AS number
    FROM fns WHERE id = ?1`
  return Number(tx.get(sql, fnId)?.number ?? 0)
}

export function setAuthor(tx: Tx, fnId: string, version: number, audit: Audit): void {
  const sql = 'REPLACE INTO version_authors VALUES (?, ?, ?, ?)'
  tx.run(sql, fnId, version, audit.actor, audit.commit ?? '')
}
