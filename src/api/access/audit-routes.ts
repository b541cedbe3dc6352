/** Lists the audit log. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import type { AuditPage } from '../../store/state/kinds/audit.ts'
import { dayMs } from '../../store/state/kinds/audit-retention.ts'
import type { AdminDeps } from '../admin.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { pageFrom } from '../objects/page.ts'
import { pageQuery } from '../objects/schemas.ts'
import { json, responses } from '../openapi-parts.ts'
import { optional } from '../queue/filter.ts'
import { cursorOf } from '../queue/page.ts'
import { timeForms, timeRangeFrom } from '../time-range.ts'
import { accessTable } from './table.ts'

export const auditSchema = t.Object(
  {
    id: t.Number({ description: 'Counts the records, without gaps.' }),
    time: t.String({ description: 'RFC 3339, UTC.' }),
    actor: t.String({ description: "A token's name, `fnd:admin`, `fnd:jwt` or `fnd:local`." }),
    address: t.String({ description: "The client's IP address." }),
    node: t.Number({ description: 'The id of the node that received the request.' }),
    action: t.String(),
    app: t.Nullable(t.String()),
    object: t.Nullable(t.String()),
    summary: t.String({ description: 'Readable text, without config or secret values.' }),
  },
  { description: 'A record of the audit log.' },
)

export type WireAuditRecord = typeof auditSchema.static

const route = {
  query: t.Object(
    {
      ...pageQuery,
      actor: optional('Only records of this actor.'),
      app: optional('Only records of the app with this name.'),
      object: optional('Only records of the function or other object with this name.'),
      action: optional('An action such as `fn.delete`, or a group such as `fn`.'),
      since: optional(`From ${timeForms}.`),
      until: optional('Before this time, given like `since`.'),
    },
    { additionalProperties: true },
  ),
  detail: {
    tags: ['Access'],
    summary: 'List the audit log, newest first',
    description: 'A filtered page may be short or empty, and still have a `next_cursor`.',
    responses: responses({ 200: json('AuditRecordList', 'A page of records') }, 400, 503),
  },
}

export function auditApi({ state, clock, config }: AdminDeps) {
  return new Elysia().get(
    '/fnd/v1/audit',
    ({ query }) => {
      const { actor = '', app = '', object = '', action = '' } = query
      checkAction(action)
      const { after, limit } = pageFrom(query)
      if (!/^\d{0,15}$/.test(after)) throw new FndError('invalid-cursor', { field: 'cursor' })
      const nowMs = clock.nowMs()
      // Expired records are deleted only by later changes.
      const keptMs = nowMs - config.audit.daysMax * dayMs
      const range = timeRangeFrom(query, nowMs)
      const sinceMs = Math.max(keptMs, range.sinceMs ?? 0)
      const untilMs = range.untilMs ?? Number.MAX_SAFE_INTEGER
      const before = after === '' ? Number.MAX_SAFE_INTEGER : Number(after)
      const page = state.auditPage({ actor, app, object, action, sinceMs, untilMs }, before, limit)
      const items = page.records.map(recordToWire)
      return jsonResponse({ next_cursor: cursorOf(page.next?.toString()), items })
    },
    route,
  )
}

/** A misspelt action would look as if nothing had happened. */
function checkAction(given: string): void {
  const actions = new Set(Object.values(accessTable).flatMap(({ action }) => action ?? []))
  const known = [...actions, 'refused'].sort()
  if (given === '' || known.some(one => one === given || one.startsWith(`${given}.`))) return
  const similar = known.filter(one => one.includes(given))
  const listed = (similar.length > 0 ? similar : known).join(', ')
  throw invalidField('action', `must be an action, or its part before the dot, such as: ${listed}`)
}

function recordToWire(record: AuditPage['records'][number]): WireAuditRecord {
  const { seq, atMs, actor, address, nodeId, action, app, object, summary } = record
  return {
    id: seq,
    time: timeText(atMs),
    actor,
    address,
    node: nodeId,
    action,
    app: app || null,
    object: object || null,
    summary,
  }
}
