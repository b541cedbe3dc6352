/** Every request of the command line goes through here, which keeps tokens off plain HTTP. */
import { CliError } from '../../base/cli-error.ts'
import { isThisHost } from '../../config/this-host.ts'

export interface Transport {
  /** The user has allowed tokens over plain HTTP to other machines. */
  readonly allowsHttp?: boolean | undefined
  readonly tlsFor?: (url: string) => Promise<Bun.TLSOptions>
}

const tokenHeaders = ['authorization', 'fnd-invoke-key']
const redirectStatuses = [301, 302, 303, 307, 308]
const redirectsMax = 20
const allowAdvice = 'set FND_ALLOW_HTTP=1, or log in with --allow-http'

/** Whether a request to `url` would cross a network unencrypted. */
export function isExposed(url: string): boolean {
  const { protocol, hostname } = new URL(url)
  return protocol !== 'https:' && !isThisHost(hostname)
}

export function maySendToken(url: string, { allowsHttp }: Transport): boolean {
  return allowsHttp === true || !isExposed(url)
}

export function plainHttpError(url: string, how = allowAdvice): CliError {
  const problem = `${new URL(url).origin} is plain HTTP, where others on the network could read the token`
  return new CliError('usage', `${problem}, so it was not sent`, {
    hint: `use https:// or an SSH tunnel; on a network that you trust, ${how}`,
  })
}

/** Like `fetch`. Throws `CliError` instead of exposing a token, also after a redirect. */
export async function fetchWithToken(
  first: string,
  init: RequestInit,
  transport: Transport,
): Promise<Response> {
  const headers = new Headers(init.headers)
  // This holds after a redirect has dropped the headers too, because the body may have a secret.
  const hasToken = tokenHeaders.some(name => headers.has(name))
  let request: RequestInit = { ...init, headers, redirect: 'manual' }
  let url = first
  for (let redirects = 0; ; redirects++) {
    if (hasToken && !maySendToken(url, transport)) throw plainHttpError(url)
    const response = await fetch(url, { ...request, ...(await connectionTo(url, transport)) })
    const next = redirectOf(response, url)
    const redirected = next && redirects < redirectsMax && afterRedirect(request, response.status)
    if (!redirected) return response
    await response.body?.cancel()
    if (next.origin !== new URL(url).origin) for (const name of tokenHeaders) headers.delete(name)
    request = redirected
    url = next.href
  }
}

async function connectionTo(url: string, { tlsFor }: Transport): Promise<BunFetchRequestInit> {
  if (url.startsWith('https:')) return tlsFor === undefined ? {} : { tls: await tlsFor(url) }
  // `HTTP_PROXY` would take even a request for loopback to another machine.
  return isExposed(url) ? {} : { proxy: false }
}

function redirectOf({ status, headers }: Response, url: string): URL | undefined {
  const location = redirectStatuses.includes(status) ? headers.get('location') : null
  const next = location === null ? null : URL.parse(location, url)
  return next !== null && /^https?:$/.test(next.protocol) ? next : undefined
}

/** Follows the rules of `fetch`. Undefined if the body is a stream, which cannot be sent again. */
function afterRedirect(request: RequestInit, status: number): RequestInit | undefined {
  const becomesGet = status === 303 || (status < 303 && request.method === 'POST')
  if (becomesGet) return { ...request, method: 'GET', body: null }
  return request.body instanceof ReadableStream ? undefined : request
}
