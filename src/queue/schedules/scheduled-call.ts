/** Builds the queued call of a schedule, and recognises it in the queue. Pure. */
import { contractLines } from '../../http/trigger-request.ts'
import type { Fn } from '../../model/objects.ts'
import { nextStart } from '../../model/schedules/cron.ts'
import { isHttpSchedule, type Schedule } from '../../model/schedules/schedule.ts'
import { type Envelope, payloadOf } from '../envelope.ts'
import type { Submission } from '../intake.ts'

export interface Start {
  readonly atMs: number
  /** Requested by a user, and not by the clock. */
  readonly isManual?: true
}

/** No caller's key has a line feed in it. */
export function orderKeyOf(name: string): string {
  return `schedule\n${name}`
}

/** Submitting the clock's start of one time again enqueues nothing. */
export function scheduledCall(fn: Fn, schedule: Schedule, { atMs, isManual }: Start): Submission {
  const { name, cron, overlap = 'allow', platform } = schedule
  const time = new Date(atMs).toISOString()
  const { type, body } = payloadOf(bodyOf(schedule, atMs))
  const isHttp = isHttpSchedule(schedule)
  const headers = new Map([
    ...(isHttp ? [['host', 'localhost'] as const] : []),
    ...(isHttp && body.length === 0 ? [] : [['content-type', type] as const]),
    ...Object.entries(schedule.headers ?? {}).map(
      ([header, value]) => [header.toLowerCase(), value.trim()] as const,
    ),
    ['fnd-schedule', name],
    ['fnd-scheduled-at', time],
    // Any white space separates fields, even a line feed.
    ['fnd-schedule-cron', cron.replace(/[^ -~]/g, ' ').trim()],
  ])
  const sendsSecret = platform === 'vercel' && !headers.has('authorization')
  return {
    fn,
    lines: isHttp ? requestLines(schedule, headers) : eventLines(headers),
    body,
    instructions: { isManual, bearer: sendsSecret ? 'CRON_SECRET' : undefined },
    options: {
      idempotencyKey: isManual ? undefined : `${name}\n${time}`,
      orderKey: overlap === 'allow' ? undefined : orderKeyOf(name),
    },
  }
}

/** Netlify tells a function when it runs next. */
function bodyOf(schedule: Schedule, atMs: number): unknown {
  if (schedule.platform !== 'netlify' || schedule.body !== undefined) return schedule.body
  return { next_run: new Date(nextStart(schedule, atMs)) }
}

function eventLines(headers: ReadonlyMap<string, string>): string {
  return Array.from(headers, ([name, value]) => `${name}: ${value}\r\n`).join('')
}

/** The function is mounted at the root, so that it sees the path as the schedule has it. */
function requestLines(
  { method = 'POST', path = '/' }: Schedule,
  headers: ReadonlyMap<string, string>,
): string {
  const url = `http://${headers.get('host')}${path}`
  const fields = [...[...headers].flat(), 'fnd-schedule-http', '1']
  return contractLines({ method, url, prefix: '', parameters: '', fields })
}

export function scheduleNameIn({ lines }: Envelope): string | undefined {
  return /^(?:fn-http-h-)?fnd-schedule: (.*)\r$/m.exec(lines)?.[1]
}

/** Whether the clock started this call, for the schedule `name`. */
export function isStartOf(name: string, envelope: Envelope): boolean {
  return !envelope.isManual && scheduleNameIn(envelope) === name
}

/** What to add to the error of a call whose method the function refuses. */
export function methodHintOf(envelope: Envelope): string {
  const name = scheduleNameIn(envelope)
  if (name === undefined) return ''
  return `. Give the schedule another method, as with: fnd schedules add -X GET --name ${name}`
}
