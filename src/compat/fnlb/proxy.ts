/**
 * The reverse proxy of `fnd lb`. It uses `node:http`, because `fetch` adds headers and silently
 * retries a GET whose connection broke, which would run the call twice.
 */

import { once } from 'node:events'
import { Agent, type ClientRequest, request as httpRequest, type IncomingMessage } from 'node:http'
import { pipeline } from 'node:stream/promises'
import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { isForwardingHeader } from '../../gateway/forwarded.ts'
import { parseGoDuration } from '../../http/go-duration.ts'
import { connectionOptions, isHopByHop } from '../../http/headers.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import { hasNoBody, noBytes, type RawResponse } from '../../http/server/response.ts'
import type { Upstream, Upstreams } from './upstreams.ts'

/** A body up to this size is buffered, which is cheaper than streaming it. */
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
  /** Whether the client is a trusted proxy, whose forwarding headers are passed on. */
  readonly isFromProxy: boolean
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
  async forward(incoming: Incoming): Promise<RawResponse> {
    const key = incoming.path.slice(0, keyCharsMax)
    for (let tries = this.#upstreams.all.length; tries > 0; tries--) {
      const upstream = this.#upstreams.choose(key, performance.now())
      if (upstream === undefined) break
      const response = await this.#send(upstream, incoming)
      if (response === undefined) continue
      upstream.recordResponse(key, waitMsOf(response), performance.now())
      return response
    }
    throw new FndError('no-healthy-node')
  }

  /** Returns undefined if the connection failed before sending, so that a retry is safe. */
  async #send(upstream: Upstream, incoming: Incoming): Promise<RawResponse | undefined> {
    const { method, signal, headers } = incoming.request
    const isShort = Number(headers.get('content-length') ?? Infinity) <= wholeBytesMax
    const path = incoming.path + incoming.query
    const options = { method, path, signal, headers: headersFor(incoming), agent: this.#agent }
    const outgoing = httpRequest(`http://${upstream.address}`, options)
    let isSent = false
    upstream.running += 1
    try {
      const message = await new Promise<IncomingMessage>((resolve, reject) => {
        outgoing.on('response', resolve).on('error', reject)
        const send = async () => {
          isSent = true
          if (isShort) outgoing.end(await incoming.request.bytes())
          else if (incoming.request.body === null) outgoing.end()
          else await pipeline(incoming.request.body, outgoing)
        }
        waitForConnection(outgoing).then(send).catch(reject)
      })
      return await responseOf(message, method)
    } catch (cause) {
      outgoing.destroy()
      if (signal.aborted) throw new FndError('client-gone', { cause })
      const about = { node: upstream.address, reason: (cause as Error).message }
      this.#log.warn(about, isSent ? 'request failed' : 'node is offline')
      if (isSent) throw new FndError('node-lost', { cause })
      upstream.setHealthy(false)
      return undefined
    } finally {
      upstream.running -= 1
    }
  }
}

async function waitForConnection(outgoing: ClientRequest): Promise<void> {
  const [socket] = await once(outgoing, 'socket')
  if (!outgoing.reusedSocket)
    await once(socket, 'connect', { signal: AbortSignal.timeout(connectMsMax) })
}

function headersFor({ request, clientAddress, isFromProxy }: Incoming): Record<string, string> {
  const pairs: [string, string][] = []
  request.headers.forEach((value, name) => {
    if (isFromProxy || !isForwardingHeader(name)) pairs.push([name, value])
  })
  const headers = new Headers(endToEnd(pairs, request.headers.get('connection')))
  headers.delete('expect')
  headers.append('x-forwarded-for', clientAddress)
  // Set even if Connection names it: a body without framing would be read as the next request.
  const length = request.headers.get('content-length')
  if (length !== null) headers.set('content-length', length)
  else if (request.headers.has('transfer-encoding')) headers.set('transfer-encoding', 'chunked')
  return Object.fromEntries(headers)
}

async function responseOf(message: IncomingMessage, method: string): Promise<RawResponse> {
  const { statusCode: status = 502, rawHeaders: raw, headers } = message
  const pairs = raw.flatMap((name, at): [string, string][] =>
    at % 2 === 0 && !/^(content-length|date)$/i.test(name) ? [[name, raw[at + 1] ?? '']] : [],
  )
  const lines = endToEnd(pairs, headers.connection)
    .map(([name, value]) => `${name}: ${value}\r\n`)
    .join('')
  const length = headers['content-length'] === undefined ? undefined : +headers['content-length']
  if (method === 'HEAD' || hasNoBody(status)) {
    message.resume()
    return { status, lines, length, body: noBytes }
  }
  const isShort = length !== undefined && length <= wholeBytesMax
  const body = isShort ? Buffer.concat(await message.toArray()) : streamOf(message)
  return { status, lines, length, body }
}

function streamOf(message: IncomingMessage): ReadableStream<Uint8Array> {
  const chunks = message[Symbol.asyncIterator]()
  return new ReadableStream({
    async pull(sink) {
      const { done, value } = await chunks.next().catch(cause => {
        throw new FndError('node-lost', { cause })
      })
      if (done) sink.close()
      else sink.enqueue(value)
    },
    cancel: () => void message.destroy(),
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
