/** Passes a request of `fnd lb` to a server, and its answer back. */
import { FndError } from '../../errors.ts'
import { parseGoDuration } from '../../http/go-duration.ts'
import { connectionOptions, hopByHopNames } from '../../http/headers.ts'
import type { Logger } from '../../log.ts'
import type { Upstreams } from './upstreams.ts'

/** Bodies up to this size are held, so that another server can get them; others stream. */
const heldBytesMax = 1024 * 1024
const keyCharsMax = 256
/** These errors come before the first byte is sent, so no function has begun. */
const connectErrors = ['ConnectionRefused', 'FailedToOpenSocket', 'ECONNREFUSED', 'ENOTFOUND']

export interface Incoming {
  readonly request: Request
  readonly path: string
  readonly query: string
  readonly clientAddress: string
}

/** Rejects with `FndError`. */
export async function proxy(
  upstreams: Upstreams,
  log: Logger,
  incoming: Incoming,
): Promise<Response> {
  const { request, path, query } = incoming
  const init = await outgoing(incoming)
  const key = path.slice(0, keyCharsMax)
  for (let tries = upstreams.all.length; tries > 0; tries--) {
    const upstream = upstreams.choose(key, performance.now())
    if (upstream === undefined) break
    upstream.running += 1
    try {
      const response = await fetch(`http://${upstream.address}${path}${query}`, init)
      const { status, headers } = response
      upstream.answered(key, waitMsOf(headers), performance.now())
      const body = request.method === 'HEAD' ? null : await bodyOf(response)
      return new Response(body, { status, headers: endToEnd(headers) })
    } catch (cause) {
      if (request.signal.aborted) throw new FndError('client-gone', { cause })
      const { code = '', message: reason } = cause as NodeJS.ErrnoException
      const isUnsent = connectErrors.includes(code)
      log.warn({ node: upstream.address, reason }, isUnsent ? 'node is offline' : 'request failed')
      if (!isUnsent) throw new FndError('node-lost', { cause })
      upstream.declare(false)
      if (init.body instanceof ReadableStream) break
    } finally {
      upstream.running -= 1
    }
  }
  throw new FndError('no-healthy-node')
}

async function outgoing({ request, clientAddress }: Incoming) {
  const headers = endToEnd(request.headers)
  headers.delete('expect')
  headers.append('x-forwarded-for', clientAddress)
  if (request.body === null && Number(headers.get('content-length')) > 0) {
    throw new FndError('request-body-unexpected')
  }
  const body = await bodyOf(request).catch(cause => {
    throw new FndError('client-gone', { cause })
  })
  const { method, signal } = request
  // The function's own timeout ends a call.
  const untouched = { redirect: 'manual', decompress: false, timeout: false } as const
  return { method, headers, body, signal, ...untouched }
}

async function bodyOf(message: Request | Response) {
  const length = Number(message.headers.get('content-length') ?? Infinity)
  if (length === 0) return null
  return length <= heldBytesMax ? await message.bytes() : message.body
}

function endToEnd(headers: Headers): Headers {
  const dropped = [...hopByHopNames, ...connectionOptions(headers.get('connection'))]
  return new Headers([...headers].filter(([name]) => !dropped.includes(name)))
}

/** fnd reports the wait of a call in `Server-Timing`, Fn 0.3 in a header of its own. */
function waitMsOf(headers: Headers): number {
  const queued = /^queue;dur=(\d{1,9}(?:\.\d+)?)/.exec(headers.get('server-timing') ?? '')?.[1]
  return queued === undefined ? parseGoDuration(headers.get('xxx-fxlb-wait') ?? '') : Number(queued)
}
