/**
 * Drops old audit records. Each actor has limits of its own, so that none can displace the records
 * of another. This is a part of applying an entry, so a change needs a new command version.
 *
 * It runs for every change, and so avoids `RETURNING` and `IN (SELECT ...)`. SQLite builds a
 * temporary table for each, which costs more than the whole change.
 */

import type { Retention } from '../../../../config/audit.ts'
import { clusterVersionOf, number, type Tx, text } from '../../rows.ts'

export interface AddedRecord extends Retention {
  readonly atMs: number
  readonly actor: string
  readonly action: string
}

/** The records that share a limit. */
interface Group {
  readonly actor: string
  /** 1 for the minor actions, and 0 for the others. */
  readonly minor: number
  records: number
  fromSeq: number
}

export const dayMs = 86_400_000
const perActorSince = 7
/** Records that one entry drops, for each of the two limits. */
const droppedMax = 100
/**
 * Actions that change nothing and need no rights. They count apart, and get a tenth of the limit.
 */
const minorActions = ['refused', 'session.create']
const isMinor = `(action IN (${minorActions.map(action => `'${action}'`).join()}))`
/** Without the plus signs, SQLite plans the query again for each set of values. */
const ofGroup = `FROM audit WHERE seq >= +? AND actor = +? AND ${isMinor} = +?`
const nthOfGroupSql = `SELECT seq ${ofGroup} ORDER BY seq LIMIT 1 OFFSET +?`
const dropOfGroupSql = `DELETE ${ofGroup} AND seq <= +?`
const earliestSql = `SELECT min(at_ms) AS at_ms
  FROM (SELECT at_ms FROM audit ORDER BY seq LIMIT +?)`

/** No record of the group is older than `from_seq`, which saves an index on the actor. */
export const countsTable = `
CREATE TABLE IF NOT EXISTS audit_counts (
  actor TEXT NOT NULL, is_minor INTEGER NOT NULL, records INTEGER NOT NULL,
  from_seq INTEGER NOT NULL, PRIMARY KEY (actor, is_minor)
) STRICT, WITHOUT ROWID;`

/**
 * Enforces the limits on a series of records. It keeps the latest group in memory, and the rows
 * after `save` do not depend on how the records were divided into series.
 */
export class Retainer {
  readonly #tx: Tx
  #group: Group | undefined
  #isPerActor = false
  /** The time of the first record, while none has been dropped. */
  #firstAtMs: number | undefined

  constructor(tx: Tx) {
    this.#tx = tx
  }

  /** Once this is true it stays true, because the version of a cluster never goes down. */
  get isPerActor(): boolean {
    // The version is compared only for the replay of old entries.
    this.#isPerActor ||= clusterVersionOf(this.#tx) >= perActorSince
    return this.#isPerActor
  }

