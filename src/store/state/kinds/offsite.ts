/** The cluster's one bucket for off-site backups. */

import * as is from '../../../base/shape.ts'
import {
  emptyReport,
  isOffsiteReport,
  isOffsiteSettings,
  type Offsite,
  replacementOf,
} from '../../../model/offsite.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { done, rule } from '../kind.ts'
import { type Rows, type Tx, text } from '../rows.ts'
import { lastBackup, setLastBackup } from './last-backup.ts'

const since = 8
export const offsiteRowId = 'cluster'

const tables = `
CREATE TABLE IF NOT EXISTS offsite (
  id TEXT PRIMARY KEY, sealed TEXT NOT NULL, settings TEXT NOT NULL, report TEXT NOT NULL
) STRICT, WITHOUT ROWID;`

const changed = done([{ kind: 'table', id: 'offsite' }])

const rules = {
  'offsite.enable': rule(since, { sealed: is.text, settings: isOffsiteSettings }, (tx, command) => {
    const { sealed, settings } = command
    const old = findOffsite(tx)
    const isSameBucket =
      old?.settings.url === settings.url && old.settings.endpoint === settings.endpoint
    // The next run finds the points again, without those that were deleted on purpose.
    const report = isSameBucket ? { ...old.report, points: [], failure: '' } : emptyReport
    const values = [offsiteRowId, sealed, JSON.stringify(settings), JSON.stringify(report)]
    tx.run('REPLACE INTO offsite VALUES (?, ?, ?, ?)', ...values)
    return changed
  }),
  'offsite.disable': rule(since, {}, tx => {
    tx.run('DELETE FROM offsite')
    return changed
  }),
  'offsite.report': rule(since, { setMs: is.integer, report: isOffsiteReport }, (tx, command) => {
    const { setMs, report } = command
    const old = findOffsite(tx)
    if (old?.settings.setMs !== setMs) return done()
    tx.run('UPDATE offsite SET report = ?', JSON.stringify(report))
    // The time goes back when a point is lost, unless the last backup was a file.
    const lastMs = lastBackup.queries(tx).lastBackupMs()
    if (report.savedMs > lastMs || lastMs === old.report.savedMs) setLastBackup(tx, report.savedMs)
    return changed
  }),
}

/** The query leaves out the tables that a backup itself changes. */
const sumsSql = `SELECT tbl, sum(sum) AS sum FROM row_sums WHERE tbl NOT IN (
  '', 'meta', 'offsite', 'last_backup', 'audit', 'audit_counts', 'deploy_locks',
  'volumes', 'volume_snapshots', 'volume_packs'
) GROUP BY tbl ORDER BY tbl`

const queries = (rows: Rows) => ({
  offsite: () => findOffsite(rows),
  hasOffsite: () => rows.get('SELECT 1 FROM offsite') !== undefined,
  isHeldAsReplaced: () => {
    const row = findOffsite(rows)
    return row !== undefined && replacementOf(row)?.isHeld === true
  },
  /** Changes whenever a row does that calls for a new point. */
  fingerprintOfRows: () => JSON.stringify(rows.all(sumsSql)),
})

const damage: DamagePolicies<typeof tables> = { offsite: { row: 'absent' } }

export const offsite = { tables, damage, rules, queries }

export interface RestoreFindings {
  /** The objects that the restore could not read, which new points must not rely on. */
  readonly damaged?: readonly string[]
  readonly earlierPointsMayHaveMore?: boolean
}

/** For the rows with which a restored or recovered cluster begins. */
export function recordRestore(tx: Tx, findings: RestoreFindings = {}): void {
  const row = findOffsite(tx)
  if (row === undefined) return
  const { setMs } = row.settings
  const { replaced: _, restored, ...report } = row.report
  const index = Number(tx.get('SELECT applied_index FROM meta')?.applied_index)
  // The original may itself be a copy, whose own entries are not those of the settings' cluster.
  const last = restored?.setMs === setMs ? restored : { setMs, index }
  const origin = findings.earlierPointsMayHaveMore ? undefined : last
  const damaged = [...new Set([...report.damaged, ...(findings.damaged ?? [])])]
  tx.run('UPDATE offsite SET report = ?', JSON.stringify({ ...report, damaged, restored: origin }))
}

function findOffsite(rows: Rows): Offsite | undefined {
  const row = rows.get('SELECT * FROM offsite')
  if (row === undefined) return undefined
  return {
    sealed: text(row, 'sealed'),
    settings: JSON.parse(text(row, 'settings')),
    report: JSON.parse(text(row, 'report')),
  }
}
