/** Builds the head of a request to fnd's own runtime; see `runtime-protocol.ts`. Pure. */

import { isUtf8 } from 'node:buffer'
import { hopByHopNames } from '../headers.ts'
import { isOrdinaryTarget } from '../request-target.ts'
import { type CallMetadata, metadataHeader } from '../runtime-protocol.ts'
import { callerPrefix, type TriggerRequest } from '../trigger-request.ts'
import { upgradeLines } from '../websocket/handshake.ts'
import { withoutBlanks } from '../wire.ts'
import type { OutgoingBody } from './exchange.ts'

const callStart = 'POST /call HTTP/1.1\r\nhost: localhost\r\n'
const handshakeStart = `GET /call HTTP/1.1\r\nhost: localhost\r\n${upgradeLines}`

/** A caller's headers that are not simply copied. A node of an old release may pass on fnd's. */
const treatments: ReadonlyMap<string, 'host' | 'length' | 'escape' | 'drop'> = new Map([
  ['host', 'host'],
  ['content-length', 'length'],
  ...[...hopByHopNames, 'expect', 'range', 'sec-websocket-protocol', metadataHeader].map(
    name => [name, 'escape'] as const,
  ),
  ...['fn-call-id', 'fn-deadline', 'fnd-params', 'fnd-ticket'].map(name => [name, 'drop'] as const),
])

/** A request to a trigger, with what Fn's contract can say about it in addition. */
type DescribedRequest = CallMetadata & Pick<TriggerRequest, 'fields'>

/** The request line and headers for the runtime, and the method that decides their framing. */
export interface RuntimeHead {
  readonly text: string
  readonly method: string
}

/** The head of a call that has come straight from a trigger. `fndHeaders` is what fnd adds. */
export function triggerHead(
  fndHeaders: string,
  trigger: TriggerRequest,
  outgoing: OutgoingBody,
): RuntimeHead {
  const { parameters } = trigger
  const own = parameters === '' ? fndHeaders : `${fndHeaders}fnd-params: ${parameters}\r\n`
  return headOf(own, trigger, outgoing)
}

function headOf(own: string, request: DescribedRequest, outgoing: OutgoingBody): RuntimeHead {
  const { url, method, prefix, outer, fields } = request
  let escaped = request.escaped?.slice()
  let lines = own
  let host: string | undefined
  let length: string | undefined
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at] ?? ''
    const value = fields[at + 1] ?? ''
    const treatment = treatments.get(name)
    if (treatment === undefined) lines += `${name}: ${value}\r\n`
    else if (treatment === 'host' && host === undefined) host = value
    else if (treatment === 'length' && length === undefined) length = value
    else if (treatment !== 'drop') escaped = withField(escaped, name, value)
  }
  const mayBeBinary = binaryMarkOf(outgoing)
  const origin = host === undefined ? undefined : originOf(host)
  if (!escaped && origin !== undefined && isFramedAsSent(method, length, outgoing)) {
    const target =
      (prefix ?? outer ?? mayBeBinary) === undefined ? targetOf(url, origin) : undefined
    if (target === undefined) lines += metadataLine({ url, prefix, mayBeBinary, outer })
    return { method, text: `${method} ${target ?? '/call'} HTTP/1.1\r\nhost: ${host}\r\n${lines}` }
  }
  escaped = [
    ...(host === undefined ? [] : ['host', host]),
    ...(length === undefined ? [] : ['content-length', length]),
    ...(escaped ?? []),
  ]
  const start = outgoing.frames === undefined ? callStart : handshakeStart
  const metadata = metadataLine({ url, method, prefix, escaped, mayBeBinary, outer })
  return { method: 'POST', text: start + lines + metadata }
}

/** Appends in place: a queued call may have many headers, and copies take quadratic time. */
function withField(fields: string[] | undefined, name: string, value: string): string[] {
  const all = fields ?? []
  all.push(name, value)
  return all
}

let last: { host: string; origin: string | undefined } = { host: '', origin: undefined }

