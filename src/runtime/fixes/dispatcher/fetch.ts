/** `fetch` over a dispatcher, with the headers, redirects and errors that it has on Node. */
import { bodyOf, isStreamed, type OutgoingBody } from './body.ts'
import type { Dispatcher } from './choice.ts'
import { exchange } from './exchange.ts'
import { responseOf } from './response.ts'

interface Outgoing {
  readonly url: URL
  readonly method: string
  readonly headers: Headers
  readonly body: OutgoingBody
}

const redirectsMax = 20
const redirectStatuses = [301, 302, 303, 307, 308]

export async function fetchThrough(
  dispatcher: Dispatcher,
  input: string | URL | Request,
  init: RequestInit | undefined,
): Promise<Response> {
  const request = new Request(input as Request, init)
  const { method, signal } = request
  // Bun adds the type of a form to the headers only while the body is unread.
  const headers = new Headers(request.headers)
  const url = new URL(request.url)
  if (url.username !== '' || url.password !== '') {
    throw new TypeError('Request cannot be constructed from a URL that includes credentials')
  }
  const body = await bodyOf(request, init?.body, dispatcher.isMockActive === true)
  if (body !== null && (method === 'GET' || method === 'HEAD')) {
    throw new TypeError('Request with GET/HEAD method cannot have body.')
  }
  if (!headers.has('content-type')) {
    if (typeof init?.body === 'string') headers.set('content-type', 'text/plain;charset=UTF-8')
  }
  try {
    return await follow(dispatcher, request, { url, method, headers, body })
  } catch (cause) {
    throw signal.aborted ? signal.reason : new TypeError('fetch failed', { cause })
  }
}

async function follow(dispatcher: Dispatcher, { redirect, signal }: Request, first: Outgoing) {
  let outgoing = first
  for (let count = 0; ; count++) {
    const { url, method } = outgoing
    if (!/^https?:$/.test(url.protocol)) throw new Error('URL scheme must be a HTTP(S) scheme')
    const incoming = await exchange(dispatcher, optionsOf(outgoing), signal)
    const isRedirect = redirectStatuses.includes(incoming.status) && redirect !== 'manual'
    const location = incoming.headers.get('location')
    if (!isRedirect || (location === null && redirect === 'follow')) {
      url.hash = ''
      return responseOf(incoming, { url: url.href, redirected: count > 0, method, signal })
    }
    incoming.body.destroy()
    if (location === null || redirect === 'error') throw new Error('unexpected redirect')
    if (count === redirectsMax) throw new Error('redirect count exceeded')
    const next = new URL(Buffer.from(location, 'latin1').toString(), url)
    outgoing = redirected(outgoing, incoming.status, next)
  }
}

function optionsOf({ url, method, headers, body }: Outgoing): object {
  const codings = url.protocol === 'https:' ? 'br, gzip, deflate' : 'gzip, deflate'
  const { host: _, ...given } = Object.fromEntries(headers)
  const hasLength = typeof body === 'string' || body instanceof Buffer
  return {
    origin: url.origin,
    path: url.pathname + url.search,
    method,
    body,
    headers: {
      accept: '*/*',
      'accept-language': '*',
      'sec-fetch-mode': 'cors',
      'user-agent': 'node',
      'accept-encoding': headers.has('range') ? 'identity' : codings,
      ...(hasLength && { 'content-length': String(Buffer.byteLength(body)) }),
      ...given,
    },
    maxRedirections: 0,
  }
}

const bodyHeaders = ['encoding', 'language', 'length', 'location', 'type'].map(
  name => `content-${name}`,
)
const credentialHeaders = ['authorization', 'proxy-authorization', 'cookie']

function redirected(previous: Outgoing, status: number, url: URL): Outgoing {
  const { method, body } = previous
  if (url.username !== '' || url.password !== '') {
    throw new Error('the URL of a redirect must not include credentials')
  }
  if (status !== 303 && isStreamed(body)) {
    throw new Error('a streamed body cannot be sent again after a redirect')
  }
  const headers = new Headers(previous.headers)
  if (url.origin !== previous.url.origin) for (const name of credentialHeaders) headers.delete(name)
  const becomesGet = status === 303 ? method !== 'HEAD' : status < 303 && method === 'POST'
  if (!becomesGet) return { url, method, headers, body }
  for (const name of bodyHeaders) headers.delete(name)
  return { url, method: 'GET', headers, body: null }
}
