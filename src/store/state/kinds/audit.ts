/** The audit log. A record travels as the field `audit` of the command that it describes. */

import * as is from '../../../base/shape.ts'
import type { Retention } from '../../../config/audit.ts'
import { done, type Rules } from '../kind.ts'
import { number, type Row, type Rows, type Tx, text } from '../rows.ts'
import { countsTable, dropOldRecords } from './audit-retention.ts'

export interface AuditRecord {
  readonly atMs: number
  readonly actor: string
  readonly address: string
  /** The node that received the request. */
  readonly nodeId: number
  readonly action: string
  /** `''` if the action concerns no app. */
  readonly app: string
  readonly object: string
  readonly summary: string
}

/** The retention is part of the entry, so that all replicas drop the same records. */
export interface Audit extends AuditRecord, Retention {
  /** The change is made only if this token is still valid. */
  readonly tokenId?: string | undefined
  /** The git commit of the versions that the change creates. */
  readonly commit?: string | undefined
}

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

export const isAudit = is.object({
  atMs: is.count,
  actor: is.text,
  address: is.text,
  nodeId: is.count,
  action: is.text,
  app: is.text,
  object: is.text,
  summary: is.text,
  recordsMax: is.positive,
  daysMax: is.positive,
  tokenId: is.optional(is.text),
  commit: is.optional(is.text),
})

const tables = `
CREATE TABLE IF NOT EXISTS audit (
  seq INTEGER PRIMARY KEY, at_ms INTEGER NOT NULL, actor TEXT NOT NULL, address TEXT NOT NULL,
  node_id INTEGER NOT NULL, action TEXT NOT NULL, app TEXT NOT NULL, object TEXT NOT NULL,
  summary TEXT NOT NULL
) STRICT;${countsTable}`

/** Carries the record of an action that has no command of its own. */
const rules: Rules<{ readonly type: 'audit.record' }> = {
  'audit.record': { since: auditVersion, shape: {}, apply: () => done() },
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
    const records = found.map(recordFrom)
    const reached = records[limit - 1]?.seq ?? from
    return { records, next: reached > bound('min') ? reached : undefined }
  },
})

export const audit = { tables, rules, queries }

export function addRecord(tx: Tx, record: Audit): void {
  const { atMs, actor, address, nodeId, action, app, object, summary } = record
  const texts = [actor, address, action, app, object, summary].map(one => one.toWellFormed())
  const added = tx.get(
    `INSERT INTO audit (at_ms, node_id, actor, address, action, app, object, summary)
     VALUES (?, ?, ?, ?, ?, ?, ?, ?) RETURNING seq`,
    atMs,
    nodeId,
    ...texts,
  )
  dropOldRecords(tx, { ...record, actor: actor.toWellFormed(), seq: Number(added?.seq) })
}

function recordFrom(row: Row): AuditPage['records'][number] {
  return {
    seq: number(row, 'seq'),
    atMs: number(row, 'at_ms'),
    actor: text(row, 'actor'),
    address: text(row, 'address'),
    nodeId: number(row, 'node_id'),
    action: text(row, 'action'),
    app: text(row, 'app'),
    object: text(row, 'object'),
    summary: text(row, 'summary'),
  }
}
