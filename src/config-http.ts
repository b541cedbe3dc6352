/** Settings for trusted proxies and CORS. */
import { BlockList, isIP } from 'node:net'
import type { Reader } from './config-reader.ts'

export interface ProxyConfig {
  /** Whether the operator named this address as that of a proxy; undefined where there is none. */
  readonly isNamed: ((address: string) => boolean) | undefined
  /** Connections of those proxies begin with a PROXY header. */
  readonly hasProtocol: boolean
}

export function readProxies(read: Reader): ProxyConfig {
  const networks = new BlockList()
  const texts = read.list(['FND_TRUSTED_PROXIES'])
  for (const text of texts) {
    const [address = '', bits] = text.split('/')
    const version = isIP(address)
    const bitsMax = version === 6 ? 128 : 32
    const prefix = bits === undefined ? bitsMax : /^\d{1,3}$/.test(bits) ? Number(bits) : -1
    if (version === 0 || prefix < 0 || prefix > bitsMax) {
      read.faults.push(
        `FND_TRUSTED_PROXIES: "${text}" is no address or network, such as 10.0.0.7 or 10.0.0.0/24`,
      )
    } else networks.addSubnet(address, prefix, version === 6 ? 'ipv6' : 'ipv4')
  }
  const hasProtocol = read.flag(['FND_PROXY_PROTOCOL'])
  if (hasProtocol && texts.length === 0) {
    read.faults.push('FND_PROXY_PROTOCOL: name the proxies that speak it in FND_TRUSTED_PROXIES')
  }
  const isNamed = (address: string) => {
    const version = isIP(address)
    return version !== 0 && networks.check(address, version === 6 ? 'ipv6' : 'ipv4')
  }
  return { isNamed: texts.length === 0 ? undefined : isNamed, hasProtocol }
}

export interface CorsConfig {
  /** As browsers send them in `Origin`, or `*`. */
  readonly origins: readonly string[]
  readonly headers: readonly string[]
}

export function readCors(read: Reader): CorsConfig {
  return {
    origins: read.list(['FND_CORS_ORIGINS', 'FN_API_CORS_ORIGINS']).flatMap(text => {
      const origin = originOf(text)
      if (origin !== undefined) return [origin]
      read.faults.push(
        `FND_CORS_ORIGINS: "${text}" is no origin that a browser sends, ` +
          'such as https://app.example or http://localhost:3000; * stands for all',
      )
      return []
    }),
    headers: read.list(['FND_CORS_HEADERS', 'FN_API_CORS_HEADERS']),
  }
}

/** The origin as browsers write it; undefined for what none would send. */
function originOf(text: string): string | undefined {
  if (text === '*' || text === 'null') return text
  const match = /^([a-z][a-z\d+.-]*):\/\/[^\s/?#*@\\]+\/?$/i.exec(text)
  if (match === null || !URL.canParse(text)) return undefined
  const { origin } = new URL(text)
  // Apps and extensions have schemes of their own, for which `URL` knows no origin.
  return origin === 'null' ? text.replace(/\/$/, '') : origin
}
