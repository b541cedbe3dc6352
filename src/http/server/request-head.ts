/**
 * Parses the head of a request (RFC 9112). Pure. Whatever a proxy in front could frame differently
 * is refused: bare line feeds, folded lines, two lengths, a length beside a transfer coding.
 */
import { knownMethods } from '../../model/routing/methods.ts'
import { connectionOptions } from '../headers.ts'
import { isOrdinaryTarget } from '../request-target.ts'
import { withoutBlanks } from '../wire.ts'

export type Scheme = 'http' | 'https'

export interface RequestHead {
  readonly method: string
  /**
   * Absolute, and normalised up to its query; `localhost` for a host that no URL can have; no path
   * for `*`.
   */
  readonly url: string
  readonly headers: RequestHeaders
  readonly framing: number | 'chunked'
  readonly isHttp10: boolean
  readonly isKeepAlive: boolean
}

export const requestErrors = {
  syntax: [400, 'The request is not valid HTTP/1.1'],
  target: [400, 'The request target must be a path or a URL'],
  header: [400, 'A header line is malformed'],
  host: [400, 'Host must be given once, as a name or address with an optional port'],
  length: [400, 'Content-Length must be one number, and excludes Transfer-Encoding'],
  chunk: [400, 'The chunked body is malformed'],
  unframed: [400, 'Transfer-Encoding must end with chunked'],
  slow: [408, 'The request head took too long to arrive'],
  long: [414, 'The request target is too long'],
  size: [431, "The request headers are too large; in a browser, delete this site's cookies"],
  method: [501, 'The method is unknown; methods are in capitals'],
  tunnel: [501, 'CONNECT is not supported: fnd opens no tunnels'],
  coding: [501, 'Only the transfer coding chunked is supported'],
  memory: [503, 'The node has no memory to spare for this upload; try again'],
  version: [505, 'The HTTP version is not supported; use HTTP/1.1'],
} as const

export type RequestErrorKind = keyof typeof requestErrors

/** Fields by their lower-case names. A list, because `Headers` costs a hot call microseconds. */
export class RequestHeaders {
  readonly #names: string[] = []
  readonly #values: string[] = []

