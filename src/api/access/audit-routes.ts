/** Lists the audit log. */
import { FndError } from '../../base/errors.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import type { AuditPage } from '../../store/state/kinds/access/audit.ts'
import { dayMs } from '../../store/state/kinds/access/audit-retention.ts'
import type { WireAuditRecord } from '../../wire/operations/access.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { pageFrom } from '../objects/page.ts'
import { cursorOf } from '../queue/page.ts'
import { timeRangeFrom } from '../time-range.ts'
import { accessTable } from './table.ts'

const actionsWithoutRoute = ['refused', 'fn.rollout-failed', 'volume.failover']

export function auditApi({ state, clock, config }: AdminDeps): RouteHandlers {
  return {
    'GET /fnd/v1/audit': ({ query }) => {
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
  }
}

/** A misspelt action would look as if nothing had happened. */
function checkAction(given: string): void {
  const actions = new Set(Object.values(accessTable).flatMap(({ action }) => action ?? []))
  const known = [...actions, ...actionsWithoutRoute].sort()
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
