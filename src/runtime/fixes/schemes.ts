/**
 * Keeps `fetch` to the schemes that it has on Node. Bun also reads `file:` from the disk and `s3:`
 * with the app's credentials, which an app that fetches URLs for its visitors would hand out. Bun
 * itself follows redirects only to HTTP.
 */

const webSchemes = /^(?:https?|data|blob):/i
const fileAdvice = 'fetch does not read file: URLs; read files with node:fs'

export function refuseOtherSchemes(): void {
  const native = globalThis.fetch
  function fetch(input: string | URL | Request, init?: BunFetchRequestInit): Promise<Response> {
    if (typeof input === 'string' && webSchemes.test(input)) return native(input, init)
    try {
      checkScheme(input)
    } catch (error) {
      return Promise.reject(error)
    }
    return native(input, init)
  }
  globalThis.fetch = Object.assign(fetch, native)
}

/** Bun takes the text of any value, or else its field `url`, as in an object from a JSON body. */
function checkScheme(input: unknown): void {
  for (const candidate of [input, (input as Partial<Request> | undefined)?.url]) {
    // The parser drops spaces and control characters, as Bun's own does.
    const protocol = URL.parse(String(candidate))?.protocol
    if (protocol === undefined || webSchemes.test(protocol)) continue
    const reason = protocol === 'file:' ? fileAdvice : 'unknown scheme'
    throw new TypeError('fetch failed', { cause: new Error(reason) })
  }
}
