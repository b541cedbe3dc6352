/**
 * Clients for functions that are ordinary HTTP servers. An http-stream call (`POST /call`,
 * `Fn-Http-…`) is translated to the caller's own request, and the response is translated back, so
 * that the rest of fnd handles only one protocol.
 */

import {
  connectionOptionsIn,
  headerOf,
  hopByHopNames,
  isHopByHop,
  untypedHeader,
} from '../headers.ts'
import { splitAtMountPath } from '../mount-path.ts'
import { parseContractLines, type TriggerRequest } from '../trigger-request.ts'
import type { ParsedResponseHead } from '../wire.ts'
import { Client, type ListenTarget } from './client.ts'
import type { Exchange, ExchangeLimits, ExchangeSink, OutgoingBody } from './exchange.ts'

/** Headers of the caller that are replaced by fnd, or by the connection to the function. */
const notPassed: ReadonlySet<string | undefined> = new Set([
  ...hopByHopNames,
  'content-length',
  'expect',
  'fn-call-id',
  'fn-deadline',
  'fnd-params',
  'fnd-ticket',
  'fnd-url',
  'x-forwarded-prefix',
])

/** The URL and host that a call without a trigger appears to have. */
const localhost = { url: 'http://localhost/', host: 'localhost' }

/** The request line and headers as the server gets them. `fndHeaders` is what fnd adds. */
export function plainHead(fndHeaders: string, trigger: TriggerRequest, own = localhost): string {
  const { method, parameters, fields } = trigger
  const url = trigger.url || own.url
  let { host } = own
  let lines = fndHeaders
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at]
    if (name === 'host') host = fields[at + 1] ?? ''
    else if (!notPassed.has(name)) lines += `${name}: ${fields[at + 1]}\r\n`
  }
  const { target, prefix } = splitAtMountPath(trigger.url, trigger.prefix)
  if (prefix !== '') lines += `x-forwarded-prefix: ${prefix}\r\n`
  if (parameters !== '') lines += `fnd-params: ${parameters}\r\n`
  // Behind TLS or a proxy, the request line and Host do not add up to the caller's URL.
  // A call by id may name a host, which then decides.
  if (!isPlainUrlOf(url, host) && (trigger.url !== '' || host === own.host)) {
    lines += `fnd-url: ${url.slice(0, url.indexOf('/', 8))}${target}\r\n`
  }
  return `${method} ${target} HTTP/1.1\r\nhost: ${host}\r\n${lines}`
}

function isPlainUrlOf(url: string, host: string): boolean {
  return url.startsWith('http://') && url.startsWith(host, 7) && url[7 + host.length] === '/'
}

/** A server's response headers in the contract, where the real status is a header. */
function contractHeaders(status: number, headers: readonly string[]): readonly string[] {
  const all = ['fn-http-status', String(status)]
  const ofConnection = connectionOptionsIn(headers, 'connection')
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] ?? ''
    const lower = name.toLowerCase()
    if (isHopByHop(lower) || ofConnection.includes(lower)) continue
    all.push(lower === 'content-type' ? name : `Fn-Http-H-${name}`, headers[i + 1] ?? '')
  }
  // As behind any other proxy, a response without a type gets no default one.
  if (headerOf(headers, 'content-type') === '') all.push(untypedHeader, '1')
  return all
}

export function serverHeadInContract(head: ParsedResponseHead): ParsedResponseHead {
  return { ...head, status: 200, headers: contractHeaders(head.status, head.headers) }
}

export class PlainClient extends Client {
  readonly takesWebSockets = true
  readonly #own: typeof localhost

  /** Calls without a trigger get the origin of `fndUrl`. */
  constructor(target: ListenTarget, limits: ExchangeLimits, fndUrl = '') {
    super(target, limits)
    const url = /^https?:/.test(fndUrl) ? URL.parse(fndUrl) : null
    this.#own = url === null ? localhost : { url: `${url.origin}/`, host: url.host }
  }

  override exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange {
    const { own: fndHeaders, trigger } = parseContractLines(head.slice(head.indexOf('\n') + 1))
    // A caller by id gets every header of the server, as `Fn-Http-H-…`.
    return this.exchangeTrigger(fndHeaders, trigger, request, sink, true)
  }

  exchangeTrigger(
    fndHeaders: string,
    trigger: TriggerRequest,
    { body, length, frames }: OutgoingBody,
    sink: ExchangeSink,
    needsLengthHeader = trigger.method === 'HEAD',
  ): Exchange {
    const outgoing = { body, length, frames, method: trigger.method, needsLengthHeader }
    return super.exchange(plainHead(fndHeaders, trigger, this.#own), outgoing, sink)
  }

  /** A server that responded is healthy, whatever its status was. */
  override inContract(head: ParsedResponseHead): ParsedResponseHead {
    // fnd's runtime reports an app that threw as an FDK does.
    const hasThrown = head.status === 502 && head.headers.includes('fn-fdk-version')
    return hasThrown ? head : serverHeadInContract(head)
  }
}
