/**
 * Drops old audit records. Each actor has limits of its own, so that none can displace the records
 * of another. This is a part of applying an entry, so a change needs a new command version.
 */

import type { Retention } from '../../../config/audit.ts'
import { clusterVersionOf, number, type Row, type Tx, text } from '../rows.ts'

export interface AddedRecord extends Retention {
  readonly seq: number
  readonly atMs: number
  readonly actor: string
  readonly action: string
}

export const dayMs = 86_400_000
const perActorSince = 7
/** Records that one entry drops, for each of the two limits. */
const droppedMax = 100
/** These change nothing and need no rights. They count apart, and get a tenth of the limit. */
const minorActions = ['refused', 'session.create']
const isMinor = `(action IN (${minorActions.map(action => `'${action}'`).join()}))`

/** No record of the group is older than `from_seq`, which saves an index on the actor. */
export const countsTable = `
CREATE TABLE IF NOT EXISTS audit_counts (
  actor TEXT NOT NULL, is_minor INTEGER NOT NULL, records INTEGER NOT NULL,
  from_seq INTEGER NOT NULL, PRIMARY KEY (actor, is_minor)
) STRICT, WITHOUT ROWID;`

export function dropOldRecords(tx: Tx, added: AddedRecord): void {
  if (clusterVersionOf(tx) < perActorSince) dropFromAll(tx, added)
  else {
    dropOverLimit(tx, added, countRecord(tx, added))
    dropExpired(tx, added)
  }
}

/** What older members do, and what the replay of their entries must do. */
function dropFromAll(tx: Tx, { seq, atMs, recordsMax, daysMax }: AddedRecord): void {
  const seqMax = seq - recordsMax
  const oldestMs = atMs - daysMax * dayMs
  const first = tx.get('SELECT seq, at_ms FROM audit ORDER BY seq LIMIT 1')
  const firstSeq = Number(first?.seq)
  const endSeq = firstSeq + droppedMax
  if (Number(first?.at_ms) < oldestMs) {
    tx.run('DELETE FROM audit WHERE seq < ? AND at_ms < ?', endSeq, oldestMs)
  }
  if (firstSeq <= seqMax) tx.run('DELETE FROM audit WHERE seq <= ?', Math.min(seqMax, endSeq - 1))
}

/** Returns the row of the record's group. The first call after an upgrade counts older records. */
function countRecord(tx: Tx, { seq, actor, action }: AddedRecord): Row {
  if (tx.get('SELECT 1 FROM audit_counts LIMIT 1') === undefined) {
    const sql = `INSERT INTO audit_counts
      SELECT actor, ${isMinor}, count(*), min(seq) FROM audit WHERE seq < ? GROUP BY 1, 2`
    tx.run(sql, seq)
  }
  const sql = `INSERT INTO audit_counts VALUES (?, ?, 1, ?)
    ON CONFLICT DO UPDATE SET records = records + 1 RETURNING *`
  return tx.get(sql, actor, Number(minorActions.includes(action)), seq) ?? {}
}

function dropOverLimit(tx: Tx, { actor, recordsMax }: AddedRecord, group: Row): void {
  const minor = number(group, 'is_minor')
  const excess = number(group, 'records') - (minor ? Math.ceil(recordsMax / 10) : recordsMax)
  if (excess <= 0) return
  const dropped = tx.all(
    `DELETE FROM audit WHERE seq IN (SELECT seq FROM audit
       WHERE seq >= ? AND actor = ? AND ${isMinor} = ? ORDER BY seq LIMIT ?) RETURNING seq`,
    number(group, 'from_seq'),
    actor,
    minor,
    Math.min(excess, droppedMax),
  )
  tx.run(
    'UPDATE audit_counts SET records = records - ?, from_seq = ? WHERE actor = ? AND is_minor = ?',
    dropped.length,
    Math.max(0, ...dropped.map(row => number(row, 'seq'))),
    actor,
    minor,
  )
}

function dropExpired(tx: Tx, { atMs, daysMax }: AddedRecord): void {
  const oldestMs = atMs - daysMax * dayMs
  if (Number(tx.get('SELECT at_ms FROM audit ORDER BY seq LIMIT 1')?.at_ms) >= oldestMs) return
  const sql = `DELETE FROM audit WHERE seq IN (SELECT seq FROM audit ORDER BY seq LIMIT ?)
    AND at_ms < ? RETURNING actor, ${isMinor} AS is_minor`
  for (const row of tx.all(sql, droppedMax, oldestMs)) {
    const update = 'UPDATE audit_counts SET records = records - 1 WHERE actor = ? AND is_minor = ?'
    tx.run(update, text(row, 'actor'), number(row, 'is_minor'))
  }
  tx.run('DELETE FROM audit_counts WHERE records = 0')
}
