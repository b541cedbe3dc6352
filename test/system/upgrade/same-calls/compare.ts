/** Removes from an outcome what must differ between two servers, and checks it by itself. */
import { createHash } from 'node:crypto'
import type { Call } from './calls.ts'
import { fieldOf, type Received } from './exchange.ts'
import { type Outcome, type Seen, timeoutS } from './side.ts'

type Variables = readonly (readonly [text: string, name: string])[]

const isRecent = (ms: number) => Math.abs(ms - Date.now()) < 600_000

/** Times that a request or a handler names are years away, and stay as they are. */
function withoutTimes(text: string): string {
  const recent = (name: string) => (time: string) => (isRecent(Date.parse(time)) ? name : time)
  return text
    .replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z/g, recent('<ISO time with ms>'))
    .replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, recent('<ISO time>'))
    .replace(/\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT/g, recent('<HTTP date>'))
    .replace(/\d\d\/\w{3}\/\d{4}:\d\d:\d\d:\d\d \+0000/g, '<log time>')
    .replace(/\b\d{13}\b/g, ms => (isRecent(Number(ms)) ? '<epoch ms>' : ms))
    .replace(/\b(queue|start|run|way);dur=[\d.]+/g, '$1;dur=<ms>')
}

function normalise(text: string, variables: Variables): string {
  const named = variables.reduce((all, [value, name]) => all.replaceAll(value, name), text)
  return withoutTimes(named)
    .replace(/(calls\/<call id>)\.[\w-]+/g, '$1.<signature>')
    .replace(/(Fnd-(?:Cluster-Version|Applied-Index): )\d+/i, '$1<number>')
    .replace(/(fdk-(?:version|runtime): (?:fnd|bun|node)\/)[^\s",]+/gi, '$1<version>')
}

/** Sorts by name, and keeps the order of the lines of one name. */
function sorted(lines: readonly string[]): string[] {
  const nameOf = (line: string) => line.slice(0, line.indexOf(':')).toLowerCase()
  return lines.toSorted((a, b) => nameOf(a).localeCompare(nameOf(b)))
}

function shorten(body: string): string {
  if (body.length <= 1000) return body
  return `${body.length} bytes, SHA-1 ${createHash('sha1').update(body).digest('hex')}`
}

function responseOf(response: Received) {
  return { ...response, lines: sorted(response.lines), body: shorten(response.body) }
}

/** The receipt of a queued call has its index in the log, and the nodes that stored it first. */
function receiptOf(response: Received) {
  const lines = response.lines.filter(line => !/^content-length:/i.test(line))
  return responseOf({ ...response, lines, body: response.body.replace(/"index":.*\]/, '…') })
}

/** These bodies get a length, and a guessed type, only if they are complete in time. */
function hasVaryingFraming({ order }: Call, [first]: readonly Seen[]): boolean {
  if (order.result === 'fetched' || (first?.streams && order.body === 'long')) return true
  return first?.runtime === 'node' && /blob|file/.test(order.body)
}

function unframed(response: Received) {
  const isFraming = (line: string) => /^(?:content-length|transfer-encoding):/i.test(line)
  const isGuess = (line: string) =>
    /^content-type: (?:text\/plain; charset=utf-8|application\/octet-stream)$/.test(line)
  const lines = response.lines.filter(line => !isFraming(line) && !isGuess(line))
  const isChunked = fieldOf(response.lines, 'transfer-encoding') !== undefined
  const endsAtClose = !isChunked && fieldOf(response.lines, 'content-length') === undefined
  return responseOf({ ...response, lines, end: endsAtClose ? 'complete' : response.end })
}

/** One line for each fact, such as `response.lines: "X-Own: one"`. */
function linesOf(value: unknown, path: string): string[] {
  if (typeof value !== 'object' || value === null || Object.keys(value).length === 0)
    return [`${path}: ${JSON.stringify(value)}`]
  const isList = Array.isArray(value) && value.every(item => typeof item === 'string')
  return Object.entries(value).flatMap(([key, item]) =>
    linesOf(item, isList ? path : `${path}.${key}`),
  )
}

export function factsOf(call: Call, outcome: Outcome, own: Variables): string[] {
  const { callId, seen, stored } = outcome
  // If no handler reads the body, the response may overtake 100 Continue.
  const isBodyRead = seen.length > 0 && !call.isImmediate
  const response = outcome.response && { ...outcome.response, ...(!isBodyRead && { interim: [] }) }
  const read = stored ? receiptOf : hasVaryingFraming(call, seen) ? unframed : responseOf
  const variables: Variables = callId === undefined ? own : [[callId, '<call id>'], ...own]
  return [
    ...linesOf(seen, 'seen'),
    ...linesOf(response && read(response), 'response'),
    ...linesOf(stored && { ...stored, response: responseOf(stored.response) }, 'stored'),
  ].map(line => normalise(line, variables))
}

/** The facts that only the reference (`-`) or only the current build (`+`) has. */
export function differencesOf(reference: readonly string[], current: readonly string[]): string[] {
  const without = (these: readonly string[], those: readonly string[]) => {
    const rest = [...these]
    for (const line of those) if (rest.includes(line)) rest.splice(rest.indexOf(line), 1)
    return rest
  }
  const lines = [
    ...without(reference, current).map(line => `- ${line}`),
    ...without(current, reference).map(line => `+ ${line}`),
  ]
  const moved = reference.findIndex((line, at) => line !== current[at])
  if (lines.length > 0 || moved < 0) return lines
  return ['the order differs:', `- ${reference[moved]}`, `+ ${current[moved]}`]
}

function violationsOfSeen(call: Call, seen: Seen, callId: string | undefined, sentMs: number) {
  const found = linesOf(seen, 'seen')
    .filter(line => line.includes('forged'))
    .map(line => `a forged value arrived: ${line}`)
  if (seen.kind !== 'scheduled' && seen.callId !== callId)
    found.push(`the call id is ${seen.callId}, and the caller got ${callId}`)
  if (seen.kind !== 'scheduled' && seen.kind !== 'queue') {
    const startMs = Date.parse(seen.deadline ?? '') - timeoutS * 1000
    if (!(startMs > sentMs - 1500 && startMs < Date.now() + 1500))
      found.push(`the deadline ${seen.deadline} is not ${timeoutS} s after the call`)
  }
  const isTrigger = call.way !== 'schedule' && !call.way.startsWith('invoke')
  if (isTrigger && seen.method !== undefined && seen.method !== call.method)
    found.push(`the method is ${seen.method}`)
  if (isTrigger && seen.url?.includes('claimed')) found.push(`the URL is ${seen.url}`)
  return found
}

/** What is wrong with an outcome, whatever the other side did. */
export function violationsOf(call: Call, outcome: Outcome, sentMs: number): string[] {
  const { callId, seen, response } = outcome
  const found = seen.flatMap(one => violationsOfSeen(call, one, callId, sentMs))
  if (response?.end === 'timed out') found.push('the response stalled')
  const timing = fieldOf(response?.lines ?? [], 'server-timing')
  // fnd's own errors do not say where the call ran.
  const isError = response?.statusLine.includes(' 502 ')
  if (call.mode === 'sync' && seen.length > 0 && timing !== undefined && !isError) {
    const isForwarded = timing.includes('way;')
    if (isForwarded !== (call.via === 'peer')) found.push(`forwarded: ${isForwarded}`)
  }
  return found
}
