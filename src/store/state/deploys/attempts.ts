/** The unfinished deploys of command version 12. A row's `target` is a function, or `''`. */

import type { DeployMark } from '../../../model/deploys/mark.ts'
import { type Tx, text } from '../rows.ts'
import { putRecord, recordsOf } from './records.ts'

type Attempt = Pick<DeployMark, 'id' | 'atMs' | 'author'> & {
  readonly fns?: readonly string[] | undefined
}

export function putAttempt(tx: Tx, appId: string, { id, atMs, author, fns }: Attempt): void {
  const earlier = tx.get("SELECT * FROM deploy_attempts WHERE app_id = ? AND target = ''", appId)
  setFailed(tx, appId, earlier && text(earlier, 'id'), true)
  setFailed(tx, appId, id, true)
  const stored = tx.all('SELECT name FROM fns WHERE app_id = ? ORDER BY name', appId)
  const names = stored.map(row => text(row, 'name')).filter(one => fns?.includes(one) ?? true)
  const sql = 'REPLACE INTO deploy_attempts VALUES (?, ?, ?, ?, ?)'
  for (const target of ['', ...names]) tx.run(sql, appId, target, id, atMs, author)
}

export function endAttempt(tx: Tx, appId: string, id: string): void {
  setFailed(tx, appId, id, false)
  settleAttempt(tx, appId, id, '')
}

export function settleAttempt(tx: Tx, appId: string, id: string, target: string): void {
  const where = 'FROM deploy_attempts WHERE app_id = ? AND id = ?'
  tx.run(`DELETE ${where} AND target = ?`, appId, id, target)
  if (target === '' || tx.get(`SELECT 1 ${where} AND target <> ''`, appId, id) === undefined)
    tx.run(`DELETE ${where}`, appId, id)
}

/** For a client that reports no attempts: its deploy replaces those from before it began. */
export function dropEarlierAttempts(
  tx: Tx,
  appId: string,
  { id, atMs, ageMs }: DeployMark,
  changed: readonly string[],
): void {
  const sql = `DELETE FROM deploy_attempts WHERE app_id = ? AND id <> ? AND at_ms < ?
    AND target IN (SELECT value FROM json_each(?))`
  tx.run(sql, appId, id, atMs - ageMs, JSON.stringify(['', ...changed]))
}

function setFailed(tx: Tx, appId: string, id: string | undefined, hasFailed: boolean): void {
  const record = recordsOf(tx, appId).find(one => one.id === id && !one.undoes)
  if (record !== undefined) putRecord(tx, appId, { ...record, hasFailed: hasFailed || undefined })
}
