/** Reads and validates a function's `fnd.io/schedule.<name>` annotations. */
import { parseExact, stringifyExact } from '../../base/parse/json-text.ts'
import type { Annotations } from '../objects.ts'
import { timesError } from './cron.ts'

export const schedulePrefix = 'fnd.io/schedule.'

export const overlapPolicies = ['allow', 'skip', 'queue'] as const
export const schedulePlatforms = ['cloudflare', 'dokku', 'netlify', 'vercel'] as const

/** The value of the annotation. */
export interface ScheduleFields {
  readonly cron: string
  readonly zone?: string | undefined
  /** A command line for a shell, which runs instead of a request. */
  readonly command?: string | undefined
  /** The command runs in the container that serves, as with `fnd enter`. */
  readonly enter?: boolean | undefined
  readonly body?: unknown
  readonly method?: string | undefined
  readonly path?: string | undefined
  readonly headers?: Readonly<Record<string, string>> | undefined
  readonly overlap?: (typeof overlapPolicies)[number] | undefined
  /**
   * Set if a deploy adopted the schedule from this platform's files. The schedule then follows that
   * platform's rules.
   */
  readonly platform?: (typeof schedulePlatforms)[number] | undefined
  readonly paused?: boolean | undefined
}

export interface Schedule extends ScheduleFields {
  readonly name: string
  readonly zone: string
}

/** Schedules are limited in size, because every node holds all of them in memory. */
const scheduleBytesMax = 64 * 1024
const headBytesMax = 8192

export function isScheduleKey(key: string): boolean {
  return key.startsWith(schedulePrefix)
}

export function scheduleFrom(key: string, fields: ScheduleFields): Schedule {
  return { ...fields, zone: fields.zone ?? 'UTC', name: key.slice(schedulePrefix.length) }
}

export function schedulesOf(annotations: Annotations): Schedule[] {
  return Object.entries(annotations)
    .filter(([key]) => isScheduleKey(key))
    .map(([key, text]) => scheduleFrom(key, parseExact(text) as ScheduleFields))
}

/** Whether the call is an ordinary HTTP request, and not the event of a handler's platform. */
export function isHttpSchedule({ method, path }: ScheduleFields): boolean {
  return method !== undefined || path !== undefined
}

/** Returns the annotation with the pause set or lifted. */
export function withPause(text: string, isPaused: boolean): string {
  const { paused: _, ...fields } = parseExact(text) as ScheduleFields
  return stringifyExact(isPaused ? { ...fields, paused: true } : fields)
}

/** The annotation to store. A pause outlasts writes that do not mention it, such as a deploy's. */
export function replacingSchedule(text: string, oldText = '{}'): string {
  if (!text.startsWith('{')) return text
  const { paused = JSON.parse(oldText).paused === true } = JSON.parse(text)
  return typeof paused === 'boolean' ? withPause(text, paused) : text
}

type FieldCheck = (value: unknown) => string | undefined

const mustBe =
  (rule: string, isValid: (value: unknown) => boolean): FieldCheck =>
  value =>
    isValid(value) ? undefined : `must be ${rule}`

const textLike = (rule: string, pattern: RegExp) =>
  mustBe(rule, value => typeof value === 'string' && pattern.test(value))

const oneOf = (choices: readonly unknown[]) =>
  mustBe(`one of ${choices.join(', ')}`, value => choices.includes(value))

/** The headers that fnd sets, or that belong to a connection. CGI-style servers read `_` as `-`. */
const reservedHeader = new RegExp(
  `^(?:${[
    'fnd?-.*|x-forwarded-prefix|content-length|expect',
    'connection|keep-alive|proxy-.*|te|trailer|transfer-encoding|upgrade',
  ].join('|')})$`,
)

const headersError: FieldCheck = headers => {
  if (typeof headers !== 'object' || headers === null || Array.isArray(headers)) {
    return 'must be like {"X-Job": "nightly"}'
  }
  for (const [name, value] of Object.entries(headers)) {
    const lower = name.toLowerCase()
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) return `cannot have the name ${JSON.stringify(name)}`
    if (reservedHeader.test(lower.replaceAll('_', '-'))) return `cannot set ${name}: fnd does`
    if (typeof value !== 'string' || !/^[\t -~]*$/.test(value)) {
      return `must give ${name} one line of ASCII text`
    }
    if (lower === 'host' && !(/^[\w.:[\]-]+$/.test(value) && URL.canParse(`http://${value}`))) {
      return `must give ${name} a host name, such as shop.example`
    }
  }
  const isLong = JSON.stringify(headers).length > headBytesMax
  return isLong ? `must have at most ${headBytesMax} bytes` : undefined
}

const fieldChecks: Readonly<Record<keyof ScheduleFields, FieldCheck>> = {
  cron: textLike('an expression of at most 500 characters, such as "0 7 * * 1-5"', /^.{0,500}$/s),
  zone: textLike('a time zone, such as Europe/Berlin', /^/),
  command: textLike(
    'a command line of at most 4096 characters, such as node digest.js',
    /^(?=.*\S)[^\0]{1,4096}$/s,
  ),
  enter: oneOf([true, false]),
  body: () => undefined,
  method: textLike(
    'GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS',
    /^(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)$/,
  ),
  path: textLike(
    'like /jobs/clean?days=7, percent-encoded, and of at most 2048 characters',
    /^\/[!"$-~]{0,2047}$/,
  ),
  headers: headersError,
  overlap: oneOf(overlapPolicies),
  platform: oneOf(schedulePlatforms),
  paused: oneOf([true, false]),
}

/** Returns why a schedule annotation is invalid, or undefined. */
export function scheduleError(key: string, value: unknown): string | undefined {
  if (!/^[\w-]{1,64}$/.test(key.slice(schedulePrefix.length))) {
    return 'has an invalid name: use up to 64 letters, digits, - and _'
  }
  if (Object(value).cron === undefined) {
    return 'must be like {"cron": "0 7 * * 1-5", "zone": "Europe/Berlin", "body": "text"}'
  }
  const bytes = Buffer.byteLength(JSON.stringify(value))
  if (bytes > scheduleBytesMax) {
    return `has ${bytes} bytes with its body, and the limit is ${scheduleBytesMax}; let the function load the data`
  }
  for (const [field, given] of Object.entries(value as object)) {
    if (!Object.hasOwn(fieldChecks, field)) {
      return `has the unknown field "${field}"; use ${Object.keys(fieldChecks).join(', ')}`
    }
    const error = fieldChecks[field as keyof ScheduleFields](given)
    if (error !== undefined) return `is invalid: ${field} ${error}`
  }
  const schedule = scheduleFrom(key, value as ScheduleFields)
  return requestError(schedule) ?? timesError(schedule)
}

const requestFields = ['path', 'method', 'headers', 'body'] as const

function requestError(schedule: Schedule): string | undefined {
  const { command, method, body, headers = {} } = schedule
  const ofRequest = requestFields.find(field => schedule[field] !== undefined)
  if (command !== undefined && ofRequest !== undefined) {
    return `has a command, so it sends no request; remove its ${ofRequest}, or its command`
  }
  if (schedule.enter && command === undefined) {
    return 'has enter, which says where a command runs; give it a command, or remove enter'
  }
  if ((method === 'GET' || method === 'HEAD') && body !== undefined) {
    return `has a body, which ${method} cannot send; use POST, or put the data into the path`
  }
  const hasHost = Object.keys(headers).some(name => name.toLowerCase() === 'host')
  return hasHost && !isHttpSchedule(schedule)
    ? 'sets Host, so it needs a path, such as /'
    : undefined
}
