/**
 * Whether Bun's `fetch` has decoded the body of a response with this `Content-Encoding`. It decodes
 * a single coding that it knows, and passes any other body on as it arrived.
 */
export function isDecodedByFetch(encoding: string, method: string): boolean {
  if (method.toUpperCase() === 'HEAD') return false
  const codings = encoding.toLowerCase().split(/\s*,\s*/)
  const [only = '', ...others] = codings.filter(coding => coding !== 'identity')
  return others.length === 0 && ['gzip', 'x-gzip', 'deflate', 'br', 'zstd'].includes(only)
}
