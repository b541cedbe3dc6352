/** Queued calls as the call records that Fn kept until 2019. */

import { FndError } from '../../base/errors.ts'
import type { ClusterLogs } from '../../logs/cluster/logs.ts'
import type { CallView, QueuedCalls } from '../../queue/calls.ts'
import type { CallRow } from '../../store/queue/rows.ts'
import { parseTime, timeText } from '../objects/json.ts'
import { callPageFrom, cursorOf } from './page.ts'

export interface RecordQuery {
  readonly cursor?: string
  readonly per_page?: string
  readonly from_time?: string
  readonly to_time?: string
}

const statuses = {
  waiting: 'queued',
  delayed: 'delayed',
  running: 'running',
  done: 'success',
  failed: 'error',
  cancelled: 'cancelled',
} as const
const zeroTime = '0001-01-01T00:00:00.000Z'
const timedOut = new FndError('call-timeout').message

export function recordOf({ id, state, row, running }: CallView) {
  const last = row.attempts.at(-1)
  const error = state === 'failed' ? last?.error : undefined
  const startedMs = running?.sinceMs ?? last?.startedMs
  return {
    id,
    status: error === timedOut ? 'timeout' : statuses[state],
    error,
    created_at: timeText(row.keptMs),
    started_at: startedMs === undefined ? zeroTime : timeText(startedMs),
    completed_at: row.endedMs === 0 ? zeroTime : timeText(row.endedMs),
  }
}

export async function listRecords(
  calls: QueuedCalls,
  fnIds: readonly string[],
  query: RecordQuery,
) {
  const { after, limit } = callPageFrom(query)
  const [fromMs, toMs] = [boundFrom(query, 'from_time'), boundFrom(query, 'to_time')]
  const accepts = ({ keptMs }: CallRow) =>
    keptMs > (fromMs ?? 0) && keptMs < (toMs ?? Number.POSITIVE_INFINITY)
  const filter = (fromMs ?? toMs) === undefined ? {} : { accepts }
  const { views, next } = await calls.list({ fnIds, ...filter }, limit, after)
  return { views: views.filter(view => view.url === undefined), cursor: cursorOf(next) }
}

/** Returns the output of a call to one of these functions, whether or not it was queued. */
export async function logOf(
  logs: Pick<ClusterLogs, 'ofCall'>,
  fnIds: readonly string[],
  id: string,
): Promise<string> {
  const { isKnown, lines } = await logs.ofCall(id)
  if (!isKnown || lines.some(({ fnId }) => !fnIds.includes(fnId))) {
    throw new FndError('call-not-found', { message: 'Call log not found' })
  }
  return lines.map(({ text }) => `${text}\n`).join('')
}

export function boundFrom(query: RecordQuery, field: 'from_time' | 'to_time'): number | undefined {
  const text = query[field] ?? ''
  if (text === '') return undefined
  const timeMs = /^-?\d{1,12}$/.test(text) ? Number(text) * 1000 : parseTime(text)
  if (typeof timeMs === 'number') return timeMs
  throw new FndError('invalid-field', { field, message: `${field} is not an epoch time` })
}
