/**
 * Calls to functions that are ordinary HTTP servers. What fnd says in the words of Fn's http-stream
 * contract (`POST /call`, `Fn-Http-…`) is said here as the caller's own request, and the answer is
 * put into the contract's words, so that all others know one kind of function.
 */
import { belowAddress } from './address.ts'
import { Client } from './client.ts'
import type { Exchange, ExchangeSink, OutgoingBody, Reply } from './exchange.ts'
import type { ExchangeFault } from './exchange-error.ts'
import { headerOf, hopByHopNames, isHopByHop, untypedHeader } from './headers.ts'
import { callerPrefix, parseContractLines, type TriggerRequest } from './trigger-request.ts'

/** Headers of the caller that the connection to the function, or fnd itself, decides on. */
const notPassed: ReadonlySet<string | undefined> = new Set([
  ...hopByHopNames,
  ...['content-length', 'expect', 'fn-call-id', 'fn-deadline'],
  ...['fnd-params', 'fnd-ticket', 'fnd-url', 'x-forwarded-prefix'],
])

/** The request line and headers as the server gets them. `own` is fnd's own lines. */
export function plainHead(own: string, trigger: TriggerRequest): string {
  const { method, url, parameters, fields } = trigger
  let host = 'localhost'
  let lines = own
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at]
    if (name === 'host') host = fields[at + 1] ?? ''
    else if (!notPassed.has(name)) lines += `${name}: ${fields[at + 1]}\r\n`
  }
  const { target, prefix } = belowAddress(url, trigger.prefix)
  if (prefix !== '') lines += `x-forwarded-prefix: ${prefix}\r\n`
  if (parameters !== '') lines += `fnd-params: ${parameters}\r\n`
  // Behind TLS or a proxy, the request line and Host do not add up to the caller's URL.
  if (url !== '' && !isPlainUrlOf(url, host)) {
    lines += `fnd-url: ${url.slice(0, url.indexOf('/', 8))}${target}\r\n`
  }
  return `${method} ${target} HTTP/1.1\r\nhost: ${host}\r\n${lines}`
}

function isPlainUrlOf(url: string, host: string): boolean {
  return url.startsWith('http://') && url.startsWith(host, 7) && url[7 + host.length] === '/'
}

/** The answer of a server as the contract has it: always 200, and its own status as a header. */
function contractHeaders(status: number, headers: readonly string[]): readonly string[] {
  const all = ['fn-http-status', String(status)]
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] ?? ''
    const lower = name.toLowerCase()
    if (isHopByHop(lower)) continue
    all.push(lower === 'content-type' ? name : `Fn-Http-H-${name}`, headers[i + 1] ?? '')
  }
  // Behind any other proxy, a browser shows what such a server sends without a type.
  if (headerOf(headers, 'content-type') === '') all.push(untypedHeader, '1')
  return all
}

/** Functions repeat their heads, and readers of replies recognise one by its array. */
const translatedHeads = new WeakMap<readonly string[], readonly string[]>()

function inContract({ status, headers, length, body }: Reply): Reply {
  let known = translatedHeads.get(headers)
  if (known === undefined) {
    known = contractHeaders(status, headers)
    translatedHeads.set(headers, known)
  }
  return { status: 200, headers: known, length, body }
}

export class PlainClient extends Client {
  readonly takesWebSockets = true

  override exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange {
    const { own, trigger } = parseContractLines(head.slice(head.indexOf('\n') + 1))
    return this.exchangeTrigger(own, trigger, request, sink)
  }

  exchangeTrigger(
    own: string,
    trigger: TriggerRequest,
    { body, length, frames }: OutgoingBody,
    sink: ExchangeSink,
  ): Exchange {
    const outgoing = { body, length, frames, method: trigger.method }
    return super.exchange(plainHead(own, trigger), outgoing, new PlainSink(sink))
  }
}

/** The client for fnd's worker, which speaks the contract and takes handshakes as `GET /call`. */
export class WorkerClient extends Client {
  readonly takesWebSockets = true

  override exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange {
    if (request.frames === undefined) return super.exchange(head, request, sink)
    // The worker's server needs these under their own names, the handler with the prefix.
    const needed =
      /^(?:fn-http-h-(?=sec))?((?:upgrade|connection|sec-websocket-(?:key|version)):.*)/gm
    const handshake = head.replace('POST', 'GET').replace(needed, `$1\r\n${callerPrefix}$1`)
    return super.exchange(handshake, request, {
      replied: reply => sink.replied(reply.status === 101 ? inContract(reply) : reply),
      exchangeEnded: (status, fault) => sink.exchangeEnded(status, fault),
    })
  }
}

class PlainSink implements ExchangeSink {
  readonly #sink: ExchangeSink
  #status = 200

  constructor(sink: ExchangeSink) {
    this.#sink = sink
  }

  replied(reply: Reply): void {
    // fnd's worker reports an app that threw as an FDK does.
    if (reply.status === 502 && reply.headers.includes('fn-fdk-version')) this.#status = 502
    this.#sink.replied(this.#status === 200 ? inContract(reply) : reply)
  }

  /** A server that answered is healthy, whatever its status was. */
  exchangeEnded(status: number, fault: ExchangeFault | null): void {
    this.#sink.exchangeEnded(status === 0 ? 0 : this.#status, fault)
  }
}
