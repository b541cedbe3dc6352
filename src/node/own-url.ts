/** Chooses the address at which instances reach fnd, which they get as `FND_URL`. */
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os'
import type { Config } from '../config/config.ts'
import { isSystemError } from '../linux/errors.ts'

type ListenConfig = Pick<Config, 'host' | 'publicUrl'> & {
  readonly proxies: Pick<Config['proxies'], 'hasProtocol'>
}
type Interfaces = NodeJS.Dict<Pick<NetworkInterfaceInfo, 'address' | 'family' | 'internal'>[]>

export interface OwnUrls {
  readonly process: string
  /** Undefined if fnd listens on loopback only, which a container cannot reach. */
  readonly container: string | undefined
}

/** `localUrl` is the listener's URL for clients on this machine. */
export function ownUrlsOf(
  { host, publicUrl, proxies }: ListenConfig,
  localUrl: string,
  interfaces: () => Interfaces = hostInterfaces,
): OwnUrls {
  // A certificate does not name the local address, and a function sends no PROXY header.
  const isDirect = localUrl.startsWith('http:') && !proxies.hasProtocol
  return {
    process: isDirect ? localUrl : publicUrl || localUrl,
    // The host may get its addresses after fnd has started, as when Docker starts later.
    get container() {
      return publicUrl || urlBeyondLoopback(localUrl, host, interfaces)
    },
  }
}

function urlBeyondLoopback(localUrl: string, host: string, interfaces: () => Interfaces) {
  const url = new URL(localUrl)
  if (host !== '0.0.0.0' && host !== '::') {
    return /^(?:localhost$|127\.|\[::1\]$)/.test(url.hostname) ? undefined : localUrl
  }
  const all = interfaces()
  const found = [all.docker0, ...Object.values(all)]
    .flatMap(addresses => addresses ?? [])
    .find(({ family, internal }) => family === 'IPv4' && !internal)
  if (found === undefined) return undefined
  url.hostname = found.address
  return url.origin
}

/** Empty where the host denies netlink sockets. */
function hostInterfaces(): Interfaces {
  try {
    return networkInterfaces()
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return {}
  }
}
