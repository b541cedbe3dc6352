/** The apps that have Redis enabled. Their keys are in a state machine of their own. */

import * as is from '../../../base/shape.ts'
import type { Applied, Change } from '../applied.ts'
import { conflict, done, type Rules } from '../kind.ts'
import { type Row, type Rows, type Tx, text } from '../rows.ts'
import { findApp, touchApp } from './apps.ts'

export interface RedisApp {
  readonly appId: string
  /** The encrypted password. */
  readonly sealed: string
  /** Names the app's keys. Those of any other generation are invisible, and get removed. */
  readonly generation: string
}

type RedisCommand =
  | ({ readonly type: 'redis.enable'; readonly atMs: number } & RedisApp)
  | ({ readonly type: 'redis.rotate'; readonly atMs: number } & Omit<RedisApp, 'generation'>)
  | ({ readonly type: 'redis.flush' } & Omit<RedisApp, 'sealed'>)
  | { readonly type: 'redis.disable'; readonly atMs: number; readonly appId: string }

const tables = `
CREATE TABLE IF NOT EXISTS redis_apps (
  app_id TEXT PRIMARY KEY NOT NULL REFERENCES apps (id) ON DELETE CASCADE,
  sealed TEXT NOT NULL, generation TEXT NOT NULL
) STRICT, WITHOUT ROWID;`

const since = 6
const stamp = { appId: is.text, atMs: is.count }
const tableChange: Change = { kind: 'table', id: 'redis_apps' }

const rules: Rules<RedisCommand> = {
  'redis.enable': {
    since,
    shape: { ...stamp, sealed: is.text, generation: is.text },
    apply: (tx, command) =>
      findRedisApp(tx, command.appId) ? done() : setLogin(tx, command, command),
  },
  'redis.rotate': {
    since,
    shape: { ...stamp, sealed: is.text },
    apply: (tx, command) => {
      const old = findRedisApp(tx, command.appId)
      if (old === undefined) return conflict('redis-not-enabled')
      return setLogin(tx, command, { ...old, sealed: command.sealed })
    },
  },
  'redis.flush': {
    since,
    shape: { appId: is.text, generation: is.text },
    apply: (tx, { appId, generation }) => {
      if (findRedisApp(tx, appId) === undefined) return conflict('redis-not-enabled')
      tx.run('UPDATE redis_apps SET generation = ? WHERE app_id = ?', generation, appId)
      return done([tableChange])
    },
  },
  'redis.disable': {
    since,
    shape: stamp,
    apply: (tx, command) =>
      findRedisApp(tx, command.appId) ? setLogin(tx, command, undefined) : done(),
  },
}

const queries = (rows: Rows) => ({
  redisApp: (appId: string) => findRedisApp(rows, appId),
  redisApps: () => rows.all('SELECT * FROM redis_apps ORDER BY app_id').map(redisAppFrom),
})

export const redis = { tables, rules, queries }

/** The associated data that binds an encrypted password to its app. */
export function ownerOfRedisPassword(appId: string): string {
  return JSON.stringify(['redis', appId])
}

function setLogin(
  tx: Tx,
  { appId, atMs }: { readonly appId: string; readonly atMs: number },
  row: RedisApp | undefined,
): Applied {
  const app = findApp(tx, appId)
  if (app === undefined) return conflict('app-not-found')
  if (row === undefined) tx.run('DELETE FROM redis_apps WHERE app_id = ?', appId)
  else tx.run('REPLACE INTO redis_apps VALUES (?, ?, ?)', appId, row.sealed, row.generation)
  return done([touchApp(tx, app, atMs), tableChange])
}

export function findRedisApp(rows: Rows, appId: string): RedisApp | undefined {
  const row = rows.get('SELECT * FROM redis_apps WHERE app_id = ?', appId)
  return row && redisAppFrom(row)
}

function redisAppFrom(row: Row): RedisApp {
  return {
    appId: text(row, 'app_id'),
    sealed: text(row, 'sealed'),
    generation: text(row, 'generation'),
  }
}
