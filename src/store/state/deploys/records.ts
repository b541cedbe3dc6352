/**
 * The deploy records of command versions 11 and 12, which releases have replaced. They are written
 * only for the replay of old entries and during a rolling upgrade, so their rules must not change.
 */

import { type DeployMark, isSameDeploy } from '../../../model/deploys/mark.ts'
import type { Rollout } from '../../../model/deploys/rollout.ts'
import type { Fn } from '../../../model/objects.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { clusterVersionOf, type Rows, type Tx, text } from '../rows.ts'

export interface DeployRecord extends Omit<DeployMark, 'appName' | 'ageMs'> {
  readonly number: number
  /** The current version of each function after the deploy, by name. */
  readonly versions: Readonly<Record<string, number>>
  /** The names of the changed functions. `''` stands for the app. */
  readonly changed: readonly string[]
  readonly undoneBy?: number
  readonly hasFailed?: true | undefined
  /** The record is kept only for its `files`. */
  readonly isExpired?: true
}

export interface RecordedFn {
  readonly fn: Fn
  readonly version: number
  /** The last version that has served, which is not the current one after a failed start. */
  readonly servedVersion: number
  readonly newestVersion: number
  readonly canaryPercent: number
  readonly rollout?: Rollout | undefined
  readonly secretIds?: readonly string[]
}

const recordsKept = 10
const failuresKept = 50
const failuresKeptSince = 12

/**
 * `deploy_changes` has each object as it was before and after the deploy. Its `image` is set only
 * for a function that the deploy removed, whose code must be kept. `deploy_secrets` has the secrets
 * of those functions; the values of all others are kept with their versions.
 */
const tables = `
CREATE TABLE IF NOT EXISTS deploy_records (
  id TEXT PRIMARY KEY NOT NULL, app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE,
  number INTEGER NOT NULL, record TEXT NOT NULL, UNIQUE (app_id, number)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS deploy_changes (
  record_id TEXT NOT NULL REFERENCES deploy_records (id) ON DELETE CASCADE, kind TEXT NOT NULL,
  object_id TEXT NOT NULL, image TEXT, change TEXT NOT NULL,
  PRIMARY KEY (record_id, kind, object_id)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS deploy_secrets (
  record_id TEXT NOT NULL REFERENCES deploy_records (id) ON DELETE CASCADE, app_id TEXT NOT NULL,
  fn_id TEXT NOT NULL, name TEXT NOT NULL, sealed TEXT NOT NULL, updated_ms INTEGER NOT NULL,
  PRIMARY KEY (record_id, app_id, fn_id, name)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS deploy_attempts (
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, target TEXT NOT NULL,
  id TEXT NOT NULL, at_ms INTEGER NOT NULL, author TEXT NOT NULL, PRIMARY KEY (app_id, target)
) STRICT, WITHOUT ROWID;`

/** A damaged record must not stop deploys, and a rollback must not apply half of one. */
const damage: DamagePolicies<typeof tables> = {
  deploy_records: { row: 'absent' },
  deploy_changes: { row: 'refused' },
  deploy_secrets: { row: 'refused' },
  deploy_attempts: { row: 'absent' },
}

export const deployRecords = { tables, damage, rules: {}, queries: () => ({}) }

export function isInEffect(record: DeployRecord): boolean {
  return !record.undoneBy && !record.undoes && !record.isExpired
}

export function hasFailed(record: DeployRecord): boolean {
  return record.isAttempt === true || record.hasFailed === true
}

/** `records` begin with the newest. */
export function findOwnRecord(
  records: readonly DeployRecord[],
  mark: DeployMark,
): DeployRecord | undefined {
  const candidates = mark.id === '' ? records.slice(0, 1) : records
  return candidates.find(one => !one.undoneBy && !one.undoes && isSameDeploy(one, mark))
}

export function recordIdOf(appId: string, number: number): string {
  return `${appId}/${number}`
}

export function recordsOf(rows: Rows, appId: string): DeployRecord[] {
  const sql = 'SELECT * FROM deploy_records WHERE app_id = ? ORDER BY number DESC'
  return rows.all(sql, appId).map(row => JSON.parse(text(row, 'record')))
}

export function nextRecordNumber(rows: Rows, appId: string): number {
  const sql = 'SELECT max(number) AS last FROM deploy_records WHERE app_id = ?'
  return Number(rows.get(sql, appId)?.last ?? 0) + 1
}

export function putRecord(tx: Tx, appId: string, record: DeployRecord): void {
  const sql = `INSERT INTO deploy_records VALUES (?1, ?2, ?3, ?4)
    ON CONFLICT (id) DO UPDATE SET record = ?4`
  tx.run(sql, recordIdOf(appId, record.number), appId, record.number, JSON.stringify(record))
}

/** Spares the record that the next rollback needs, and the one that names the project's files. */
export function dropOldRecords(tx: Tx, appId: string): void {
  const all = recordsOf(tx, appId)
  const withFiles = all.find(one => one.files !== undefined)
  const last = all.find(one => one.changed.length > 0 && isInEffect(one))
  const spared = clusterVersionOf(tx) < failuresKeptSince ? [] : keptDespiteFailures(all)
  const isDropped = (one: DeployRecord) => one !== last && !spared.includes(one)
  for (const record of all.slice(recordsKept).filter(isDropped)) {
    tx.run('DELETE FROM deploy_records WHERE id = ?', recordIdOf(appId, record.number))
    if (record === withFiles) putRecord(tx, appId, { ...record, isExpired: true })
  }
}

/**
 * Failed deploys and their rollbacks do not count towards the limit, so that a run of failures
 * pushes out no good deploy. A failed one is kept while it has something to undo or to restore.
 */
function keptDespiteFailures(all: readonly DeployRecord[]): DeployRecord[] {
  const isCounted = (record: DeployRecord): boolean => {
    const deploy = record.undoes ? all.find(one => one.number === record.undoes) : record
    return deploy !== undefined && !hasFailed(deploy)
  }
  const counted = all.filter(isCounted).slice(0, recordsKept)
  const oldest = counted[recordsKept - 1]?.number ?? 0
  const failed = all
    .filter(one => one.number > oldest && hasFailed(one) && isInEffect(one))
    .filter(one => one.changed.length > 0 || one.snapshots?.length)
  // A record that is older than a dropped one could not be undone correctly.
  const dropped = failed[failuresKept]?.number ?? 0
  return [...counted, ...failed].filter(one => one.number > dropped)
}

/** Leaves nothing to undo or restore, but the next deploy must still notice a forgotten file. */
export function expireRecords(tx: Tx, appId: string): void {
  const withFiles = recordsOf(tx, appId).find(one => one.files !== undefined)
  tx.run('DELETE FROM deploy_records WHERE app_id = ?', appId)
  if (withFiles === undefined) return
  const { isAttempt: _attempt, snapshots: _snapshots, undoneBy: _undoneBy, ...kept } = withFiles
  putRecord(tx, appId, { ...kept, hasFailed: undefined, isExpired: true })
}
