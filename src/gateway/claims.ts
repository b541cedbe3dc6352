/** The headers that fnd does not read, but from which programs learn about their client. Pure. */
import type { Caller } from './forwarded.ts'

const addressNames: readonly string[] = [
  'cf-connecting-ip',
  'client-ip',
  'fastly-client-ip',
  'fly-client-ip',
  'forwarded-for',
  'proxy-client-ip',
  'true-client-ip',
  'wl-proxy-client-ip',
  'x-appengine-user-ip',
  'x-client-ip',
  'x-cluster-client-ip',
  'x-envoy-external-address',
  'x-forwarded',
  'x-original-forwarded-for',
]

/** The names for the scheme, port and server that a client has used. */
const originNames: readonly string[] = [
  'cf-visitor',
  'cloudfront-forwarded-proto',
  'cloudfront-viewer-address',
  'front-end-https',
  'x-forwarded-port',
  'x-forwarded-protocol',
  'x-forwarded-scheme',
  'x-forwarded-server',
  'x-forwarded-ssl',
  'x-scheme',
  'x-url-scheme',
]

export const claimNames: readonly string[] = [...addressNames, ...originNames]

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
