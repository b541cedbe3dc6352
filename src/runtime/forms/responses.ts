/** Takes the `Response` of a handler, whichever implementation of that class has made it. */
import { builtins } from '#builtins'
import { allowsBody } from './statuses.ts'

const decodedCodings = /^(?:(?:x-)?gzip|(?:x-)?deflate|br|zstd)$/i

/** A response whose headers the runtime may change; undefined if the value is no response. */
export function responseIn(value: unknown): Response | undefined {
  if (value instanceof Response) return builtins.isEditable(value) ? value : copyOf(value)
  return isOfPackage(value) ? copyOf(value) : undefined
}

/** undici, node-fetch and the servers of Yoga have classes of their own. */
function isOfPackage(value: unknown): value is Response {
  const { arrayBuffer, status, headers } = (value ?? {}) as Partial<Response>
  return typeof arrayBuffer === 'function' && typeof status === 'number' && headers !== undefined
}

function copyOf(response: Response): Response {
  const { status, url } = response
  const headers = new Headers()
  for (const [name, value] of response.headers) if (name !== 'set-cookie') headers.set(name, value)
  for (const line of cookiesOf(response.headers)) headers.append('set-cookie', line)
  // A client has decompressed the body, but has kept the headers that describe it as it was sent.
  if (url && decodedCodings.test(headers.get('content-encoding') ?? '')) {
    headers.delete('content-encoding')
    headers.delete('content-length')
  }
  return new Response(allowsBody(status) ? response.body : null, { status, headers })
}

/** node-fetch has `raw` in place of `getSetCookie`. */
function cookiesOf(headers: Headers & { raw?(): Record<string, string[]> }): readonly string[] {
  return headers.getSetCookie?.() ?? headers.raw?.()['set-cookie'] ?? []
}

/** Unlike Node's `Response.redirect`, this takes a relative location. */
export function redirectResponse(location: string | URL, status = 302): Response {
  return new Response(null, { status, headers: { location: String(location) } })
}
