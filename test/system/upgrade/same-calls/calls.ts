/** Random calls: the way in, the request, and the result that the handler is to give. */
import { knownMethods } from '../../../../src/model/routing/methods.ts'
import type { Choices } from './choices.ts'
import { type Field, type Order, orderFrom } from './orders.ts'
import type { Sample } from './samples.ts'

export type Way = (typeof ways)[number]

export interface Call {
  readonly way: Way
  /** `proxy` is a trusted proxy, and `peer` a node that forwards the call. */
  readonly via: 'direct' | 'proxy' | 'peer'
  readonly mode: 'sync' | 'detached' | 'handshake'
  readonly method: string
  /** The path and query, in which `FN_ID` stands for the function's id; or a schedule's name. */
  readonly target: string
  readonly version: '1.0' | '1.1'
  readonly headers: readonly Field[]
  readonly body: keyof typeof bodies
  readonly framing: 'length' | 'chunked' | 'none'
  /** The handler returns before it has reported, and without a promise if it can. */
  readonly isImmediate: boolean
  readonly order: Order
}

const ways = [
  ...(['default', 'exact', 'prefix', 'parameters', 'host', 'host prefix'] as const),
  ...(['exact', 'prefix', 'invoke', 'invoke', 'invoke as HTTP', 'invoke as HTTP'] as const),
  'schedule',
] as const

const cron = '0 0 29 2 *'
export const schedules = {
  bare: { cron },
  body: { cron, body: '{"from":"schedule"}' },
  get: { cron, method: 'GET', path: "/jobs/a%20b?c='d'" },
  put: { cron, method: 'PUT', path: '/jobs', body: 'text', headers: { 'X-Own': 'scheduled' } },
}

/** The contents are Latin-1, so each character is one byte. */
export const bodies = {
  empty: '',
  text: 'caf\xc3\xa9 au lait',
  json: '{"name":"Ada","list":[1,null]}',
  'json like a request': '{"url":"/a","request":{"method":"own"},"rawPath":"/b"}',
  'json with records': '{"Records":[{"body":"own"}]}',
  'broken json': '{"name":',
  form: 'a=1&b=%C3%A9',
  binary: '\x00\xff\xfe\r\n\x80',
  '64 KiB': 'x'.repeat(65_536),
  'long json': JSON.stringify({ text: 'y'.repeat(70_000) }),
  'long binary': '\x00\xff\r\n'.repeat(100_000),
}
const bodyNames = Object.keys(bodies) as (keyof typeof bodies)[]

const types = `application/json|application/json|application/ld+json; charset=utf-8|text/plain|
TEXT/Plain; charset=iso-8859-1|application/x-www-form-urlencoded|application/octet-stream|
multipart/form-data; boundary=b|`.split(/\|\n?/)

const segments = `a users 7 a%20b a%2Fb %2e%2e %41 %zz % . .. a;b=c a:b @ ~ * it's "q" <b> {c} [d]
  a|b a\\b ^ \` caf\xc3\xa9 \xff %C3%A9 a+b a&b=c call invoke t`.split(/\s+/)
const queries = `? ?a=1 ?a=1&a=2&b ?q='x' ?q="x" ?q=<b> ?a=%20+%2B ?a=%zz ?u=http://a.example/b?c
  ?caf\xc3\xa9=\xff ?a=/../b ?a=\`{|}^\\ ?a=1#part #part ?? # ?'#'`.split(/\s+/)
const hosts =
  `shop.example:8080 shop.example:80 shop.example:443 SHOP.Example shop.example. [::1]:81
  127.0.0.1 0x7f.1 a_b.example xn--caf-dma.example caf\xe9.example shop.example:99999 shop.example:
  user@shop.example shop.example/a a%41.example`.split(/\s+/)

