/** The audit log. A record travels as the field `audit` of the command that it describes. */

import * as is from '../../../../base/shape.ts'
import { columnsOf } from '../../columns.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { done, rule } from '../../kind.ts'
import type { Rows, SqlValue, Tx } from '../../rows.ts'
import { countsTable, Retainer, shareLimits } from './audit-retention.ts'

export type AuditRecord = is.Fields<typeof recordShape>
const recordShape = {
  atMs: is.count,
  actor: is.text,
  address: is.text,
  /** The node that received the request. */
  nodeId: is.count,
  action: is.text,
  /** `''` if the action concerns no app. */
  app: is.text,
  object: is.text,
  summary: is.text,
}

/** The retention is part of the entry, so that all replicas drop the same records. */
export type Audit = is.Fields<typeof auditShape>
const auditShape = {
  ...recordShape,
  recordsMax: is.positive,
  daysMax: is.positive,
  /** The change is made only if this token is still valid. */
  tokenId: is.optional(is.text),
  /** The git commit of the versions that the change creates. */
  commit: is.optional(is.text),
}
export const isAudit = is.object(auditShape)

export interface AuditFilter {
  readonly actor: string
  readonly app: string
  readonly object: string
  /** An action, or its part before the dot. */
  readonly action: string
  readonly sinceMs: number
  /** Exclusive. */
  readonly untilMs: number
}

export interface AuditPage {
  readonly records: readonly (AuditRecord & { readonly seq: number })[]
  /** The `before` of the next page; undefined on the last. */
  readonly next: number | undefined
}

export const auditVersion = 6
/** Records that one page examines. There is no index, because each would slow every change. */
const scannedMax = 10_000

const tables = `
CREATE TABLE IF NOT EXISTS audit (
  seq INTEGER PRIMARY KEY, at_ms INTEGER NOT NULL, actor TEXT NOT NULL, address TEXT NOT NULL,
  node_id INTEGER NOT NULL, action TEXT NOT NULL, app TEXT NOT NULL, object TEXT NOT NULL,
  summary TEXT NOT NULL
) STRICT;${countsTable}` as const

const columns = columnsOf('audit', { seq: is.count, ...recordShape })

/** Carries the record of an action that has no command of its own. */
const rules = {
  'audit.record': rule(auditVersion, {}, () => done()),
}

const queries = (rows: Rows) => ({
  /** Newest first. A page may be short, or empty, and still have a successor. */
  auditPage(filter: AuditFilter, before: number, limit: number): AuditPage {
    const bound = (end: 'min' | 'max') => Number(rows.get(`SELECT ${end}(seq) n FROM audit`)?.n)
    const to = Math.min(before - 1, bound('max'))
    const oldest = 'SELECT seq FROM audit WHERE seq <= ? ORDER BY seq DESC LIMIT 1 OFFSET ?'
    const from = Number(rows.get(oldest, to, scannedMax - 1)?.seq ?? 0)
    const { actor, app, object, action, sinceMs, untilMs } = filter
    const sql = `SELECT * FROM audit WHERE seq BETWEEN ?1 AND ?2 AND at_ms >= ?3 AND at_ms < ?4
      AND ?5 IN ('', actor) AND ?6 IN ('', app) AND ?9 IN ('', object)
      AND (?7 IN ('', action) OR instr(action, ?7 || '.') = 1) ORDER BY seq DESC LIMIT ?8`
    const found = rows.all(sql, from, to, sinceMs, untilMs, actor, app, action, limit, object)
    const records = found.map(columns.read)
    const reached = records[limit - 1]?.seq ?? from
    return { records, next: reached > bound('min') ? reached : undefined }
  },
})

const damage: DamagePolicies<typeof tables> = {
  audit: { row: 'absent' },
  audit_counts: { row: 'refused' },
}

export const audit = { tables, damage, rules, queries }

/**
 * Writes the records of consecutive entries. Those that share their limits are written together,
 * so that one statement drops what they displace. The rows are complete only after `finish`.
 */
export class AuditWriter {
  readonly #tx: Tx
  readonly #retainer: Retainer
  #waiting: Audit[] = []

  constructor(tx: Tx) {
    this.#tx = tx
    this.#retainer = new Retainer(tx)
  }

  add(given: Audit): void {
    const record = given.actor.isWellFormed()
      ? given
      : { ...given, actor: given.actor.toWellFormed() }
    const [first] = this.#waiting
    if (first !== undefined && !shareLimits(first, record)) this.#writeWaiting()
    this.#waiting.push(record)
    // A later entry may raise the cluster's version, which must not change this record's effect.
    if (!this.#retainer.isPerActor) this.#writeWaiting()
  }

  finish(): void {
    this.#writeWaiting()
    this.#retainer.save()
  }

  #writeWaiting(): void {
    const records = this.#waiting
    this.#waiting = []
    if (records.length > 1 && this.#retainer.tryCountAll(records)) {
      while (records.length >= rowsPerInsert) insert(this.#tx, records.splice(0, rowsPerInsert))
      for (const record of records) insert(this.#tx, [record])
      return
    }
    for (const record of records) {
      insert(this.#tx, [record])
      this.#retainer.count(record)
    }
  }
}

/** SQLite copies the pages that a statement changes, in case it fails, once for all its rows. */
const rowsPerInsert = 8
const insertSql = Array.from(
  { length: rowsPerInsert + 1 },
  (_, count) =>
    `INSERT INTO audit (at_ms, node_id, actor, address, action, app, object, summary)
    VALUES ${Array(count).fill('(?, ?, ?, ?, ?, ?, ?, ?)')}`,
)

function insert(tx: Tx, records: readonly Audit[]): void {
  const values: SqlValue[] = []
  for (const { atMs, nodeId, actor, address, action, app, object, summary } of records) {
    values.push(atMs, nodeId, actor)
    for (const text of [address, action, app, object, summary]) values.push(text.toWellFormed())
  }
  tx.run(insertSql[records.length] ?? '', ...values)
}
