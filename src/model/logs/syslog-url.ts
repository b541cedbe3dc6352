/** Parses an app's `syslog_url`. Pure. */

export type SyslogTarget = {
  /** The URL as it was given, for messages. */
  readonly url: string
} & (
  | { readonly transport: 'udp' | 'tcp' | 'tls'; readonly host: string; readonly port: number }
  | { readonly transport: 'unix' | 'unixgram'; readonly path: string }
)

export type SyslogFormat = 'rfc5424' | 'rfc3164'

export type SyslogUrlResult =
  | { readonly ok: true; readonly target: SyslogTarget }
  /** In the error message, `reason` follows the URL. */
  | { readonly ok: false; readonly reason: string }

/** Fn's schemes, in the order in which its message names them. */
const syslogSchemes = ['tcp', 'udp', 'unix', 'unixgram', 'tcp+tls'] as const

/** IANA's syslog ports (RFC 5426 and 5425). 514 is commonly used for TCP as well. */
const plainPort = 514
const tlsPort = 6514
/** `sun_path` holds 108 bytes with the NUL at its end. */
const pathBytesMax = 107
/** The machine's own logger: a datagram socket, at which journald parses only RFC 3164. */
const systemLog = '/dev/log'

export function syslogFormat(target: SyslogTarget): SyslogFormat {
  const named = new URL(target.url).searchParams.get('format') as SyslogFormat | null
  return named ?? ('path' in target && target.path === systemLog ? 'rfc3164' : 'rfc5424')
}

/** Whether a line feed ends each message of a stream, in place of a length before it. */
export function usesLineFeeds(target: SyslogTarget): boolean {
  return new URL(target.url).searchParams.get('framing') === 'lf'
}

export function parseSyslogUrl(url: string): SyslogUrlResult {
  const scheme = /^([A-Za-z][A-Za-z0-9+.-]*):/.exec(url)?.[1]?.toLowerCase()
  const known = syslogSchemes.find(name => name === scheme)
  if (known === undefined) {
    return invalid(`invalid scheme, only [${syslogSchemes.join(', ')}] are supported`)
  }
  const parsed = URL.canParse(url) ? new URL(url) : undefined
  if (parsed === undefined) return invalid('not a URL')
  if (`${parsed.username}${parsed.password}${parsed.hash}` !== '') {
    return invalid('it must not contain a user or a fragment')
  }
  const pairs = parsed.search === '' ? [] : parsed.search.slice(1).split('&')
  const isRepeated = new Set(parsed.searchParams.keys()).size < pairs.length
  if (isRepeated || !pairs.every(pair => /^(?:format=rfc(?:3164|5424)|framing=lf)$/.test(pair))) {
    return invalid('the query may have format=rfc5424 or format=rfc3164, and framing=lf')
  }
  if (parsed.searchParams.has('framing') && (known === 'udp' || known === 'unixgram')) {
    return invalid('datagrams have no framing')
  }
  return known === 'unix' || known === 'unixgram'
    ? socketTarget(url, known, parsed)
    : hostTarget(url, known === 'tcp+tls' ? 'tls' : known, parsed)
}

function hostTarget(url: string, transport: 'udp' | 'tcp' | 'tls', parsed: URL): SyslogUrlResult {
  // The URL keeps the brackets of an IPv6 address; sockets want none.
  const host = tryDecode(parsed.hostname)?.replace(/^\[(.*)\]$/, '$1')
  if (host === undefined || host === '') return invalid(`no host, as in ${parsed.protocol}//host`)
  if (!/^[\w.:-]+$/.test(host)) return invalid('invalid host')
  if (parsed.pathname !== '' && parsed.pathname !== '/')
    return invalid('it must not contain a path')
  const port = parsed.port === '' ? defaultPort(transport) : Number(parsed.port)
  if (port === 0) return invalid('the port must not be 0')
  return { ok: true, target: { url, transport, host, port } }
}

function defaultPort(transport: 'udp' | 'tcp' | 'tls'): number {
  return transport === 'tls' ? tlsPort : plainPort
}

function socketTarget(url: string, transport: 'unix' | 'unixgram', parsed: URL): SyslogUrlResult {
  const path = tryDecode(parsed.pathname)
  if (parsed.host !== '' || path === undefined || !/^\/./.test(path)) {
    return invalid(`no absolute path, as in ${parsed.protocol}///dev/log`)
  }
  if (path.includes('\0')) return invalid('invalid path')
  if (new TextEncoder().encode(path).length > pathBytesMax) {
    return invalid(`the path is longer than ${pathBytesMax} bytes`)
  }
  return { ok: true, target: { url, transport: path === systemLog ? 'unixgram' : transport, path } }
}

function invalid(reason: string): SyslogUrlResult {
  return { ok: false, reason }
}

/** `undefined` for invalid percent-encoding. */
function tryDecode(text: string): string | undefined {
  try {
    return decodeURIComponent(text)
  } catch (cause) {
    if (cause instanceof URIError) return undefined
    throw cause
  }
}
