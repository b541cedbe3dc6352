/** Builds the queued call of a schedule, and recognises it in the queue. Pure. */
import { type Origin, visitorHeadersOf } from '../../exec/specs/visitor.ts'
import { contractLines } from '../../http/trigger-request.ts'
import type { Fn } from '../../model/objects.ts'
import { nextStart } from '../../model/schedules/cron.ts'
import { isHttpSchedule, type Schedule } from '../../model/schedules/schedule.ts'
import { type Envelope, headerPairs, payloadOf } from '../envelope.ts'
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

/**
 * Submitting the clock's start of one time again enqueues nothing. `origin` is where the visitors
 * of a web service reach it.
 */
export function scheduledCall(
  fn: Fn,
  schedule: Schedule,
  { atMs, isManual }: Start,
  origin?: Origin,
): Submission {
  const { name, cron, overlap = 'allow', platform, command, enter } = schedule
  const time = new Date(atMs).toISOString()
  const { type, body } = payloadOf(bodyOf(schedule, atMs))
  const isHttp = isHttpSchedule(schedule)
  const given = Object.entries(schedule.headers ?? {}).map(
    ([header, value]) => [header.toLowerCase(), value.trim()] as const,
  )
  const host = new Map(given).get('host') ?? origin?.host ?? 'localhost'
  const headers = new Map([
    ...(isHttp ? [['host', host] as const] : []),
    ...(origin && command === undefined ? visitorHeadersOf({ ...origin, host }) : []),
    ...(isHttp && body.length === 0 ? [] : [['content-type', type] as const]),
    ...given,
    ['fnd-schedule', name],
    ['fnd-scheduled-at', time],
    // Any white space separates fields, even a line feed.
    ['fnd-schedule-cron', cron.replace(/[^ -~]/g, ' ').trim()],
  ])
  const sendsSecret = platform === 'vercel' && !headers.has('authorization')
  return {
    fn,
    lines: isHttp || headers.has('host') ? requestLines(schedule, headers) : eventLines(headers),
    body,
    instructions: { isManual, command, enter, bearer: sendsSecret ? 'CRON_SECRET' : undefined },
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
function requestLines(schedule: Schedule, headers: ReadonlyMap<string, string>): string {
  const { method = 'POST', path = '/' } = schedule
  const url = `http://${headers.get('host')}${path}`
  const mark = isHttpSchedule(schedule) ? ['fnd-schedule-http', '1'] : []
  const fields = [...[...headers].flat(), ...mark]
  return contractLines({ method, url, prefix: '', parameters: '', fields })
}

export function scheduleNameIn({ lines }: Envelope): string | undefined {
  return /^(?:fn-http-h-)?fnd-schedule: (.*)\r$/m.exec(lines)?.[1]
}

/** Whether the clock started this call, for the schedule `name`. */
export function isStartOf(name: string, envelope: Envelope): boolean {
  return !envelope.isManual && scheduleNameIn(envelope) === name
}

/** The variables that tell a command what the headers tell a request. */
export function commandEnvOf({ lines }: Envelope): Record<string, string> {
  const header = (name: string) => new RegExp(`^${name}: (.*)\\r$`, 'm').exec(lines)?.[1] ?? ''
  return { FND_SCHEDULE: header('fnd-schedule'), FND_SCHEDULED_AT: header('fnd-scheduled-at') }
}

const redirects = [301, 302, 303, 307, 308]

/** Nobody follows the redirect of a schedule's request, so its task has most likely not run. */
export function redirectErrorOf(envelope: Envelope, status: number, head: Uint8Array) {
  if (!redirects.includes(status) || scheduleNameIn(envelope) === undefined) return undefined
  const [, location = ''] = headerPairs(head).find(([name]) => name === 'location') ?? []
  // The query of the location may hold a credential, so it is left out.
  const target = location === '' ? '' : ` to ${location.replace(/\?.*/, '').slice(0, 200)}`
  const isPlain = !/^(?:fn-http-h-)?x-forwarded-proto: https\r$/m.test(envelope.lines)
  const remedy =
    isPlain && location.startsWith('https:')
      ? 'If the app insists on HTTPS, give the schedule the header "X-Forwarded-Proto: https"'
      : 'Give the schedule the path, or the Host header, that the app expects'
  return `The function redirected the schedule with status ${status}${target}. ${remedy}`
}

/** What to add to the error of a call whose method the function refuses. */
export function methodHintOf(envelope: Envelope): string {
  const name = scheduleNameIn(envelope)
  if (name === undefined) return ''
  return `. Give the schedule another method, as with: fnd schedules add -X GET --name ${name}`
}
