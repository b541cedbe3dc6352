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

/** Marks a reply that is to get no default `Content-Type`. Callers never see it. */
export const untypedHeader = 'fnd-untyped'

export function isHopByHop(lowerName: string): boolean {
  return hopByHop.has(lowerName)
}

const none: readonly string[] = []
const keepAlive = ['keep-alive']

/** The header names that a `Connection` header declares to be of one connection as well. */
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
