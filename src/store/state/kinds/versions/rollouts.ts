/**
 * While a function has a row here, its calls run with what it had before its last changes. The row
 * is removed when the new instances are ready, and stays if they cannot start.
 */

import * as is from '../../../../base/shape.ts'
import type { Previous, Rollout } from '../../../../model/deploys/rollout.ts'
import { isFinished } from '../../../../model/services/finished.ts'
import type { Applied, Change } from '../../applied.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { type CommandOf, conflict, done, rule } from '../../kind.ts'
import { clusterVersionOf, number, type Row, type Rows, type Tx, text } from '../../rows.ts'
import { findApp, touchApp } from '../apps.ts'
import { findFn } from '../fns.ts'
import { findRedisApp } from '../redis.ts'
import { identityOfSealed } from '../secrets/sealed.ts'
import { type Secret, secretFrom, secretsFor } from '../secrets/secrets.ts'
import { markUntried } from './untried-versions.ts'
import { changedSchedules } from './waiting-schedules.ts'

/** Travels as the field `rollout` of the command that changes these functions. */
export type RolloutStart = is.Infer<typeof isRolloutStart>
export const isRolloutStart = is.object({ id: is.text, atMs: is.count, fnIds: is.array(is.text) })

/** The decision is void if the function has changed again, and its rollout has another id. */
type Decided = is.Fields<typeof decided>
const decided = { fnId: is.text, id: is.text }

export type RolloutDecision = CommandOf<Omit<typeof rules, 'fn.restart'>>

type Restart = is.Fields<typeof restartShape>
const restartShape = {
  id: is.text,
  atMs: is.count,
  /** The old instances stop at once, also those that a failed rollout has kept. */
  stopsFirst: is.boolean,
}

export const rolloutsSince = 7
const workerRolloutsSince = 8
/** From this command version on, a service can be finished. */
export const finishesSince = 11
/** From this command version on, a rollout records which version serves meanwhile. */
const servingVersionSince = 8

const tables = `
CREATE TABLE IF NOT EXISTS rollouts (
  fn_id TEXT PRIMARY KEY NOT NULL REFERENCES fns (id) ON DELETE CASCADE, id TEXT NOT NULL,
  at_ms INTEGER NOT NULL, previous TEXT NOT NULL, steps TEXT NOT NULL, failure TEXT
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS rollout_secrets (
  fn_id TEXT NOT NULL REFERENCES rollouts (fn_id) ON DELETE CASCADE, app_id TEXT NOT NULL,
  scope_fn_id TEXT NOT NULL, name TEXT NOT NULL, sealed TEXT NOT NULL, updated_ms INTEGER NOT NULL,
  PRIMARY KEY (fn_id, app_id, scope_fn_id, name)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS restarts (
  fn_id TEXT PRIMARY KEY NOT NULL REFERENCES fns (id) ON DELETE CASCADE, count INTEGER NOT NULL
) STRICT, WITHOUT ROWID;`

const since = rolloutsSince

const rules = {
  'rollout.step': rule(
    since,
    { ...decided, node: is.positive, step: is.literal('start', 'replace') },
    (tx, command) =>
      applyDecision(tx, command, old => ({
        ...old,
        steps: { ...old.steps, [command.node]: command.step },
      })),
  ),
  'rollout.workers': rule(
    workerRolloutsSince,
    { ...decided, excused: is.array(is.text), areSwitched: is.boolean },
    (tx, command) =>
      applyDecision(tx, command, old => ({
        ...old,
        // A new leader may repeat the decision, from reports that already describe new workers.
        workers: {
          excused: old.workers?.excused ?? command.excused,
          areSwitched: old.workers?.areSwitched || command.areSwitched,
        },
      })),
  ),
  'rollout.fail': rule(
    since,
    {
      ...decided,
      failure: is.object({ node: is.count, reason: is.text, isSkipped: is.optional(is.boolean) }),
    },
    (tx, command) =>
      applyDecision(tx, command, ({ workers: _, ...old }) => ({
        ...old,
        steps: {},
        failure: command.failure,
      })),
  ),
  'rollout.finish': rule(since, { ...decided, isUntried: is.optional(is.boolean) }, (tx, command) =>
    applyDecision(tx, command, ({ previous }) => {
      const current = currentNumberOf(tx, command.fnId)
      const isNewer = previous.version !== undefined && current > previous.version
      if (command.isUntried && isNewer) markUntried(tx, command.fnId, current)
      return undefined
    }),
  ),
  'fn.restart': rule(since, restartShape, restart),
}

const queries = (rows: Rows) => ({
  rollout: (fnId: string) => findRollout(rows, fnId),
  /** As `secretsFor` returned them before the rollout. */
  previousSecrets: (fnId: string): Secret[] =>
    rows
      .all('SELECT * FROM rollout_secrets WHERE fn_id = ? ORDER BY scope_fn_id, name', fnId)
      .map(row => secretFrom({ ...row, fn_id: text(row, 'scope_fn_id') })),
  restarts: (fnId: string) => restartsOf(rows, fnId),
})

const damage: DamagePolicies<typeof tables> = {
  rollouts: { row: 'absent', stopsOwner: true },
  rollout_secrets: { row: 'unlisted', stopsOwner: true },
  restarts: { row: 'absent' },
}

export const rollouts = { tables, damage, rules, queries }