const fields: readonly Field[] = [
  ['Accept', 'text/html, */*;q=0.1'],
  ['Accept', 'application/json'],
  ['Accept-Encoding', 'gzip, br'],
  ['User-Agent', 'one/1'],
  ['User-Agent', 'two/2'],
  ['Authorization', 'Bearer own'],
  ['Proxy-Authorization', 'Basic b3du'],
  ['Cookie', 'a=1; b=x%20y'],
  ['Cookie', 'c="3"'],
  ['Set-Cookie', 'a=1'],
  ['Set-Cookie', 'b=2'],
  ['X-Own', 'one'],
  ['x-own', 'two, three'],
  ['X_Own', 'underscore'],
  ['X-Empty', ''],
  ['X-Blanks', ' a \t b '],
  ['X-Latin', 'caf\xe9'],
  ['X-Utf8', 'caf\xc3\xa9'],
  ['X-Long', 'z'.repeat(6000)],
  ['Range', 'bytes=2-9'],
  ['Range', 'bytes=-5'],
  ['Range', 'bytes=900000-'],
  ['If-None-Match', '"v1"'],
  ['If-None-Match', '*'],
  ['If-Modified-Since', 'Fri, 01 Jan 2100 00:00:00 GMT'],
  ['TE', 'trailers'],
  ['TE', 'gzip'],
  ['Trailer', 'x-sum'],
  ['Keep-Alive', 'timeout=5'],
  ['Connection', 'x-own'],
  ['Content-Encoding', 'gzip'],
  ['Origin', 'http://other.example'],
  ['Date', 'Wed, 21 Oct 2015 07:28:00 GMT'],
  ['traceparent', '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'],
  ['traceparent', '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00'],
  ['traceparent', 'broken'],
  ['tracestate', 'own=1'],
  ['CF-Connecting-IP', 'claimed'],
  ['Fn-Invoke-Type', 'sync'],
  ['Fn-Http-Status', '418'],
  ['Fnd-Other', 'own'],
]

/** No handler may ever see the word `forged`. */
const forgeries: readonly Field[] = [
  ...`Fn-Call-Id Fn-Deadline Fnd-Ticket Fnd-Attempt Fnd-Schedule Fnd-Schedule-Cron Fnd-Schedule-Http
    Fnd-Scheduled-At Fnd-Source-Call-Id Fnd-Client-Address X-Real-IP`
    .split(/\s+/)
    .map((name): Field => [name, 'forged']),
  ['Fnd-Url', 'https://forged.example/forged'],
  ['Fnd-Prefix', '/forged'],
  ['X-Forwarded-Prefix', '/forged'],
  ['Fnd-Params', 'id=forged'],
]

const forwarding = (word: string): Field[] => [
  ['X-Forwarded-For', word],
  ['X-Forwarded-Proto', word],
  ['X-Forwarded-Host', `${word}.example`],
  ['X-Forwarded-Port', word],
  ['Forwarded', `for=${word}`],
]

/** A trigger passes these on as ordinary headers, which must not decide the method or the URL. */
const claims: readonly Field[] = [
  ['Fn-Intent', 'httprequest'],
  ['Fn-Intent', 'cloudevent'],
  ['Fn-Http-Method', 'UNLINK'],
  ['Fn-Http-Request-Url', 'https://claimed.example/claimed'],
  ['Fn-Http-H-Host', 'claimed.example'],
  ['Fn-Http-H-X-Own', 'claimed'],
  ['Fn-Http-H-Content-Type', 'text/claimed'],
  ['Fn-Http-H-', 'claimed'],
  ['Fn_Http_Method', 'UNLINK'],
]

const respellings: readonly ((name: string) => string)[] = [
  name => name.replaceAll('-', '_'),
  name => `Fn-Http-H-${name}`,
  name => `fn-http-h-fn-http-h-${name}`,
  name => `fn_http_h_${name}`,
]

function forgedFields(choices: Choices, via: Call['via']): Field[] {
  const respelled = choices
    .some([...forgeries, ...forwarding('forged').slice(0, 4)], 4)
    .map(([name, value]): Field => [choices.one(respellings)(name), value])
  // A node of 0.8.0 without trusted proxies, such as the peer, passes these on.
  const forwarded = via === 'direct' ? forwarding('forged') : []
  return [
    ...choices.some([...forgeries, ...forwarded], 4),
    ...respelled,
    ...choices.some(claims, 3),
  ]
}

