/** Settings for trusted proxies and CORS. */
import { BlockList, isIP } from 'node:net'
import type { Reader } from './reader.ts'
import { defaultOf } from './variables.ts'

export interface ProxyConfig {
  /** Whether an address is a trusted proxy; undefined if none is configured. */
  readonly isTrusted: ((address: string) => boolean) | undefined
  /** Connections of those proxies begin with a PROXY header. */
  readonly hasProtocol: boolean
  /** The lower-case names of the headers that those proxies write. Only these are trusted. */
  readonly headers: readonly string[]
}

/** nginx, HAProxy and cloud load balancers set these, and pass the others on from the client. */
const usualProxyHeaders = defaultOf('FND_PROXY_HEADERS').toLowerCase().split(', ')
const proxyHeaders = [
  ...usualProxyHeaders,
  'x-forwarded-host',
  'forwarded',
  'x-real-ip',
  'fn-http-request-url',
]

export function readProxies(read: Reader): ProxyConfig {
  const networks = new BlockList()
  const texts = read.list('FND_TRUSTED_PROXIES')
  for (const text of texts) {
    const [address = '', bits] = text.split('/')
    const version = isIP(address)
    const bitsMax = version === 6 ? 128 : 32
    const prefix = bits === undefined ? bitsMax : /^\d{1,3}$/.test(bits) ? Number(bits) : -1
    if (version === 0 || prefix < 0 || prefix > bitsMax) {
      read.errors.push(
        `FND_TRUSTED_PROXIES: "${text}" is not an address or network such as 10.0.0.7 or 10.0.0.0/24`,
      )
    } else networks.addSubnet(address, prefix, version === 6 ? 'ipv6' : 'ipv4')
  }
  const hasProtocol = read.flag('FND_PROXY_PROTOCOL')
  if (hasProtocol && texts.length === 0) {
    read.errors.push('FND_PROXY_PROTOCOL: list the proxies that send it in FND_TRUSTED_PROXIES')
  }
  const isNamed = (address: string) => {
    const version = isIP(address)
    return version !== 0 && networks.check(address, version === 6 ? 'ipv6' : 'ipv4')
  }
  const headers = readProxyHeaders(read, texts.length > 0)
  return { isTrusted: texts.length === 0 ? undefined : isNamed, hasProtocol, headers }
}

function readProxyHeaders(read: Reader, hasProxies: boolean): readonly string[] {
  const names = read.list('FND_PROXY_HEADERS').map(name => name.toLowerCase())
  if (names.length === 0) return usualProxyHeaders
  if (names.join() === 'none') return []
  const unknown = names.find(name => !proxyHeaders.includes(name))
  if (unknown !== undefined) {
    read.errors.push(`FND_PROXY_HEADERS: "${unknown}" is not one of ${proxyHeaders.join(', ')}`)
  } else if (!hasProxies) {
    read.errors.push(
      `FND_PROXY_HEADERS: "${names.join()}" has no effect without FND_TRUSTED_PROXIES`,
    )
  }
  return names
}

export interface CorsConfig {
  /** As browsers send them in `Origin`, or `*`. */
  readonly origins: readonly string[]
  readonly headers: readonly string[]
}

export function readCors(read: Reader): CorsConfig {
  return {
    origins: read.list('FND_CORS_ORIGINS').flatMap(text => {
      const origin = originOf(text)
      if (origin !== undefined) return [origin]
      read.errors.push(
        `FND_CORS_ORIGINS: "${text}" is not an origin ` +
          'such as https://app.example or http://localhost:3000; * allows all',
      )
      return []
    }),
    headers: read.list('FND_CORS_HEADERS'),
  }
}

/** Normalises an origin as browsers send it; undefined if it is invalid. */
function originOf(text: string): string | undefined {
  if (text === '*' || text === 'null') return text
  const match = /^([a-z][a-z\d+.-]*):\/\/[^\s/?#*@\\]+\/?$/i.exec(text)
  if (match === null || !URL.canParse(text)) return undefined
  const { origin } = new URL(text)
  // Mobile apps and extensions have their own schemes, for which `URL` gives no origin.
  return origin === 'null' ? text.replace(/\/$/, '') : origin
}