  get(name: string): string | null {
    const at = this.#names.indexOf(name.toLowerCase())
    return at === -1 ? null : (this.#values[at] ?? null)
  }

  has(name: string): boolean {
    return this.#names.includes(name.toLowerCase())
  }

  forEach(visit: (value: string, name: string) => void): void {
    for (let at = 0; at < this.#names.length; at++) {
      visit(this.#values[at] ?? '', this.#names[at] ?? '')
    }
  }

  append(name: string, value: string): void {
    const at = this.#names.indexOf(name)
    if (at === -1) {
      this.#names.push(name)
      this.#values.push(value)
    } else this.#values[at] += (name === 'cookie' ? '; ' : ', ') + value
  }

  delete(name: string): void {
    const at = this.#names.indexOf(name)
    if (at === -1) return
    this.#names.splice(at, 1)
    this.#values.splice(at, 1)
  }
}

export const headersMax = 198
const requestLine = /[\w!#$%&'*+.^`|~-]+ [!-~\x80-\xff]+ HTTP\/\d\.\d\r\n/y
const headerLine = /[\w!#$%&'*+.^`|~-]+:[\t -~\x80-\xff]*\r\n/y
const versionLength = ' HTTP/1.1\r\n'.length

/** `text` is Latin-1, with the end of each line, and without the final empty one. */
export function parseRequestHead(text: string, scheme: Scheme): RequestHead | RequestErrorKind {
  requestLine.lastIndex = 0
  if (!requestLine.test(text)) return 'syntax'
  const lineEnd = requestLine.lastIndex
  if (text[lineEnd - 5] !== '1') return 'version'
  const isHttp10 = text[lineEnd - 3] === '0'
  const method = methodOf(text)
  const headers = parseHeaders(text, lineEnd)
  if (typeof headers === 'string') return headers
  const target = text.slice(method.length + 1, lineEnd - versionLength)
  return completeHead({ method, target, scheme, isHttp10 }, headers)
}

interface RequestLine {
  readonly method: string
  readonly target: string
  readonly scheme: Scheme
  readonly isHttp10: boolean
}

/** The checks that all versions of HTTP share. Only the characters have been checked before. */
export function completeHead(
  { method, target: sent, scheme, isHttp10 }: RequestLine,
  headers: RequestHeaders,
): RequestHead | RequestErrorKind {
  if (!knownMethods.has(method)) return method === 'CONNECT' ? 'tunnel' : 'method'
  if (!isHttp10 && !headers.has('host')) return 'host'
  // HTTP/1.0 has no interim responses (RFC 9110 §7.8).
  if (isHttp10) headers.delete('upgrade')
  const target = sent[0] === '/' ? sent : originFormOf(method, sent, headers)
  if (target === undefined) return 'target'
  const origin = originOf(scheme, headers.get('host') ?? '')
  if (origin === undefined) return 'host'
  const url = urlOf(origin, target)
  if (url === undefined) return 'target'
  const framing = framingOf(headers, isHttp10)
  if (typeof framing === 'string' && framing !== 'chunked') return framing
  const options = connectionOptions(headers.get('connection'))
  const isKeepAlive = !options.includes('close') && (!isHttp10 || options.includes('keep-alive'))
  return { method, url, headers, framing, isHttp10, isKeepAlive }
}

/** Whether an unfinished head is already invalid, as the start of a TLS handshake is. */
export function isInvalidPrefix(text: string): boolean {
  return /[^\t\r\n -~\x80-\xff]|[^\r]\n/.test(text)
}

function parseHeaders(text: string, from: number): RequestHeaders | RequestErrorKind {
  const headers = new RequestHeaders()
  for (let at = from, count = 0; at < text.length; at = headerLine.lastIndex, count++) {
    if (count === headersMax) return 'size'
    headerLine.lastIndex = at
    if (!headerLine.test(text)) return 'header'
    const colon = text.indexOf(':', at)
    const name = nameOf(text, at, colon)
    const value = withoutBlanks(text, colon + 1, headerLine.lastIndex - 2)
    if (name === 'host' && headers.has(name)) return 'host'
    if (name !== 'content-length' || headers.get(name) !== value) headers.append(name, value)
  }
  return headers
}

function methodOf(text: string): string {
  if (text.startsWith('GET ')) return 'GET'
  return text.startsWith('POST ') ? 'POST' : text.slice(0, text.indexOf(' '))
}

/** Recent header names by first letter and length: new strings cost more than the parsing. */
const recentNames = Array.from({ length: 256 }, () => ({ sent: '', lower: '' }))

function nameOf(text: string, from: number, to: number): string {
  const slot = (text.charCodeAt(from) * 31 + to - from) & 255
  const known = recentNames[slot]
  if (known?.sent.length === to - from && text.startsWith(known.sent, from)) return known.lower
  const sent = text.slice(from, to)
  const lower = sent.toLowerCase()
  recentNames[slot] = { sent, lower }
  return lower
}

function framingOf(
  headers: RequestHeaders,
  isHttp10: boolean,
): number | 'chunked' | RequestErrorKind {
  const length = headers.get('content-length')
  const coding = headers.get('transfer-encoding')
  if (length !== null) return coding === null && /^\d{1,15}$/.test(length) ? +length : 'length'
  if (coding === null) return 0
  if (isHttp10) return 'syntax'
  if (/^[ \t,]*chunked[ \t,]*$/i.test(coding)) return 'chunked'
  return /,[ \t]*chunked$/i.test(coding) ? 'coding' : 'unframed'
}

/** The host of an absolute target replaces the header (RFC 9112 §3.2.2). */
function originFormOf(method: string, target: string, headers: RequestHeaders): string | undefined {
  if (method === 'OPTIONS' && target === '*') return ''
  const [, host, rest] = /^https?:\/\/([^/?#]+)\/?(.*)$/i.exec(target) ?? []
  if (host === undefined) return undefined
  headers.delete('host')
  headers.append('host', host)
  return `/${rest}`
}

function urlOf(origin: string, target: string): string | undefined {
  if (isOrdinaryTarget(target)) return origin + target
  const escaped = (byte: string) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`
  const ascii = target.replace(/[\x80-\xff]/g, escaped)
  // A URL would escape quotes in the query, and so break a signature over it (RFC 9110 §7.7).
  const pathEnd = ascii.search(/\?|$/)
  return URL.parse(origin + ascii.slice(0, pathEnd))?.href.concat(ascii.slice(pathEnd))
}

const hostAndPort = /^(?:\[[\w:.%~-]+\]|[\w.~%!$&'()*+,;=-]*)(?::\d*)?$/
let lastOrigin = { scheme: '', host: '', origin: '' }

function originOf(scheme: Scheme, host: string): string | undefined {
  if (lastOrigin.host !== host || lastOrigin.scheme !== scheme) {
    if (!hostAndPort.test(host)) return undefined
    const url = /^[\w.:[\]~-]+$/.test(host) ? URL.parse(`${scheme}://${host}`) : null
    lastOrigin = { scheme, host, origin: url?.origin ?? `${scheme}://localhost` }
  }
  return lastOrigin.origin
}
