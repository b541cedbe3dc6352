/**
 * The caller's address, scheme and host: from the connection, or from the headers of trusted
 * proxies (RFC 7239 and X-Forwarded-*). Pure.
 */
import type { HttpRequest } from '../http/server/request.ts'

export const forwardedNames = [
  'x-forwarded-for',
  'x-forwarded-proto',
  'x-forwarded-host',
  'forwarded',
] as const

/** The forwarding headers of a request, as received. */
export type ForwardedHeaders = { readonly [name in (typeof forwardedNames)[number]]?: string }

/** Tells who makes a request. */
export class Callers {
  /** Whether the URL of a request is the one that its caller typed, unless a header says more. */
  readonly isPlain: boolean
  readonly #rules: CallerRules
  readonly #peerOf: (request: HttpRequest) => string

  constructor(rules: CallerRules, peerOf: (request: HttpRequest) => string) {
    this.isPlain = rules.isTls !== true && !/^https:/i.test(rules.publicUrl)
    this.#rules = rules
    this.#peerOf = peerOf
  }

  /** The peer address of the connection. */
  addressOf(request: HttpRequest): string {
    const peer = this.#peerOf(request)
    return peer.includes(':') ? bareAddress(peer) : peer
  }

  /** `host` is that of the request's URL. */
  of(request: HttpRequest, host: string, said: ForwardedHeaders = {}): Caller {
    return callerFrom(said, this.addressOf(request), host, this.#rules)
  }
}

export interface CallerRules {
  /** Whether this address is that of a proxy; undefined where the operator named none. */
  readonly isProxy: ((address: string) => boolean) | undefined
  /** The server's public URL, or `''`. */
  readonly publicUrl: string
  /** The listener itself speaks TLS. */
  readonly isTls?: boolean
}

/** How a function is to see its caller. */
export interface Caller {
  /** Scheme and host are those of the URL that the caller used. */
  readonly scheme: string
  readonly host: string
  readonly headers: ForwardedHeaders
}

/** `peer` is where the connection comes from, `host` what the request names. */
export function callerFrom(
  said: ForwardedHeaders,
  peer: string,
  host: string,
  { isProxy, publicUrl, isTls }: CallerRules,
): Caller {
  const isPublic = publicUrl.toLowerCase() === `https://${host.toLowerCase()}`
  const scheme = isTls === true || isPublic ? 'https' : 'http'
  const own = { 'x-forwarded-proto': scheme, 'x-forwarded-host': host }
  if (isProxy === undefined) {
    // Nothing is believed, but what stands before the last address passes, as from proxy to proxy.
    const before = said['x-forwarded-for']
    const addresses = before === undefined ? peer : `${before}, ${peer}`
    return { scheme, host, headers: { ...own, ...said, 'x-forwarded-for': addresses } }
  }
  if (!isProxy(peer)) return { scheme, host, headers: { ...own, 'x-forwarded-for': peer } }
  return callerBehind(said, peer, { scheme, host }, isProxy)
}

function callerBehind(
  said: ForwardedHeaders,
  peer: string,
  own: { readonly scheme: string; readonly host: string },
  isProxy: (address: string) => boolean,
): Caller {
  const elements = said.forwarded === undefined ? [] : elementsOf(said.forwarded)
  const listed = said['x-forwarded-for']?.split(',') ?? elements.map(one => one.for ?? 'unknown')
  const chain = [...listed.map(bareAddress), peer]
  // The last that is no proxy is the caller; what stands before it is the caller's own claim.
  const caller = chain.findLastIndex(address => !isProxy(address))
  const proto = (firstOf(said['x-forwarded-proto']) ?? elements[0]?.proto ?? '').toLowerCase()
  const name = firstOf(said['x-forwarded-host']) ?? elements[0]?.host ?? ''
  const scheme = /^https?$/.test(proto) ? proto : own.scheme
  const host = /^([\w.-]+|\[[\da-f:.]+\])(:\d{1,5})?$/i.test(name) ? name : own.host
  const headers = {
    'x-forwarded-for': chain.slice(Math.max(caller, 0)).join(', '),
    'x-forwarded-proto': scheme,
    'x-forwarded-host': host,
    ...(said.forwarded === undefined ? {} : { forwarded: said.forwarded }),
  }
  return { scheme, host, headers }
}

function firstOf(list: string | undefined): string | undefined {
  return list?.split(',', 1)[0]?.trim()
}

interface ForwardedElement {
  readonly for?: string
  readonly proto?: string
  readonly host?: string
}

/** `for=192.0.2.60;proto=https, for="[2001:db8::1]:4711"` */
function elementsOf(text: string): ForwardedElement[] {
  return text.split(',').map(element => {
    const pairs = element.split(';').map(pair => {
      const equals = pair.indexOf('=')
      const value = pair.slice(equals + 1).trim()
      return [pair.slice(0, equals).trim().toLowerCase(), value.replace(/^"(.*)"$/, '$1')]
    })
    return Object.fromEntries(pairs) as ForwardedElement
  })
}

/** An address without port, brackets or the prefix of IPv4-mapped IPv6. */
export function bareAddress(text: string): string {
  const address = text.trim()
  const match = /^\[([^\]]+)\](?::\d+)?$|^(\d+\.\d+\.\d+\.\d+):\d+$/.exec(address)
  return (match?.[1] ?? match?.[2] ?? address).replace(/^::ffff:(?=\d+\.)/i, '')
}
