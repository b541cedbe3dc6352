/** Parses the query parameters of the log routes. Pure. */
import { invalidParameter } from '../../base/errors.ts'
import type { Cursor } from '../../logs/cluster/merge.ts'
import type { LogQuery } from '../../logs/cluster/nodes.ts'
import type { Stream } from '../../logs/local/log-line.ts'
import { grepLengthMax, type LogParameters, linesDefault, linesMax } from '../../wire/logs.ts'
import { timeRangeFrom } from '../time-range.ts'

export interface LogRequest extends LogQuery {
  readonly isFollowed: boolean
}

/** Throws `FndError`. */
export function logRequestFrom(given: LogParameters, nowMs: number): LogRequest {
  const appId = parseId(given, 'app_id')
  const filter = {
    appIds: appId === undefined ? undefined : [appId],
    fnId: parseId(given, 'fn_id'),
    callId: parseId(given, 'call_id'),
    ...timeRangeFrom(given, nowMs),
    stream: parseStream(given.stream),
    grep: given.grep || undefined,
    ignoresCase: parseSwitch(given, 'ignore_case'),
    process: given.process || undefined,
    version: parseVersion(given.version),
  }
  if ((filter.grep?.length ?? 0) > grepLengthMax) {
    throw invalidParameter('grep', `must have at most ${grepLengthMax} characters`)
  }
  const [after, before] = [parseCursor(given, 'after'), parseCursor(given, 'before')]
  const isFollowed = parseSwitch(given, 'follow')
  if (isFollowed && (filter.untilMs ?? before) !== undefined) {
    throw invalidParameter('follow', 'cannot be combined with until or before')
  }
  const isBounded = (filter.callId ?? filter.sinceMs) !== undefined
  const lines = parseLines(given.lines, isBounded ? Infinity : linesDefault)
  const hasUnfinished = lines === Infinity && !isFollowed && before === undefined
  return { filter, after, before, lines, isFollowed, hasUnfinished }
}

export function cursorText({ number, node }: Cursor): string {
  return `${number}-${node}`
}

function parseId(given: LogParameters, field: 'app_id' | 'fn_id' | 'call_id'): string | undefined {
  const text = given[field]
  if (text === undefined || /^\w{26}$/.test(text)) return text
  throw invalidParameter(field, 'must be an id of 26 characters')
}

function parseStream(text: string | undefined): Stream | undefined {
  if (!text || text === 'stdout' || text === 'stderr')
    return (text || undefined) as Stream | undefined
  throw invalidParameter('stream', 'must be stdout or stderr')
}

function parseVersion(text: string | undefined): number | undefined {
  if (!text) return undefined
  if (/^v?[1-9]\d{0,8}$/.test(text)) return Number(text.replace('v', ''))
  throw invalidParameter('version', 'must be the number of a version, such as 3')
}

function parseCursor(given: LogParameters, field: 'after' | 'before'): Cursor | undefined {
  const text = given[field]
  if (!text) return undefined
  const [, number, node] = (/^(\d+)-(\d+)$/.exec(text) ?? []).map(Number)
  if (number !== undefined && node !== undefined && Number.isSafeInteger(number + 1)) {
    return { number, node }
  }
  throw invalidParameter(field, 'must be the cursor of a line')
}

function parseLines(text: string | undefined, fallback: number): number {
  if (!text) return fallback
  if (text === 'all') return Infinity
  if (/^\d+$/.test(text) && Number(text) <= linesMax) return Number(text)
  throw invalidParameter('lines', `must be a whole number from 0 to ${linesMax}, or all`)
}

function parseSwitch(given: LogParameters, field: 'follow' | 'ignore_case'): boolean {
  const text = given[field]
  if (text === undefined || text === '0' || text === 'false') return false
  if (text === '' || text === '1' || text === 'true') return true
  throw invalidParameter(field, 'must be 1 or 0')
}
