/** A batch of calls as NDJSON. Pure. */

import { FndError } from '../../base/errors.ts'
import { isExactNumber, parseExact, stringifyExact } from '../../base/parse/json-text.ts'
import type { HeaderReader } from '../../http/server/request.ts'
import { linesWithTrace, traceFrom, traceIn } from '../../http/trace-context.ts'
import type { Fn } from '../../model/objects.ts'
import { payloadOf } from '../../queue/envelope.ts'
import type { Submission } from '../../queue/intake.ts'
import { callsMax } from '../../store/queue/entry.ts'
import { IncomingHead, invokeLines } from '../request-headers.ts'
import { invalidField, optionHeaders, readOptions } from './options.ts'

/** A batch is one entry of the log. */
export const batchBytesMax = 4 * 2 ** 20
const headBytesMax = 8192
const fields = ['body', 'body_base64', 'headers', ...Object.keys(optionHeaders)]

export interface BatchContext {
  readonly fn: Fn
  /** The request's headers. Its queue options and trace context are defaults for each call. */
  readonly headers: HeaderReader
  readonly callbackHosts: readonly string[]
  readonly nowMs: number
}

export function parseBatch(text: string, context: BatchContext): Submission[] {
  const submissions: Submission[] = []
  for (const [at, line] of text.split('\n').entries()) {
    if (line.trim() === '') continue
    if (submissions.length === callsMax) {
      const message = `A batch has at most ${callsMax} calls; send the rest in another batch`
      throw new FndError('request-too-large', { message })
    }
    submissions.push(submissionFrom(line, `line ${at + 1}`, context))
  }
  if (submissions.length === 0) throw invalidField('body', 'must have a JSON object on each line')
  return submissions
}

function submissionFrom(line: string, where: string, context: BatchContext): Submission {
  const { fn, headers, callbackHosts, nowMs } = context
  const given = objectFrom(line, where)
  const unknown = Object.keys(given).find(name => !fields.includes(name))
  if (unknown !== undefined) {
    const rule = `is not a known field; use ${fields.join(', ')}`
    throw invalidField(`${where}: ${unknown.slice(0, 64)}`, rule)
  }
  // Half of a surrogate pair has no bytes. Python writes one for input that was not UTF-8.
  const broken = fields.find(name => typeof given[name] === 'string' && !given[name].isWellFormed())
  if (broken !== undefined) {
    const rule = 'has half of a surrogate pair, such as \\udcfc; send bytes as body_base64'
    throw invalidField(`${where}: ${broken}`, rule)
  }
  const { type, body } = bodyFrom(given, line, where)
  const { own, lines } = headFrom(headersOf(given, line), type, `${where}: headers`)
  const options = readOptions(
    {
      value(name) {
        const shared = headers.get(optionHeaders[name])
        const fallback = name === 'idempotency_key' ? shared && `${shared} ${where}` : shared
        return given[name] ?? own?.get(optionHeaders[name]) ?? fallback
      },
      field(name) {
        const header = optionHeaders[name]
        if (name in given) return `${where}: ${name}`
        return own?.has(header) ? `${where}: headers: ${header}` : header
      },
    },
    callbackHosts,
    nowMs,
  )
  const trace = traceFrom(name => headers.get(name))
  const traced = trace && !traceIn(lines) ? linesWithTrace(lines, trace) : lines
  return { fn, lines: traced, body, options }
}

function objectFrom(line: string, where: string): Record<string, unknown> {
  if (!line.trimStart().startsWith('{')) throw invalidField(where, 'must be like {"body": "text"}')
  try {
    return JSON.parse(line)
  } catch (cause) {
    throw new FndError('invalid-json', { field: where, detail: where, cause })
  }
}

function bodyFrom(
  { body, body_base64: encoded }: Record<string, unknown>,
  line: string,
  where: string,
) {
  if (encoded === undefined) {
    if (body === undefined || typeof body === 'string') return payloadOf(body)
    return { type: 'application/json', body: Buffer.from(sourceOf('body', line)) }
  }
  if (body !== undefined || typeof encoded !== 'string' || !isBase64(encoded)) {
    throw invalidField(`${where}: body_base64`, 'must be Base64, and cannot be combined with body')
  }
  return { type: 'application/octet-stream', body: Buffer.from(encoded, 'base64') }
}

/** A last group of one character holds no whole byte, so the text was cut short. */
function isBase64(text: string): boolean {
  const digits = /^([\w+/-]*)={0,2}$/.exec(text)?.[1]
  return digits !== undefined && digits.length % 4 !== 1
}

/** A number that is a header's value keeps its digits. */
function headersOf({ headers }: Record<string, unknown>, line: string): unknown {
  const values = Object.values(Object(headers))
  const isFlat = values.every(value => typeof value !== 'object')
  if (!isFlat || Array.isArray(headers) || !values.some(one => typeof one === 'number')) {
    return headers
  }
  const exact = Object.entries(parseExact(sourceOf('headers', line)) as object)
  return Object.fromEntries(
    exact.map(([name, value]) => [name, isExactNumber(value) ? stringifyExact(value) : value]),
  )
}

/** Extracts the source text of a field. Reserializing would lose digits of long numbers. */
function sourceOf(field: string, line: string): string {
  let source = ''
  for (let at = 0, depth = 0, key = 0, value = 0; at < line.length; at++) {
    const char = line[at]
    if (char === '"') {
      for (at++; line[at] !== '"'; at++) if (line[at] === '\\') at++
    } else if (depth === 1 && char === ':') value = at + 1
    else if (depth === 1 && (char === ',' || char === '}')) {
      if (JSON.parse(line.slice(key, value - 1)) === field) source = line.slice(value, at)
      key = at + 1
    } else if (char === '{' || char === '[') {
      if (depth++ === 0) key = at + 1
    } else if (char === '}' || char === ']') depth--
  }
  return source.trim()
}

function headFrom(given: unknown, type: string, field: string): { own?: Headers; lines: string } {
  if (given === undefined) return { lines: `content-type: ${type}\r\n` }
  try {
    if (Object.values(Object(given)).some(value => typeof value === 'object')) throw new TypeError()
    const headers = new Headers(given as Record<string, string>)
    if (!headers.has('content-type')) headers.set('content-type', type)
    const head = new IncomingHead(headers)
    head.dropClaimedUrl()
    const lines = invokeLines(head)
    if (lines.length <= headBytesMax && !/[^\t\r\n -~\x80-\xff]/.test(lines))
      return { own: headers, lines }
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
  }
  throw invalidField(
    field,
    `must be names and values of HTTP headers, ${headBytesMax} bytes at most`,
  )
}
