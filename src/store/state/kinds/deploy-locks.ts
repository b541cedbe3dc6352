/**
 * The deploy that may change each app. A command that names a lock is applied only while that lock
 * is held, so a deploy that was taken for dead can change nothing after its successor has begun.
 */

import * as is from '../../../base/shape.ts'
import { columnsOf } from '../columns.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { conflict, done, rule } from '../kind.ts'
import { type Rows, text } from '../rows.ts'

export const deployLocksSince = 11

export type DeployLock = is.Fields<typeof rowShape>
const rowShape = {
  /** The name, because a first deploy locks an app that does not exist yet. */
  app: is.text,
  id: is.text,
  /** Readable text: the token, the address and the git commit. */
  holder: is.text,
  /** `release` is for a client that knows no locks, and whose changes therefore name none. */
  scope: is.literal('deploy', 'release'),
  atMs: is.count,
}

/** Bounds the rows of killed clients. Changing this needs a new command version. */
const keptMs = 30 * 86_400_000

const tables = `
CREATE TABLE IF NOT EXISTS deploy_locks (
  app TEXT PRIMARY KEY NOT NULL, id TEXT NOT NULL, holder TEXT NOT NULL, scope TEXT NOT NULL,
  at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;`

const columns = columnsOf('deploy_locks', rowShape)

const rules = {
  'deploy-lock.acquire': rule(
    deployLocksSince,
    { ...rowShape, replaces: is.optional(is.text) },
    (tx, lock) => {
      if (columns.find(tx, lock.app)?.id !== lock.replaces) return conflict('deploy-lock-lost')
      tx.run('DELETE FROM deploy_locks WHERE at_ms < ?', lock.atMs - keptMs)
      columns.replace(tx, lock)
      return done()
    },
  ),
  'deploy-lock.release': rule(
    deployLocksSince,
    { app: is.text, id: is.text },
    (tx, { app, id }) => {
      tx.run('DELETE FROM deploy_locks WHERE app = ? AND id = ?', app, id)
      return done()
    },
  ),
}

const queries = (rows: Rows) => ({
  deployLock: (app: string) => columns.find(rows, app),
  lockedApps: (): string[] =>
    rows.all('SELECT * FROM deploy_locks ORDER BY app').map(row => text(row, 'app')),
})

const damage: DamagePolicies<typeof tables> = { deploy_locks: { row: 'absent' } }

export const deployLocks = { tables, damage, rules, queries }

export function isLockHeld(rows: Rows, id: string): boolean {
  return rows.get('SELECT * FROM deploy_locks WHERE id = ?', id) !== undefined
}