function methodFrom(choices: Choices): string {
  const usual = ['GET', 'GET', 'GET', 'POST', 'POST', 'POST', 'PUT', 'HEAD', 'OPTIONS', 'TRACE']
  return choices.one(choices.chance(0.8) ? usual : [...knownMethods])
}

function pathFrom(choices: Choices): string {
  const path = choices.some([...segments, ''], 3).map(segment => `/${segment}`)
  return path.join('')
}

function queryFrom(choices: Choices): string {
  return choices.chance(0.5) ? choices.one(queries) : ''
}

/** The target and the Host header. `Side` creates the triggers that these reach. */
function addressOf(choices: Choices, way: Way, name: string): [target: string, host: string] {
  const host = choices.chance(0.75) ? 'fn.example' : choices.one([...hosts, ''])
  const ownHost = choices.one([`${name}.example`, `${name}.example:8080`, `${name}.EXAMPLE`])
  const [path, query] = [pathFrom(choices), queryFrom(choices)]
  switch (way) {
    case 'default':
      return [`/t/same/${name}${choices.chance(0.3) ? path : ''}${query}`, host]
    case 'exact':
      return [`/t/same/exact/${name}${query}`, host]
    case 'prefix':
      return [`/t/same/prefix/${name}${path}${query}`, host]
    case 'parameters': {
      const rest = choices.chance(0.5) ? '' : `/below${path}`
      return [`/t/same/parameters/${name}/${choices.one(segments)}${rest}${query}`, host]
    }
    case 'host':
      return [`${path || '/'}${query}`, ownHost]
    case 'host prefix':
      return [`/api${path}${query}`, `api.${ownHost}`]
    case 'schedule':
      return [choices.one(Object.keys(schedules)), host]
    default:
      return [`/invoke/FN_ID${choices.chance(0.1) ? '?a=1' : ''}`, host]
  }
}

/** The headers with which `fnd call` and Fn's clients describe an HTTP request. */
function describedRequest(choices: Choices): Field[] {
  const origin = choices.one([
    'http://shop.example',
    'https://shop.example:8443',
    'http://localhost',
  ])
  const whole = `${origin}${pathFrom(choices) || '/'}${queryFrom(choices)}`
  const url = choices.chance(0.85) ? whole : choices.one(['/relative?a=1', origin, 'no url', ''])
  const method = choices.chance(0.9) ? methodFrom(choices) : choices.one(['get', 'OWN', 'CONNECT'])
  const own: Field[] = [
    ['Fn-Intent', 'httprequest'],
    ['Fn-Http-Method', method],
    ['Fn-Http-Request-Url', url],
  ]
  const framing: Field[] = [
    ['Host', 'named.example'],
    ['Content-Length', '5'],
    ['Transfer-Encoding', 'chunked'],
    ['Content-Type', 'text/named'],
  ]
  const named = choices.some([...fields, ...framing], 4)
  return [
    ...own.filter(() => choices.chance(0.93)),
    ...named.map(([name, value]): Field => [`Fn-Http-H-${name}`, value]),
  ]
}

function handshakeFields(choices: Choices): Field[] {
  return [
    ['Connection', 'Upgrade'],
    ['Upgrade', choices.one(['websocket', 'WebSocket'])],
    ['Sec-WebSocket-Version', '13'],
    ['Sec-WebSocket-Key', 'dGhlIHNhbXBsZSBub25jZQ=='],
    ...choices.some<Field>([['Sec-WebSocket-Protocol', 'v1, v2']], 1),
    ...choices.some<Field>([['Sec-WebSocket-Extensions', 'permessage-deflate']], 1),
    ...choices.some<Field>([['Cookie', 'session=1']], 1),
  ]
}

const proxyFields: readonly Field[] = [
  ['X-Forwarded-For', '203.0.113.7'],
  ['X-Forwarded-Proto', 'https'],
]

