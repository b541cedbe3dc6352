/**
 * The deploys that have begun and not succeeded. They are kept apart from the records, because a
 * deploy builds without the lock, and so in no order with the others.
 */

import * as is from '../../../base/shape.ts'
import {
  attemptShape,
  type DeployAttempt,
  deployAttemptsSince,
} from '../../../model/deploys/attempts.ts'
import type { DeployMark } from '../../../model/deploys/record.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { done, rule } from '../kind.ts'
import { findApp } from '../kinds/apps.ts'
import { number, type Rows, type Tx, text } from '../rows.ts'
import { putRecord, recordsOf } from './records.ts'

/** A row stops the next rollback of its `target`: the name of a function, or `''` for the app. */
const tables = `
CREATE TABLE IF NOT EXISTS deploy_attempts (
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, target TEXT NOT NULL,
  id TEXT NOT NULL, at_ms INTEGER NOT NULL, author TEXT NOT NULL, PRIMARY KEY (app_id, target)
) STRICT, WITHOUT ROWID;`

const rules = {
  /** Sent when a deploy begins, and again when it fails, because another may have begun since. */
  'deploy-attempt.put': rule(
    deployAttemptsSince,
    { appId: is.text, ...attemptShape, fns: is.optional(is.array(is.text)) },
    (tx, { appId, id, atMs, author, fns }) => {
      if (findApp(tx, appId) === undefined) return done()
      // A client that was killed has reported nothing.
      setFailed(tx, appId, findAttempt(tx, appId, '')?.id, true)
      setFailed(tx, appId, id, true)
      const stored = tx.all('SELECT name FROM fns WHERE app_id = ? ORDER BY name', appId)
      const names = stored.map(row => text(row, 'name')).filter(one => fns?.includes(one) ?? true)
      const sql = 'REPLACE INTO deploy_attempts VALUES (?, ?, ?, ?, ?)'
      for (const target of ['', ...names]) tx.run(sql, appId, target, id, atMs, author)
      return done()
    },
  ),
  'deploy-attempt.succeed': rule(
    deployAttemptsSince,
    { appId: is.text, id: is.text },
    (tx, { appId, id }) => {
      setFailed(tx, appId, id, false)
      removeAttempt(tx, appId, id)
      return done()
    },
  ),
  /** A rollback of `target` has taken the attempt into account. */
  'deploy-attempt.settle': rule(
    deployAttemptsSince,
    { appId: is.text, id: is.text, target: is.text },
    (tx, { appId, id, target }) => {
      const where = 'FROM deploy_attempts WHERE app_id = ? AND id = ?'
      tx.run(`DELETE ${where} AND target = ?`, appId, id, target)
      if (target === '' || tx.get(`SELECT 1 ${where} AND target <> ''`, appId, id) === undefined)
        removeAttempt(tx, appId, id)
      return done()
    },
  ),
}

const queries = (rows: Rows) => ({
  deployAttempt: (appId: string, target: string) => findAttempt(rows, appId, target),
})

const damage: DamagePolicies<typeof tables> = { deploy_attempts: { row: 'absent' } }

export const deployAttempts = { tables, damage, rules, queries }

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

export function dropAttempts(tx: Tx, appId: string): void {
  tx.run('DELETE FROM deploy_attempts WHERE app_id = ?', appId)
}

function findAttempt(rows: Rows, appId: string, target: string): DeployAttempt | undefined {
  const sql = 'SELECT * FROM deploy_attempts WHERE app_id = ? AND target = ?'
  const row = rows.get(sql, appId, target)
  return row && { id: text(row, 'id'), atMs: number(row, 'at_ms'), author: text(row, 'author') }
}

function removeAttempt(tx: Tx, appId: string, id: string): void {
  tx.run('DELETE FROM deploy_attempts WHERE app_id = ? AND id = ?', appId, id)
}

function setFailed(tx: Tx, appId: string, id: string | undefined, hasFailed: boolean): void {
  const record = recordsOf(tx, appId).find(one => one.id === id && !one.undoes)
  if (record !== undefined) putRecord(tx, appId, { ...record, hasFailed: hasFailed || undefined })
}
