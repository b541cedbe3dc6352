/**
 * The caller's address, scheme and host: from the connection, or from the headers of trusted
 * proxies (RFC 7239 and X-Forwarded-*). Pure.
 */
import type { HttpRequest } from '../http/server/request.ts'
import { isClaim } from './claims.ts'

export const forwardedNames = [
  'x-forwarded-for',
  'x-forwarded-proto',
  'x-forwarded-host',
  'forwarded',
  'x-real-ip',
] as const

export function isForwardingHeader(name: string): boolean {
  return isClaim(name) || forwardedNames.some(one => one === name)
}

/** Whether a request shows that a proxy has relayed it, so that its sender may be anyone. */
export function isRelayed({ headers }: HttpRequest): boolean {
  let isFound = false
  headers.forEach((_, name) => {
    isFound ||= name === 'via' || isForwardingHeader(name)
  })
  return isFound
}

/** The forwarding headers of a request, as received. */
export type ForwardedHeaders = { readonly [name in (typeof forwardedNames)[number]]?: string }

/** Determines the client behind a request. */
export class Callers {
  /** Whether a request without forwarding headers has exactly the URL that the client used. */
  readonly isPlain: boolean
  /** Whether all requests arrive over TLS from the clients themselves. */
  readonly isDirectTls: boolean
  /** Whether a call by id may name the URL that the function sees, as Fn allows. */
  readonly mayChooseUrl: boolean
  readonly #rules: CallerRules
  readonly #peerOf: (request: HttpRequest) => string

  constructor(rules: CallerRules, peerOf: (request: HttpRequest) => string) {
    this.isPlain = rules.isTls !== true && !/^https:/i.test(rules.publicUrl)
    this.isDirectTls = rules.isTls === true && rules.isProxy === undefined
    this.mayChooseUrl =
      rules.isProxy === undefined || rules.proxyHeaders.includes('fn-http-request-url')
    this.#rules = rules
    this.#peerOf = peerOf
  }

  /** The peer address of the connection. */
  addressOf(request: HttpRequest): string {
    const peer = this.#peerOf(request)
    return peer.includes(':') ? bareAddress(peer) : peer
  }

