/** The headers that fnd does not read, but from which programs learn about their client. Pure. */

/** What is known of the caller. `forwarded.ts` finds it out. */
interface Caller {
  readonly headers: { readonly 'x-real-ip'?: string }
  readonly address?: string | undefined
  readonly isSibling?: boolean
}

const addressNames: readonly string[] = [
  'cf-connecting-ip',
  'cf-connecting-ipv6',
  'client-ip',
  'do-connecting-ip',
  'fastly-client-ip',
  'fly-client-ip',
  'forwarded-for',
  'proxy-client-ip',
  'true-client-ip',
  'wl-proxy-client-ip',
  'x-appengine-user-ip',
  'x-azure-clientip',
  'x-client-ip',
  'x-cluster-client-ip',
  'x-envoy-external-address',
  'x-forwarded',
  'x-nf-client-connection-ip',
  'x-original-forwarded-for',
  'x-originating-ip',
  'x-remote-addr',
  'x-remote-ip',
  'x-vercel-forwarded-for',
]

/** The names for the scheme, port, server and path that a client has used. */
const originNames: readonly string[] = [
  'cf-visitor',
  'cloudfront-forwarded-proto',
  'cloudfront-viewer-address',
  'fastly-ssl',
  'fly-forwarded-port',
  'fly-forwarded-proto',
  'fly-forwarded-ssl',
  'front-end-https',
  'x-arr-ssl',
  'x-host',
  'x-original-host',
  'x-original-proto',
  'x-original-uri',
  'x-original-url',
  'x-rewrite-url',
  'x-scheme',
  'x-url-scheme',
]

export const claimNames: readonly string[] = [...addressNames, ...originNames]

/** Proxies have many more names with this prefix, such as `X-Forwarded-Port` and `-User`. */
export const claimPrefix = 'x-forwarded-'

export function isClaim(name: string): boolean {
  return name.startsWith(claimPrefix) || claimNames.includes(name)
}

/**
 * Returns the value that the function gets, if any. An address is corrected even behind a trusted
 * proxy, because a proxy passes on the headers that it does not know.
 */
export function checkedClaim(name: string, value: string, caller: Caller): string | undefined {
  if (caller.isSibling) return value
  if (addressNames.includes(name)) return caller.headers['x-real-ip']
  const isBehindTrustedProxy = caller.address !== undefined
  return isBehindTrustedProxy ? value : undefined
}
