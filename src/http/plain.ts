/**
 * Calls to functions that are ordinary HTTP servers. What fnd says in the words of Fn's http-stream
 * contract (`POST /call`, `Fn-Http-…`) is said here as the caller's own request, and the answer is
 * put into the contract's words, so that all others know one kind of function.
 */
import { belowAddress } from './address.ts'
import { Client } from './client.ts'
import type { Exchange, ExchangeSink, OutgoingBody, Reply } from './exchange.ts'
import type { ExchangeFault } from './exchange-error.ts'
import { hopByHopNames, isHopByHop } from './headers.ts'

const callerPrefix = 'fn-http-h-'

/** Headers of the caller that the connection to the function, or fnd itself, decides on. */
const notPassedNames = [
  ...hopByHopNames,
  ...['content-length', 'content-type', 'expect', 'fn-call-id', 'fn-deadline'],
  ...['fnd-params', 'fnd-ticket', 'fnd-url', 'x-forwarded-prefix'],
]
const notPassed = new RegExp(`(?:${notPassedNames.join('|')}):`, 'y')

interface PlainRequest {
  readonly head: string
  readonly isHead: boolean
}

/** How the call of a trigger begins: fnd's own lines, the method and the URL. */
const triggerStart = new RegExp(
  '^POST /call HTTP/1.1\r\nhost: localhost\r\n' +
    '(fn-call-id:.*\r\nfn-deadline:.*\r\n(?:fnd-ticket:.*\r\n)?)' +
    'fn-intent: httprequest\r\nfn-http-method: (.*)\r\nfn-http-request-url: (.*)\r\n',
)

/** A busy client repeats the lines behind those, so the last ones are not read again. */
let last = readLines('')

/** `head` is what `Client.exchange` takes. */
export function plainRequest(head: string): PlainRequest {
  const start = triggerStart.exec(head)
  const from = start === null ? head.indexOf('\n') + 1 : start[0].length
  if (head.length - from !== last.text.length || !head.endsWith(last.text)) {
    last = readLines(head.slice(from))
  }
  const { method = start?.[2] ?? 'POST', url = start?.[3] ?? '', host, address } = last
  let { lines } = last
  const { target, prefix } = belowAddress(url, address)
  if (prefix !== '') lines += `x-forwarded-prefix: ${prefix}\r\n`
  // Behind TLS or a proxy, the request line and Host do not add up to the caller's URL.
  if (url !== '' && !isPlainUrlOf(url, host)) {
    lines += `fnd-url: ${url.slice(0, url.indexOf('/', 8))}${target}\r\n`
  }
  return {
    head: `${method} ${target} HTTP/1.1\r\nhost: ${host}\r\n${start?.[1] ?? ''}${lines}`,
    isHead: method === 'HEAD',
  }
}

function readLines(head: string) {
  let method: string | undefined
  let url: string | undefined
  let host = 'localhost'
  let lines = ''
  let address: string | undefined
  // By positions: splitting the head into lines and values took a twentieth of a hot call.
  for (let at = 0, next = 0; at < head.length; at = next) {
    next = head.indexOf('\n', at) + 1 || head.length
    if (head.startsWith(callerPrefix, at)) {
      const name = at + callerPrefix.length
      notPassed.lastIndex = name
      if (head.startsWith('host:', name)) host = valueIn(head, name, next)
      else if (!notPassed.test(head)) lines += head.slice(name, next)
    } else if (head.startsWith('fn-http-method:', at)) method = valueIn(head, at, next)
    else if (head.startsWith('fn-http-request-url:', at)) url = valueIn(head, at, next)
    else if (head.startsWith('fnd-prefix:', at)) address = valueIn(head, at, next)
    else if (!head.startsWith('host:', at) && !head.startsWith('fn-intent:', at)) {
      lines += head.slice(at, next)
    }
  }
  return { text: head, method, url, host, lines, address }
}

function isPlainUrlOf(url: string, host: string): boolean {
  return url.startsWith('http://') && url.startsWith(host, 7) && url[7 + host.length] === '/'
}

function valueIn(head: string, lineStart: number, lineEnd: number): string {
  return head.slice(head.indexOf(':', lineStart) + 2, lineEnd - 2)
}

/** The answer of a server as the contract has it: always 200, and its own status as a header. */
export function contractHeaders(status: number, headers: readonly string[]): readonly string[] {
  const all = ['fn-http-status', String(status)]
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] ?? ''
    const lower = name.toLowerCase()
    if (isHopByHop(lower)) continue
    all.push(lower === 'content-type' ? name : `Fn-Http-H-${name}`, headers[i + 1] ?? '')
  }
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
    const plain = plainRequest(head)
    const { body, length, frames } = request
    const outgoing = { body, length, frames, isBodiless: plain.isHead }
    return super.exchange(plain.head, outgoing, new PlainSink(sink))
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
