/**
 * Headers that belong to one connection, not to the message (RFC 9110 §7.6.1, and those Fn strips):
 * they are never forwarded, in either direction. Lower-case.
 */
export const hopByHopNames = [
  'connection',
  'proxy-connection',
  'keep-alive',
  'proxy-authenticate',
  'proxy-authorization',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
] as const
const hopByHop: ReadonlySet<string> = new Set(hopByHopNames)

/** Marks a response that must not get a default `Content-Type`. Callers never see it. */
export const untypedHeader = 'fnd-untyped'

export function isHopByHop(lowerName: string): boolean {
  return hopByHop.has(lowerName)
}

const none: readonly string[] = []
const keepAlive = ['keep-alive']

/** The names that a `Connection` header declares to be hop-by-hop as well. */
export function connectionOptions(value: string | null | undefined): readonly string[] {
  if (value === null || value === undefined || value === '') return none
  if (value === 'keep-alive') return keepAlive
  return value.split(',').map(part => part.trim().toLowerCase())
}

/** The value of a header, '' when there is none. */
export function headerOf(headers: readonly string[], lowerName: string): string {
  for (let i = 0; i < headers.length; i += 2) {
    if (headers[i]?.toLowerCase() === lowerName) return headers[i + 1] ?? ''
  }
  return ''
}

/** The `connectionOptions` of all headers with the given name; a response may have several. */
export function connectionOptionsIn(
  headers: readonly string[],
  lowerName: string,
): readonly string[] {
  let options = none
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] ?? ''
    if (name.length !== lowerName.length || name.toLowerCase() !== lowerName) continue
    options = options.concat(connectionOptions(headers[i + 1]))
  }
  return options
}

/** The header lines of `103 Early Hints` that browsers act on. */
export function hintLines(headers: readonly string[]): string {
  let lines = ''
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] ?? ''
    if (/^(link|content-security-policy)$/i.test(name)) lines += `${name}: ${headers[i + 1]}\r\n`
  }
  return lines
}