const otherUpgrade: readonly Field[] = [
  ['Connection', 'Upgrade'],
  ['Upgrade', 'other/1'],
]

function modeOf(choices: Choices, way: Way): Call['mode'] {
  if (way === 'schedule' || choices.chance(0.15)) return 'detached'
  return !way.startsWith('invoke') && choices.chance(0.1) ? 'handshake' : 'sync'
}

export function callFrom(choices: Choices, { name, kinds }: Sample, id: number): Call {
  const way = choices.one(ways)
  const via = choices.one(['direct', 'direct', 'direct', 'proxy', 'peer'] as const)
  const mode = modeOf(choices, way)
  const isHandshake = mode === 'handshake'
  const method = isHandshake ? 'GET' : way.startsWith('invoke') ? 'POST' : methodFrom(choices)
  const [target, host] = addressOf(choices, way, name)
  const version = !isHandshake && choices.chance(0.08) ? '1.0' : '1.1'
  const hasBody = !isHandshake && choices.chance(/GET|HEAD/.test(method) ? 0.2 : 0.8)
  // A function that takes either decides by such a body.
  const isLikeRequest = name.startsWith('takes-either') && choices.chance(0.4)
  const body = !hasBody ? 'empty' : isLikeRequest ? 'json like a request' : choices.one(bodyNames)
  const isChunked = hasBody && version === '1.1' && choices.chance(0.25)
  const takesValues = kinds.includes('input') || kinds.includes('lambda')
  const order = orderFrom(choices, id, { isHandshake, takesValues })
  const mayBeImmediate = mode === 'sync' && bodies[body].length < 1000 && order.result !== 'reused'
  const isImmediate = mayBeImmediate && choices.chance(0.2)
  const style = { copies: choices.chance(0.4), order: isImmediate ? order : undefined }
  const when = (condition: boolean, ...more: readonly Field[]) => (condition ? more : [])
  const headers = [
    ...when(version === '1.1' || way.startsWith('host') || choices.chance(0.4), ['Host', host]),
    ...when(choices.chance(hasBody ? 0.8 : 0.1), ['Content-Type', choices.one(types)]),
    ...when(hasBody && choices.chance(0.1), ['Expect', '100-continue']),
    ...when(order.body.endsWith('file') && choices.chance(0.5), ['Range', 'bytes=3-6']),
    ...when(mode === 'detached', ['Fn-Invoke-Type', 'detached']),
    ...when(via === 'proxy', ...proxyFields),
    ...when(via === 'proxy' && choices.chance(0.3), ['X-Forwarded-Host', 'outer.example']),
    ...when(isHandshake, ...handshakeFields(choices)),
    ...when(!isHandshake && choices.chance(0.05), ...otherUpgrade),
    ...when(!isHandshake && choices.chance(0.5), ['Connection', 'close']),
    ...when(way === 'invoke as HTTP', ...describedRequest(choices)),
    ...choices.some(fields, 5).filter(([name]) => mode === 'sync' || name !== 'Fn-Invoke-Type'),
    ...when(choices.chance(0.35), ...forgedFields(choices, via)),
    ...when(true, [way === 'invoke as HTTP' ? 'Fn-Http-H-X-Style' : 'X-Style', asciiJson(style)]),
  ]
  const hasLength = hasBody || (!isHandshake && choices.chance(0.3))
  const framing = isChunked ? 'chunked' : hasLength ? 'length' : 'none'
  return { way, via, mode, method, target, version, headers, body, framing, isImmediate, order }
}

/** Whether the caller gets no start of a body while the handler is running. */
export function isBodyUnseen({ mode, method, headers, order }: Call): boolean {
  const isHead = method === 'HEAD' || headers.some(field => field.join() === 'Fn-Http-Method,HEAD')
  return (
    mode === 'detached' || isHead || order.status < 200 || [204, 205, 304].includes(order.status)
  )
}

function asciiJson(value: unknown): string {
  return JSON.stringify(value).replaceAll('\xe9', '\\u00e9')
}
