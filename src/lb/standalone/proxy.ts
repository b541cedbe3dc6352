/**
 * Passes a request of `fnd lb` to a server, and its answer back. It uses `node:http`, because
 * `fetch` adds headers and silently repeats a GET whose connection broke, which runs it twice.
 */

import { once } from 'node:events'
import { Agent, type ClientRequest, request as httpRequest, type IncomingMessage } from 'node:http'
import { pipeline } from 'node:stream/promises'
import { FndError } from '../../errors.ts'
import { parseGoDuration } from '../../http/go-duration.ts'
import { connectionOptions, isHopByHop } from '../../http/headers.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import { hasNoBody, noBytes, type RawResponse } from '../../http/server/response.ts'
import type { Logger } from '../../log.ts'
import type { Upstream, Upstreams } from './upstreams.ts'

/** A body up to this size is read whole, which is cheaper. */
const wholeBytesMax = 1024 * 1024
const keyCharsMax = 256
const connectMsMax = 5000
/** Below the idle timeouts of common servers, so that none closes a connection as it is reused. */
const idleMsMax = 4000

export interface Incoming {
  readonly request: HttpRequest
  readonly path: string
  readonly query: string
  readonly clientAddress: string
}

export class ReverseProxy {
  readonly #upstreams: Upstreams
  readonly #log: Logger
  readonly #agent = new Agent({ keepAlive: true, timeout: idleMsMax })

  constructor(upstreams: Upstreams, log: Logger) {
    this.#upstreams = upstreams
    this.#log = log
  }

  /** Rejects with `FndError`. */
  async pass(incoming: Incoming): Promise<RawResponse> {
    const key = incoming.path.slice(0, keyCharsMax)
    for (let tries = this.#upstreams.all.length; tries > 0; tries--) {
      const upstream = this.#upstreams.choose(key, performance.now())
      if (upstream === undefined) break
      const response = await this.#ask(upstream, incoming)
      if (response === undefined) continue
      upstream.answered(key, waitMsOf(response), performance.now())
      return response
    }
    throw new FndError('no-healthy-node')
  }

  /** Undefined when there was no connection: nothing was sent, so another server may be asked. */
  async #ask(upstream: Upstream, incoming: Incoming): Promise<RawResponse | undefined> {
    const { method, signal, headers } = incoming.request
    const isShort = Number(headers.get('content-length') ?? Infinity) <= wholeBytesMax
    const path = incoming.path + incoming.query
    const options = { method, path, signal, headers: headersFor(incoming), agent: this.#agent }
    const outgoing = httpRequest(`http://${upstream.address}`, options)
    let isSent = false
    upstream.running += 1
    try {
      const answer = await new Promise<IncomingMessage>((resolve, reject) => {
        outgoing.on('response', resolve).on('error', reject)
        const send = async () => {
          isSent = true
          if (isShort) outgoing.end(await incoming.request.bytes())
          else if (incoming.request.body === null) outgoing.end()
          else await pipeline(incoming.request.body, outgoing)
        }
        connected(outgoing).then(send).catch(reject)
      })
      return await responseOf(answer, method)
    } catch (cause) {
      outgoing.destroy()
      if (signal.aborted) throw new FndError('client-gone', { cause })
      const about = { node: upstream.address, reason: (cause as Error).message }
      this.#log.warn(about, isSent ? 'request failed' : 'node is offline')
      if (isSent) throw new FndError('node-lost', { cause })
      upstream.declare(false)
      return undefined
    } finally {
      upstream.running -= 1
    }
  }
}

async function connected(outgoing: ClientRequest): Promise<void> {
  const [socket] = await once(outgoing, 'socket')
  if (!outgoing.reusedSocket)
    await once(socket, 'connect', { signal: AbortSignal.timeout(connectMsMax) })
}

function headersFor({ request, clientAddress }: Incoming): Record<string, string> {
  const pairs: [string, string][] = []
  request.headers.forEach((value, name) => void pairs.push([name, value]))
  const headers = new Headers(endToEnd(pairs, request.headers.get('connection')))
  headers.delete('expect')
  headers.append('x-forwarded-for', clientAddress)
  // Even where Connection names it: a body without framing would be read as the next request.
  const length = request.headers.get('content-length')
  if (length !== null) headers.set('content-length', length)
  else if (request.headers.has('transfer-encoding')) headers.set('transfer-encoding', 'chunked')
  return Object.fromEntries(headers)
}

async function responseOf(answer: IncomingMessage, method: string): Promise<RawResponse> {
  const { statusCode: status = 502, rawHeaders: raw, headers } = answer
  const pairs = raw.flatMap((name, at): [string, string][] =>
    at % 2 === 0 && !/^(content-length|date)$/i.test(name) ? [[name, raw[at + 1] ?? '']] : [],
  )
  const lines = endToEnd(pairs, headers.connection)
    .map(([name, value]) => `${name}: ${value}\r\n`)
    .join('')
  const length = headers['content-length'] === undefined ? undefined : +headers['content-length']
  if (method === 'HEAD' || hasNoBody(status)) {
    answer.resume()
    return { status, lines, length, body: noBytes }
  }
  const isShort = length !== undefined && length <= wholeBytesMax
  const body = isShort ? Buffer.concat(await answer.toArray()) : streamOf(answer)
  return { status, lines, length, body }
}

function streamOf(answer: IncomingMessage): ReadableStream<Uint8Array> {
  const chunks = answer[Symbol.asyncIterator]()
  return new ReadableStream({
    async pull(sink) {
      const { done, value } = await chunks.next().catch(cause => {
        throw new FndError('node-lost', { cause })
      })
      if (done) sink.close()
      else sink.enqueue(value)
    },
    cancel: () => void answer.destroy(),
  })
}

function endToEnd(pairs: [string, string][], connection: string | null | undefined) {
  const named = connectionOptions(connection)
  const isKept = (name: string) => !isHopByHop(name) && !named.includes(name)
  return pairs.filter(([name]) => isKept(name.toLowerCase()))
}

/** fnd reports the wait of a call in `Server-Timing`, Fn 0.3 in a header of its own. */
function waitMsOf({ lines }: RawResponse): number {
  const queued = /^server-timing: queue;dur=(\d{1,9}(?:\.\d+)?)/im.exec(lines)?.[1]
  if (queued !== undefined) return Number(queued)
  return parseGoDuration(/^xxx-fxlb-wait: (.*)/im.exec(lines)?.[1] ?? '')
}