  /** Call it right after the record has been added. */
  count(added: AddedRecord): void {
    if (!this.isPerActor) return dropFromAll(this.#tx, added)
    this.#group = this.#findGroup(added) ?? addGroup(this.#tx, added)
    this.#group.records += 1
    this.#drop(this.#group, Math.min(this.#group.records - limitOf(added), droppedMax))
    this.#dropOlderThan(expiryOf(added))
  }

  /**
   * Has the effect of `count` for records that share their limits, but is called before they are
   * added. Returns false and changes nothing unless each of them displaces at most one older
   * record, and none can expire meanwhile.
   */
  tryCountAll(records: readonly AddedRecord[]): boolean {
    const [first] = records
    const group = first && this.#findGroup(first)
    if (first === undefined || group === undefined) return false
    const excess = Math.max(0, group.records + records.length - limitOf(first))
    if (excess > records.length || excess >= group.records) return false
    // At each step, one of these is the first record of the table.
    const earliestMs = Number(this.#tx.get(earliestSql, excess + 1)?.at_ms)
    if (records.some(added => earliestMs < expiryOf(added))) return false
    this.#drop(group, excess)
    group.records += records.length
    return true
  }

  save(): void {
    if (this.#group === undefined) return
    const { records, fromSeq, actor, minor } = this.#group
    const sql = 'UPDATE audit_counts SET records = ?, from_seq = ? WHERE actor = ? AND is_minor = ?'
    this.#tx.run(sql, records, fromSeq, actor, minor)
    this.#group = undefined
  }

  #findGroup(added: AddedRecord): Group | undefined {
    if (this.#group?.actor !== added.actor || this.#group.minor !== minorOf(added)) this.save()
    this.#group ??= findGroup(this.#tx, added)
    return this.#group
  }

  /** Drops the oldest records of the group. It has fewer than it counts only after damage. */
  #drop(group: Group, count: number): void {
    const { fromSeq, actor, minor } = group
    for (let left = count; left > 0; left -= 1) {
      const last = this.#tx.get(nthOfGroupSql, fromSeq, actor, minor, left - 1)
      if (last === undefined) {
        group.fromSeq = 0
        continue
      }
      group.records -= left
      group.fromSeq = number(last, 'seq')
      this.#tx.run(dropOfGroupSql, fromSeq, actor, minor, group.fromSeq)
      this.#firstAtMs = undefined
      return
    }
  }

  #dropOlderThan(oldestMs: number): void {
    this.#firstAtMs ??= Number(this.#tx.get('SELECT at_ms FROM audit ORDER BY seq LIMIT 1')?.at_ms)
    if (this.#firstAtMs >= oldestMs) return
    this.save()
    dropExpired(this.#tx, oldestMs)
    this.#firstAtMs = undefined
  }
}

function newestSeq(tx: Tx): number {
  return Number(tx.get('SELECT max(seq) AS seq FROM audit')?.seq)
}

/** What older members do, and what the replay of their entries must do. */
function dropFromAll(tx: Tx, { atMs, recordsMax, daysMax }: AddedRecord): void {
  const seqMax = newestSeq(tx) - recordsMax
  const oldestMs = atMs - daysMax * dayMs
  const first = tx.get('SELECT seq, at_ms FROM audit ORDER BY seq LIMIT 1')
  const firstSeq = Number(first?.seq)
  const endSeq = firstSeq + droppedMax
  if (Number(first?.at_ms) < oldestMs) {
    tx.run('DELETE FROM audit WHERE seq < ? AND at_ms < ?', endSeq, oldestMs)
  }
  if (firstSeq <= seqMax) tx.run('DELETE FROM audit WHERE seq <= ?', Math.min(seqMax, endSeq - 1))
}

function minorOf({ action }: AddedRecord): number {
  return Number(minorActions.includes(action))
}

function limitOf(added: AddedRecord): number {
  return minorOf(added) ? Math.ceil(added.recordsMax / 10) : added.recordsMax
}

/** Records from before this time are dropped. */
function expiryOf({ atMs, daysMax }: AddedRecord): number {
  return atMs - daysMax * dayMs
}

export function shareLimits(a: AddedRecord, b: AddedRecord): boolean {
  return a.actor === b.actor && minorOf(a) === minorOf(b) && a.recordsMax === b.recordsMax
}

function findGroup(tx: Tx, added: AddedRecord): Group | undefined {
  const { actor } = added
  const minor = minorOf(added)
  const sql = 'SELECT records, from_seq FROM audit_counts WHERE actor = ? AND is_minor = ?'
  const row = tx.get(sql, actor, minor)
  return row && { actor, minor, records: number(row, 'records'), fromSeq: number(row, 'from_seq') }
}

/** The first call after an upgrade also counts the older records of all groups. */
function addGroup(tx: Tx, added: AddedRecord): Group {
  const { actor } = added
  const seq = newestSeq(tx)
  if (tx.get('SELECT 1 FROM audit_counts LIMIT 1') === undefined) {
    const sql = `INSERT INTO audit_counts
      SELECT actor, ${isMinor}, count(*), min(seq) FROM audit WHERE seq < ? GROUP BY 1, 2`
    tx.run(sql, seq)
    const counted = findGroup(tx, added)
    if (counted !== undefined) return counted
  }
  const minor = minorOf(added)
  tx.run('INSERT INTO audit_counts VALUES (?, ?, 0, ?)', actor, minor, seq)
  return { actor, minor, records: 0, fromSeq: seq }
}

function dropExpired(tx: Tx, oldestMs: number): void {
  const sql = `SELECT seq, actor, ${isMinor} AS is_minor
    FROM (SELECT * FROM audit ORDER BY seq LIMIT ${droppedMax}) WHERE at_ms < ?`
  for (const row of tx.all(sql, oldestMs)) {
    tx.run('DELETE FROM audit WHERE seq = ?', number(row, 'seq'))
    const update = 'UPDATE audit_counts SET records = records - 1 WHERE actor = ? AND is_minor = ?'
    tx.run(update, text(row, 'actor'), number(row, 'is_minor'))
  }
  tx.run('DELETE FROM audit_counts WHERE records = 0')
}
