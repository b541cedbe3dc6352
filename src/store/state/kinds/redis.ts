/** The apps that have Redis enabled, or whose keys are kept. The keys are in another machine. */

import * as is from '../../../base/shape.ts'
import type { Applied, Change } from '../applied.ts'
import { columnsOf } from '../columns.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { conflict, done, rule } from '../kind.ts'
import type { Rows, Tx } from '../rows.ts'
import { findApp, touchApp } from './apps.ts'

export type RedisApp = is.Fields<typeof rowShape>
const rowShape = {
  appId: is.text,
  /** The encrypted password. */
  sealed: is.text,
  /** Names the app's keys. Those of any other generation are invisible, and get removed. */
  generation: is.text,
}

/** The keys of an app whose Redis is turned off. */
export type KeptKeys = is.Fields<typeof keptShape>
const keptShape = { appId: is.text, generation: is.text }

const tables = `
CREATE TABLE IF NOT EXISTS redis_apps (
  app_id TEXT PRIMARY KEY NOT NULL REFERENCES apps (id) ON DELETE CASCADE,
  sealed TEXT NOT NULL, generation TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS redis_kept (
  app_id TEXT PRIMARY KEY NOT NULL REFERENCES apps (id) ON DELETE CASCADE,
  generation TEXT NOT NULL
) STRICT, WITHOUT ROWID;`

const columns = columnsOf('redis_apps', rowShape)
export const findRedisApp = columns.find
const keptColumns = columnsOf('redis_kept', keptShape)
export const findKeptKeys = keptColumns.find

const since = 6
const stamp = { appId: is.text, atMs: is.count }
const tableChange: Change = { kind: 'table', id: 'redis_apps' }

const rules = {
  'redis.enable': rule(since, { ...stamp, ...rowShape }, (tx, command) => {
    if (findRedisApp(tx, command.appId)) return done()
    return setLogin(tx, command, { ...command, ...takeKeptKeys(tx, command.appId) })
  }),
  'redis.rotate': rule(since, { ...stamp, sealed: is.text }, (tx, command) => {
    const old = findRedisApp(tx, command.appId)
    if (old === undefined) return conflict('redis-not-enabled')
    return setLogin(tx, command, { ...old, sealed: command.sealed })
  }),
  'redis.flush': rule(
    since,
    { appId: is.text, generation: is.text },
    (tx, { appId, generation }) => {
      if (findRedisApp(tx, appId) === undefined) return conflict('redis-not-enabled')
      tx.run('UPDATE redis_apps SET generation = ? WHERE app_id = ?', generation, appId)
      return done([tableChange])
    },
  ),
  'redis.disable': rule(since, stamp, (tx, command) => {
    if (findRedisApp(tx, command.appId)) return setLogin(tx, command, undefined)
    return done(takeKeptKeys(tx, command.appId) ? [tableChange] : [])
  }),
  'redis.suspend': rule(13, stamp, (tx, command) => {
    const old = findRedisApp(tx, command.appId)
    if (old === undefined) return done()
    keptColumns.insert(tx, old)
    return setLogin(tx, command, undefined)
  }),
}

const queries = (rows: Rows) => ({
  redisApp: (appId: string) => findRedisApp(rows, appId),
  redisApps: () => rows.all('SELECT * FROM redis_apps ORDER BY app_id').map(columns.read),
  keptKeys: (appId: string) => findKeptKeys(rows, appId),
  allKeptKeys: () => rows.all('SELECT * FROM redis_kept ORDER BY app_id').map(keptColumns.read),
})

const damage: DamagePolicies<typeof tables> = {
  redis_apps: { row: 'essential' },
  redis_kept: { row: 'essential' },
}

export const redis = { tables, damage, rules, queries }

/** The associated data that binds an encrypted password to its app. */
export function ownerOfRedisPassword(appId: string): string {
  return JSON.stringify(['redis', appId])
}

function takeKeptKeys(tx: Tx, appId: string): KeptKeys | undefined {
  const kept = findKeptKeys(tx, appId)
  if (kept !== undefined) tx.run('DELETE FROM redis_kept WHERE app_id = ?', appId)
  return kept
}

function setLogin(
  tx: Tx,
  { appId, atMs }: { readonly appId: string; readonly atMs: number },
  row: RedisApp | undefined,
): Applied {
  const app = findApp(tx, appId)
  if (app === undefined) return conflict('app-not-found')
  if (row === undefined) tx.run('DELETE FROM redis_apps WHERE app_id = ?', appId)
  else columns.replace(tx, row)
  return done([touchApp(tx, app, atMs), tableChange])
}
