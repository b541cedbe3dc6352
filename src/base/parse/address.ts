/** Parses and formats network addresses. */

export interface Address {
  /** A host name or an IP address; IPv6 has no brackets here. */
  readonly host: string
  readonly port: number
}

/** The grammar that all parsers share: `host` or `[v6]`, optionally followed by `:port`. */
function splitAddress(text: string) {
  const match = /^(?:\[([^\]]+)\]|([^:]*))(?::(\d{1,5}))?$/.exec(text)
  if (match === null) return undefined
  const [, ipv6, name = '', digits] = match
  const port = digits === undefined ? undefined : Number(digits)
  if (port !== undefined && port > 65_535) return undefined
  const isValidHost = ipv6 === undefined ? /^[\w.-]+$/.test(name) : /^[\da-f:.]+$/i.test(ipv6)
  return { host: ipv6 ?? name, port, isValidHost }
}

/** Parses an address to connect to: `host`, `host:port`, `[v6]` or `[v6]:port`. */
export function parseAddress(text: string, portDefault: number): Address | undefined {
  const parts = splitAddress(text)
  return parts?.isValidHost ? { host: parts.host, port: parts.port ?? portDefault } : undefined
}

export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/**
 * Parses an address to listen on: `host:port`, `:port`, `port` or `[v6]:port`. The operating system
 * checks the host, which may have a zone as in `[fe80::1%eth0]`.
 */
export function parseListen(text: string): Address | undefined {
  const parts = splitAddress(/^\d+$/.test(text) ? `:${text}` : text)
  if (parts?.port === undefined) return undefined
  return { host: parts.host || '0.0.0.0', port: parts.port }
}

/** Whether `text` is an address that can follow `http://`, with no port that starts with 0. */
export function isHostPort(text: string): boolean {
  const address = parseAddress(text, 80)
  if (address === undefined || address.host.length > 253 || /:0\d*$/.test(text)) return false
  return URL.canParse(`http://${text}`)
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127\.\d+\.\d+\.\d+$/.test(host)
}

/** Formats an address that was bound, and says what a wildcard means. */
export function describeListen(address: Address): string {
  return formatAddress(address) + (isEveryAddress(address.host) ? ' (all addresses)' : '')
}

export function isEveryAddress(host: string): boolean {
  return host === '0.0.0.0' || /^[0:]*:[0:]*$/.test(host)
}