  /** The address of the client, which only a trusted proxy can vouch for. */
  clientOf(request: HttpRequest): string {
    const peer = this.addressOf(request)
    if (this.#rules.isProxy?.(peer) !== true) return peer
    const received = forwardedNames.map(name => [name, request.headers.get(name) ?? undefined])
    return callerFrom(Object.fromEntries(received), peer, '', this.#rules).address ?? peer
  }

  /** `host` is that of the request's URL. */
  of(request: HttpRequest, host: string, received?: ForwardedHeaders): Caller {
    const peer = this.addressOf(request)
    const caller = callerFrom(received ?? {}, peer, host, this.#rules)
    if (received !== undefined && caller.address === undefined)
      this.#rules.onUndeclaredProxy?.(peer)
    return caller
  }
}

export interface CallerRules {
  /** Whether an address is a trusted proxy. Undefined if none is configured. */
  readonly isProxy: ((address: string) => boolean) | undefined
  /** The lower-case names of the headers that proxies write; any other may be the client's. */
  readonly proxyHeaders: readonly string[]
  /** The server's public URL, or `''`. */
  readonly publicUrl: string
  /** Whether the listener itself terminates TLS. */
  readonly isTls?: boolean
  /** Whether the callers are the app's own instances, such as a proxy that names its visitor. */
  readonly isSibling?: boolean
  /** Called for a request with forwarding headers whose peer is not a trusted proxy. */
  readonly onUndeclaredProxy?: (peer: string) => void
}

/** The caller, as the function sees it. */
export interface Caller {
  /** Scheme and host are those of the URL that the caller used. */
  readonly scheme: string
  readonly host: string
  readonly headers: ForwardedHeaders
  /** Set behind a trusted proxy. A function cannot tell from `headers` whether there is one. */
  readonly address?: string | undefined
  readonly isSibling?: boolean
}

/** `peer` is the remote address of the connection, and `host` is the request's `Host`. */
export function callerFrom(
  received: ForwardedHeaders,
  peer: string,
  host: string,
  { isProxy, proxyHeaders, publicUrl, isTls, isSibling }: CallerRules,
): Caller {
  const isPublic = publicUrl.toLowerCase() === `https://${host.toLowerCase()}`
  const scheme = isTls === true || isPublic ? 'https' : 'http'
  const own = { 'x-forwarded-proto': scheme, 'x-forwarded-host': host, 'x-real-ip': peer }
  if (isSibling) {
    const before = received['x-forwarded-for']
    const addresses = before === undefined ? peer : `${before}, ${peer}`
    const headers = { ...own, ...received, 'x-forwarded-for': addresses }
    return { scheme, host, headers, isSibling }
  }
  if (!isProxy?.(peer)) return { scheme, host, headers: { ...own, 'x-forwarded-for': peer } }
  const trusted = (name: keyof ForwardedHeaders) =>
    proxyHeaders.includes(name) ? received[name]?.split(',') : undefined
  return callerBehind(trusted, peer, { scheme, host }, isProxy)
}

/** `trusted` returns the comma-separated values of a header, if the proxies write that header. */
function callerBehind(
  trusted: (name: keyof ForwardedHeaders) => string[] | undefined,
  peer: string,
  own: { readonly scheme: string; readonly host: string },
  isProxy: (address: string) => boolean,
): Caller {
  const elements = trusted('forwarded')
  const listed =
    trusted('x-forwarded-for') ??
    elements?.map(one => elementOf(one).for ?? 'unknown') ??
    trusted('x-real-ip')
  const chain = [...(listed ?? []).map(bareAddress), peer]
  // The last address that is not a proxy is the caller. Earlier ones are the caller's own claims.
  const caller = chain.findLastIndex(address => !isProxy(address))
  const addresses = chain.slice(Math.max(caller, 0))
  // Each proxy appends at most one value to a header, so earlier values are the caller's too.
  const fromProxies = -Math.max(addresses.length - 1, 1)
  const forwarded = elements?.slice(fromProxies)
  const outermost = elementOf(forwarded?.[0] ?? '')
  const proto = trusted('x-forwarded-proto')?.slice(fromProxies)[0]?.trim() ?? outermost.proto ?? ''
  const name = trusted('x-forwarded-host')?.slice(fromProxies)[0]?.trim() ?? outermost.host ?? ''
  const scheme = /^https?$/i.test(proto) ? proto.toLowerCase() : own.scheme
  const host = /^([\w.-]+|\[[\da-f:.]+\])(:\d{1,5})?$/i.test(name) ? name : own.host
  const headers = {
    'x-forwarded-for': addresses.join(', '),
    'x-forwarded-proto': scheme,
    'x-forwarded-host': host,
    'x-real-ip': addresses[0] ?? peer,
    ...(forwarded === undefined ? {} : { forwarded: forwarded.join().trim() }),
  }
  return { scheme, host, headers, address: addresses[0] }
}

interface ForwardedElement {
  readonly for?: string
  readonly proto?: string
  readonly host?: string
}

/** Parses one element of `Forwarded`, such as `for="[2001:db8::1]:4711";proto=https`. */
function elementOf(text: string): ForwardedElement {
  if (text === '') return {}
  const pairs = text.split(';').map(pair => {
    const equals = pair.indexOf('=')
    const value = pair.slice(equals + 1).trim()
    return [pair.slice(0, equals).trim().toLowerCase(), value.replace(/^"(.*)"$/, '$1')]
  })
  return Object.fromEntries(pairs) as ForwardedElement
}

/** An address without port, brackets or the prefix of IPv4-mapped IPv6. */
function bareAddress(text: string): string {
  const address = text.trim()
  const match = /^\[([^\]]+)\](?::\d+)?$|^(\d+\.\d+\.\d+\.\d+):\d+$/.exec(address)
  return (match?.[1] ?? match?.[2] ?? address).replace(/^::ffff:(?=\d+\.)/i, '')
}

/** An IPv6 address gives its /64, since one subscriber has all of that. Others are unchanged. */
export function networkOf(address: string): string {
  if (!address.includes(':')) return address
  const [before = [], after = []] = address.split('::').map(part => (part ? part.split(':') : []))
  const zeros = Array<string>(Math.max(0, 8 - before.length - after.length)).fill('0')
  const groups = [...before, ...zeros, ...after].slice(0, 4)
  return groups.map(group => Number.parseInt(group, 16).toString(16)).join(':')
}