/** The start of the URL that the runtime's server makes of a host, if a URL leaves it as it is. */
function originOf(host: string): string | undefined {
  if (last.host !== host) {
    const origin = `http://${host}`
    last = { host, origin: URL.parse(origin)?.origin === origin ? origin : undefined }
  }
  return last.origin
}

/** The request target from which the runtime's server makes exactly this URL, if there is one. */
function targetOf(url: string | undefined, origin: string): string | undefined {
  if (url?.[origin.length] !== '/' || !url.startsWith(origin)) return undefined
  const target = url.slice(origin.length)
  return isOrdinaryTarget(target) ? target : undefined
}

/** The runtime's server treats other methods specially: it drops the body of a GET, for one. */
const methodsWithBody: ReadonlySet<string> = new Set(['POST', 'PUT', 'PATCH', 'DELETE'])

/** Whether the runtime can get this method, and would see the `Content-Length` that was sent. */
function isFramedAsSent(
  method: string | undefined,
  sentLength: string | undefined,
  { body, length, frames }: OutgoingBody,
): method is string {
  if (method === 'GET') return body === null && sentLength === undefined && frames === undefined
  const framed = body === null ? 0 : body instanceof Uint8Array ? body.length : length
  return methodsWithBody.has(method ?? '') && framed !== undefined && sentLength === String(framed)
}

function binaryMarkOf({ body }: OutgoingBody): true | undefined {
  return body === null || (body instanceof Uint8Array && isUtf8(body)) ? undefined : true
}

function metadataLine(metadata: CallMetadata): string {
  return `${metadataHeader}: ${JSON.stringify(metadata)}\r\n`
}

const intentLine = /\nfn-intent: (.*)/i
const urlLine = /\nfn-http-request-url:/i
const metadataLines = new RegExp(`\r\n${metadataHeader}:(.*)`, 'gi')

/**
 * The head of a call that is given in Fn's contract: by id, from a peer or from the queue. Such a
 * call is a request to a trigger if its lines say so.
 */
export function runtimeHead(inContract: string, outgoing: OutgoingBody): RuntimeHead {
  if (intentLine.exec(inContract)?.[1] === 'httprequest' && urlLine.test(inContract)) {
    const { own, request } = decodeLines(inContract.slice(callStart.length))
    return headOf(own, request, outgoing)
  }
  const escaped: string[] = []
  const others = inContract.replace(metadataLines, (_, value) => {
    escaped.push(metadataHeader, value)
    return ''
  })
  const metadata = metadataLine({ escaped, mayBeBinary: binaryMarkOf(outgoing) })
  return { method: 'POST', text: others + metadata }
}

/** Unlike `parseContractLines`, this loses nothing, since `ctx.headers` shows all of the lines. */
function decodeLines(lines: string): { own: string; request: DescribedRequest } {
  const fields: string[] = []
  let escaped: string[] | undefined
  let outer: string[] | undefined
  let url: string | undefined
  let method: string | undefined
  let prefix: string | undefined
  let own = ''
  for (let at = 0, next = 0; at < lines.length; at = next) {
    next = lines.indexOf('\n', at) + 1 || lines.length
    const colon = lines.indexOf(':', at)
    const name = lines.slice(at, colon).toLowerCase()
    const value = withoutBlanks(lines, colon + 1, next - 2)
    // The type without a prefix is the one that describes the body.
    if (name === 'fn-http-h-content-type') escaped = ['content-type', value]
    else if (name.startsWith(callerPrefix) && name !== callerPrefix) {
      fields.push(name.slice(callerPrefix.length), value)
    } else if (name === 'fn-http-request-url') url = value
    else if (name === 'fn-http-method') method = value
    else if (name === 'fnd-prefix') prefix = value
    else if (name === 'content-type' || treatments.get(name) === 'drop')
      own += lines.slice(at, next)
    else if (name !== 'fn-intent') outer = withField(outer, name, value)
  }
  return { own, request: { url, method, prefix, escaped, outer, fields } }
}
