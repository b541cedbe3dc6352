/**
 * The `head` of stored requests and responses: a line of JSON with instructions for the queue,
 * mostly empty, and then header lines that end in `\r\n`. All of it is Latin-1, as in HTTP.
 */
import { strictTextOf } from '../base/text.ts'
import { isHopByHop, untypedHeader } from '../http/headers.ts'

export interface Instructions {
  /** The caller's URL for the result. */
  readonly callback?: string | undefined
  /** The call's order key, for display. Its row has only the digest. */
  readonly key?: string | undefined
  /** Set in a delivery, which is posted there and runs no function. */
  readonly url?: string
  /** How many follow-ups led to this call. */
  readonly hops?: number
  /** Set for a call to a version's own address. */
  readonly routeId?: string | undefined
  /** Set for a schedule's call that a user requested. */
  readonly isManual?: true | undefined
  /** The function's variable that each attempt sends as a bearer token. Its value is not stored. */
  readonly bearer?: string | undefined
  /** Set for a schedule's call that runs this command line, and sends no request. */
  readonly command?: string | undefined
  /** The command runs in the container that serves. */
  readonly enter?: boolean | undefined
}

export interface Envelope extends Instructions {
  readonly lines: string
}

const beyondLatin1 = /[\u0100-\uffff]/g

function escapeInJson(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
}

export function encodeHead(lines: string, instructions: Instructions = {}): Uint8Array {
  const json = JSON.stringify(instructions).replace(beyondLatin1, escapeInJson)
  return Buffer.from(`${json === '{}' ? '' : json}\n${lines}`, 'latin1')
}

export function decodeHead(head: Uint8Array): Envelope {
  const text = Buffer.from(head.buffer, head.byteOffset, head.length).toString('latin1')
  const end = text.indexOf('\n')
  const lines = text.slice(end + 1)
  return end <= 0 ? { lines } : { ...JSON.parse(text.slice(0, end)), lines }
}

/** A key from a header is UTF-8 that was read as Latin-1. One from a batch is text already. */
export function shownKeyOf({ key }: Envelope): string | undefined {
  // A schedule's own key has a line break, so that no caller can use it.
  if (key === undefined || key.includes('\n')) return undefined
  if (key.search(beyondLatin1) >= 0) return key
  return strictTextOf(Buffer.from(key, 'latin1'), '') ?? key
}

/** The id of the version that a call is for, unless the call was moved to another function. */
export function versionOf({ routeId }: Envelope, fnId: string): string | undefined {
  return routeId?.startsWith(fnId) ? routeId : undefined
}

/** Corrects the length that a caller declared, for another body. Removes it if that is unknown. */
export function withBodyLength(lines: string, length: number | undefined): string {
  const line = length === undefined ? '' : `$1: ${length}\r\n`
  return lines.replace(/^((?:fn-http-h-)?content-length): .*\r\n/gm, line)
}

export function headerPairs(head: Uint8Array): [string, string][] {
  const { lines } = decodeHead(head)
  return Array.from(lines.matchAll(/([^:]+): ([^\r]*)\r\n/gy), ([, name = '', value = '']) => [
    name,
    value,
  ])
}

/** A call's `fnId` names its lane. Deliveries have their own, so a slow receiver delays no call. */
const deliverySuffix = '>'

export function deliveryLane(fnId: string): string {
  return fnId + deliverySuffix
}

export function isDelivery(lane: string): boolean {
  return lane.endsWith(deliverySuffix)
}

export function fnIdOf(lane: string): string {
  return isDelivery(lane) ? lane.slice(0, -1) : lane
}

export interface StoredResponseHead {
  readonly status: number
  readonly retryAfter: string | undefined
  readonly head: Uint8Array
}

const transportHeader = new RegExp(`^(content-length|date|fn-call-id|fn-fdk-.*|${untypedHeader})$`)
/** Responses of a function mostly share one array of headers. */
const responseHeads = new WeakMap<readonly string[], StoredResponseHead>()

/** Status and headers as the function meant them, without the wrapping of http-stream. */
export function storedResponseHead(headers: readonly string[]): StoredResponseHead {
  const known = responseHeads.get(headers)
  if (known !== undefined) return known
  let status = 200
  let retryAfter: string | undefined
  let type = ''
  let lines = ''
  for (let at = 0; at < headers.length; at += 2) {
    const name = (headers[at] ?? '').toLowerCase().replace(/^fn-http-h-(?=.)/, '')
    const value = headers[at + 1] ?? ''
    if (name === 'retry-after') retryAfter = value
    if (name === 'fn-http-status') status = Number(value) || 200
    else if (name === 'content-type') type = `content-type: ${value}\r\n`
    else if (!transportHeader.test(name) && !isHopByHop(name)) lines += `${name}: ${value}\r\n`
  }
  const isValid = Number.isInteger(status) && status >= 200 && status <= 599
  const result = { status: isValid ? status : 502, retryAfter, head: encodeHead(type + lines) }
  responseHeads.set(headers, result)
  return result
}

/** A body given as a JSON value: a string is sent as it is, anything else as JSON. */
export function payloadOf(value: unknown): { readonly type: string; readonly body: Uint8Array } {
  if (value === undefined || typeof value === 'string') {
    return { type: 'text/plain; charset=utf-8', body: Buffer.from(value ?? '') }
  }
  return { type: 'application/json', body: Buffer.from(JSON.stringify(value)) }
}

export function digest(value: string | Uint8Array): string {
  return Bun.CryptoHasher.hash('sha256', value, 'base64url').slice(0, 24)
}
