/** The rows of deploy records. `recorder.ts` writes them while a deploy's commands are applied. */

import { deployAttemptsSince } from '../../../model/deploys/attempts.ts'
import {
  type DeployChanges,
  type DeployRecord,
  deployRecordsSince,
  hasFailed,
  isInEffect,
  lastEffectiveOf,
} from '../../../model/deploys/record.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { done, rule } from '../kind.ts'
import { type Secret, secretFrom } from '../kinds/secrets.ts'
import { clusterVersionOf, type Rows, type Tx, text } from '../rows.ts'

// These constants decide what applying a command does: a change needs a new command version.
const recordsKept = 10
const failuresKept = 50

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
) STRICT, WITHOUT ROWID;`

const rules = {
  /** This command only carries a mark that has no change to travel with. */
  'deploy.record': rule(deployRecordsSince, {}, () => done()),
}

const queries = (rows: Rows) => ({
  /** Newest first. */
  deployRecords: (appId: string): DeployRecord[] => recordsOf(rows, appId),
  deployChanges(appId: string, number: number): DeployChanges {
    const sql = 'SELECT * FROM deploy_changes WHERE record_id = ? AND kind = ? ORDER BY object_id'
    const read = (kind: string) =>
      rows.all(sql, recordIdOf(appId, number), kind).map(row => JSON.parse(text(row, 'change')))
    return { app: read('app')[0], fns: read('fn'), triggers: read('trigger') }
  },
  /** The secrets of the functions that the deploy has removed. */
  removedSecrets(appId: string, number: number): Secret[] {
    const sql = 'SELECT * FROM deploy_secrets WHERE record_id = ? ORDER BY fn_id, name'
    return rows.all(sql, recordIdOf(appId, number)).map(secretFrom)
  },
})

/** A damaged record must not stop deploys, and a rollback must not apply half of one. */
const damage: DamagePolicies<typeof tables> = {
  deploy_records: { row: 'absent' },
  deploy_changes: { row: 'refused' },
  deploy_secrets: { row: 'refused' },
}

export const deployRecords = { tables, damage, rules, queries }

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
  // The version is compared only for the replay of old entries.
  const spared = clusterVersionOf(tx) < deployAttemptsSince ? [] : keptDespiteFailures(all)
  const isDropped = (one: DeployRecord) => one !== lastEffectiveOf(all) && !spared.includes(one)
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
