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

/** Node's `fetch` decodes a list of codings if it knows all. It has zstd since undici 7.11. */
export function isDecodedByNode(encoding: string, undiciVersion: string): boolean {
  const [major = 0, minor = 0] = undiciVersion.split('.').map(Number)
  const hasZstd = major > 7 || (major === 7 && minor >= 11)
  const known = ['gzip', 'x-gzip', 'deflate', 'br', ...(hasZstd ? ['zstd'] : [])]
  return encoding.split(',').every(coding => known.includes(coding.trim().toLowerCase()))
}
