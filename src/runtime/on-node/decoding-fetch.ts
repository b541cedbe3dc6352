/**
 * Node's `fetch` decompresses a body, but keeps the headers that describe it as it was sent. Code
 * that copies them would send plain text labelled as compressed, so they are removed, as on Bun.
 */
import { isDecodedByNode } from '../fixes/decoded.ts'

export function removeHeadersOfDecodedBodies(): void {
  const inner = globalThis.fetch
  async function fetch(input: string | URL | Request, init?: RequestInit): Promise<Response> {
    const response = await inner(input, init)
    const encoding = response.headers.get('content-encoding')
    if (encoding === null) return response
    const headers = new Headers(response.headers)
    if (response.body !== null && isDecodedByNode(encoding, process.versions.undici ?? '0')) {
      headers.delete('content-encoding')
      headers.delete('content-length')
    }
    return withHeaders(response, headers)
  }
  Object.assign(globalThis, { fetch })
}

/** The headers of a fetched response are frozen, and a new response would lack its URL. */
function withHeaders(response: Response, headers: Headers): Response {
  const clone = response.clone.bind(response)
  const flags = { configurable: true, writable: true }
  return Object.defineProperties(response, {
    headers: { ...flags, value: headers },
    clone: { ...flags, value: () => withHeaders(clone() as Response, new Headers(headers)) },
  })
}
