/**
 * Keeps `fetch` to the schemes that it has on Node. Bun also reads `file:` from the disk and `s3:`
 * with the app's credentials, which an app that fetches URLs for its visitors would hand out. Bun
 * itself follows redirects only to HTTP.
 */

const webSchemes = /^(?:https?|data|blob):/i
const fileAdvice = 'fetch does not read file: URLs; read files with node:fs'

export function refuseOtherSchemes(): void {
  const native = globalThis.fetch
  globalThis.fetch = Object.assign(withWebSchemes(native), native)
}

export function withWebSchemes<Input, Init, Result>(
  native: (input: Input, init?: Init) => Promise<Result>,
): (input: Input, init?: Init) => Promise<Result> {
  return function fetch(input, init) {
    if (typeof input === 'string' && webSchemes.test(input)) return native(input, init)
    try {
      checkScheme(input)
    } catch (error) {
      return Promise.reject(error)
    }
    return native(input, init)
  }
}

/** Bun takes the text of any value, or else one of its fields, as in an object from a JSON body. */
function checkScheme(input: unknown): void {
  const { url, href } = Object(input) as { url?: unknown; href?: unknown }
  for (const candidate of [input, url, href]) {
    // The parser drops spaces and control characters, as Bun's own does.
    const protocol = URL.parse(String(candidate))?.protocol
    if (protocol === undefined || webSchemes.test(protocol)) continue
    const reason = protocol === 'file:' ? fileAdvice : 'unknown scheme'
    throw new TypeError('fetch failed', { cause: new Error(reason) })
  }
}
