/**
 * Joins the audit records of one deploy into one row. A deploy is several requests that share no
 * id, so they are matched by their caller, target, order and time. Pure.
 */
import type { WireAuditRecord } from '../../wire/operations/access.ts'

export interface AuditRow {
  /** The newest record, which describes the row. */
  readonly main: WireAuditRecord
  /** All of them, newest first. */
  readonly records: WireAuditRecord[]
}

const [upload, check, commit] = [1, 2, 3]
/** The order of a deploy's requests. */
const stages: Readonly<Record<string, number>> = {
  'bundle.upload': upload,
  'image.pull': upload,
  'fn.trial': check,
  'fn.release': check,
  'app.release': check,
  'fn.deploy': commit,
  'app.deploy': commit,
}
const gapMsMax = 15 * 60_000

function stageOf({ action, object, summary }: WireAuditRecord): number | undefined {
  // A project with Redis gets it, and its app, before the trial starts.
  const isEarly = action === 'app.deploy' && !object && /^(created|redis enable)/.test(summary)
  return isEarly ? check : stages[action]
}

/** The server adds such a record for each function that a change of an app affects. */
function isDerived({ action, summary }: WireAuditRecord): boolean {
  return action.startsWith('fn.') && /^(v\d+ deployed|changed|deleted) by [\w.]+$/.test(summary)
}

/** Whether the record says that its action did not take effect. */
export function hasFailed({ action, summary }: WireAuditRecord): boolean {
  return action === 'refused' || /^failed(?:$| \()/.test(summary)
}

function prepares(record: WireAuditRecord, { main, records }: AuditRow): boolean {
  const next = records.findLast(one => !isDerived(one)) ?? main
  const stage = stageOf(record)
  if (stage === undefined || stage === commit || hasFailed(record)) return false
  // A trial before an upload belongs to an earlier attempt.
  if (stage > (stageOf(next) ?? 0)) return false
  return Date.parse(next.time) - Date.parse(record.time) <= gapMsMax
}

/** An upload may name no app, and then matches whatever its caller did next. */
function hasSameTarget(record: WireAuditRecord, { main }: AuditRow): boolean {
  if (record.app === null) return true
  if (record.app !== main.app || stageOf(main) === undefined) return false
  const namesFn = record.action.startsWith('fn.') && main.action.startsWith('fn.')
  return !namesFn || record.object === main.object
}

function rowFor(record: WireAuditRecord, rows: readonly AuditRow[]): AuditRow | undefined {
  const { actor, address, time, app } = record
  const own = rows.filter(({ main }) => main.actor === actor && main.address === address)
  if (isDerived(record)) return own.findLast(({ main }) => main.time === time && main.app === app)
  const nearest = own.findLast(row => hasSameTarget(record, row))
  return nearest && prepares(record, nearest) ? nearest : undefined
}

/** Both the records and the rows are newest first. Every record is in exactly one row. */
export function auditRowsOf(records: readonly WireAuditRecord[]): AuditRow[] {
  const rows: AuditRow[] = []
  for (const record of records) {
    const row = rowFor(record, rows)
    if (row) row.records.push(record)
    else rows.push({ main: record, records: [record] })
  }
  return rows
}

/** Ends a page between two rows. `next` is the server's cursor after `records`. */
export function auditPageOf(
  records: readonly WireAuditRecord[],
  next: string | undefined,
  size: number,
): { rows: AuditRow[]; next: string | undefined } {
  const rows = auditRowsOf(records)
  // The last row may have more records on the server's next page.
  const count = next === undefined ? size : Math.max(1, Math.min(size, rows.length - 1))
  const following = rows[count]?.records[0]
  if (following === undefined) return { rows, next }
  // A cursor is the id that the page's records are below, as unpadded base64.
  return { rows: rows.slice(0, count), next: btoa(String(following.id + 1)).replaceAll('=', '') }
}