/** Call it before the change. The function that it returns begins the rollouts after the change. */
export function prepareRollouts(tx: Tx, { id, atMs, fnIds }: RolloutStart): () => Change[] {
  const before = fnIds.flatMap(fnId => snapshotOf(tx, fnId) ?? [])
  return () =>
    before.flatMap(({ fnId, previous, secrets }) => {
      if (findFn(tx, fnId) === undefined) return []
      const change = putRollout(tx, fnId, { id, atMs, previous, steps: {} })
      const sql = 'REPLACE INTO rollout_secrets VALUES (?, ?, ?, ?, ?, ?)'
      for (const { appId, fnId: scope, name, sealed, updatedMs } of secrets) {
        tx.run(sql, fnId, appId, scope, name, sealed, updatedMs)
      }
      return change
    })
}

function snapshotOf(tx: Tx, fnId: string) {
  const kept = findRollout(tx, fnId)
  if (kept !== undefined) return { fnId, previous: kept.previous, secrets: [] }
  const fn = findFn(tx, fnId)
  const app = fn && findApp(tx, fn.appId)
  if (fn === undefined || app === undefined) return undefined
  // The version is compared only for the replay of old entries.
  if (isFinished(fn) && clusterVersionOf(tx) >= finishesSince) return undefined
  const { image, memoryMb, config, annotations } = fn
  const redis = findRedisApp(tx, app.id)
  const previous: Previous = {
    image,
    memoryMb,
    config,
    annotations,
    appConfig: app.config,
    syslogUrl: app.syslogUrl,
    restarts: restartsOf(tx, fnId),
    ...(redis && { redis: identityOfSealed(redis.sealed) }),
    // The version is compared only for the replay of old entries.
    ...(clusterVersionOf(tx) >= servingVersionSince && { version: currentNumberOf(tx, fnId) }),
  }
  return { fnId, previous, secrets: secretsFor(tx, app.id, fnId) }
}

export function currentNumberOf(rows: Rows, fnId: string): number {
  const sql = 'SELECT number FROM versions WHERE fn_id = ? AND image IS NULL'
  return Number(rows.get(sql, fnId)?.number ?? 1)
}

/**
 * A schedule that is set by itself waits for no rollout, so the version that serves gets it too.
 * Call it before the update, and the function that it returns afterwards.
 */
export function prepareScheduleUpdate(tx: Tx, fnId: string): (() => Change[]) | undefined {
  // The version is compared only for the replay of old entries.
  if (clusterVersionOf(tx) < servingVersionSince) return undefined
  const rollout = findRollout(tx, fnId)
  if (rollout === undefined) return undefined
  const before = findFn(tx, fnId)?.annotations ?? {}
  return () => {
    const changed = changedSchedules(before, findFn(tx, fnId)?.annotations ?? {})
    if (changed.length === 0) return []
    const annotations = { ...rollout.previous.annotations, ...Object.fromEntries(changed) }
    const previous = { ...rollout.previous, annotations }
    tx.run('UPDATE rollouts SET previous = ? WHERE fn_id = ?', JSON.stringify(previous), fnId)
    return [{ kind: 'rollout', id: fnId, row: { ...rollout, previous } }]
  }
}

/** `change` returns undefined to finish the rollout. */
function applyDecision(
  tx: Tx,
  { fnId, id }: Decided,
  change: (old: Rollout) => Rollout | undefined,
): Applied {
  const old = findRollout(tx, fnId)
  if (old?.id !== id || old.failure !== undefined) return conflict('rollout-superseded')
  const next = change(old)
  return done([next === undefined ? removeRollout(tx, fnId) : putRollout(tx, fnId, next)])
}

function restart(tx: Tx, { id, atMs, stopsFirst }: Restart): Applied {
  const app = findApp(tx, findFn(tx, id)?.appId ?? '')
  if (app === undefined) return conflict('fn-not-found')
  countRestart(tx, id)
  return done([touchApp(tx, app, atMs), ...(stopsFirst ? [removeRollout(tx, id)] : [])])
}

export function countRestart(tx: Tx, fnId: string): void {
  tx.run('REPLACE INTO restarts VALUES (?, ?)', fnId, restartsOf(tx, fnId) + 1)
}

function putRollout(tx: Tx, fnId: string, rollout: Rollout): Change {
  const { id, atMs, previous, steps, workers, failure } = rollout
  tx.run(
    `INSERT INTO rollouts VALUES (?1, ?2, ?3, ?4, ?5, ?6)
     ON CONFLICT (fn_id) DO UPDATE SET id = ?2, at_ms = ?3, steps = ?5, failure = ?6`,
    fnId,
    id.toWellFormed(),
    atMs,
    JSON.stringify(previous),
    JSON.stringify({ ...steps, workers }),
    failure === undefined ? null : JSON.stringify(failure),
  )
  return { kind: 'rollout', id: fnId, row: rollout }
}

export function removeRollout(tx: Tx, fnId: string): Change {
  tx.run('DELETE FROM rollouts WHERE fn_id = ?', fnId)
  return { kind: 'rollout', id: fnId, row: null }
}

export function restartsOf(rows: Rows, fnId: string): number {
  return Number(rows.get('SELECT * FROM restarts WHERE fn_id = ?', fnId)?.count ?? 0)
}

export function findRollout(rows: Rows, fnId: string): Rollout | undefined {
  const row = rows.get('SELECT * FROM rollouts WHERE fn_id = ?', fnId)
  return row && rolloutFrom(row)
}

export function rolloutFrom(row: Row): Rollout {
  const { workers, ...steps } = JSON.parse(text(row, 'steps'))
  return {
    id: text(row, 'id'),
    atMs: number(row, 'at_ms'),
    previous: JSON.parse(text(row, 'previous')),
    steps,
    ...(workers && { workers }),
    ...(row.failure !== null && { failure: JSON.parse(text(row, 'failure')) }),
  }
}
