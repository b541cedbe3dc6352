/**
 * Lambda's event for an HTTP request, as from an HTTP API or a function URL. It has payload version
 * 2.0, plus those fields of version 1.0 whose names do not conflict.
 */

import { strictTextOf } from '../../base/text.ts'
import { queryOf } from '../../http/url.ts'
import { peerOf } from '../caller.ts'

const textTypes =
  /^(?:text\/|application\/(?:[\w.-]+\+)?(?:json|javascript|xml|x-www-form-urlencoded))/

type Routes = readonly { readonly key: string; readonly pattern: RegExp }[]

/** The gateway's routes, as far as the handler names them: `case 'GET /items/{id}'`. */
export function routesOf(source: string): Routes {
  const keys = source.match(/(?<=["'`])[A-Z]+ \/(?:[\w./-]|\{[a-z_A-Z]\w*\+?\})*(?=["'`])/g) ?? []
  // Fixed segments sort before parameters, those before greedy ones, and methods before ANY.
  const rank = (key: string) =>
    key
      .replace(/\{\w+\+/, '~')
      .replace(/^ANY/, '~')
      .split(' ')
      .reverse()
      .join(' ')
  const ranked = keys.toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1))
  return ranked.map(key => {
    const pattern = key
      .replaceAll('.', '\\.')
      .replace(/^ANY/, '\\w+')
      .replace(/\{(\w+)(\+?)\}/g, (_, name, greedy) => `(?<${name}>${greedy ? '.' : '[^/]'}+)`)
    return { key, pattern: new RegExp(`^${pattern}$`) }
  })
}

/** `given` has the parameters of the trigger's path, as a query string. */
function routeOf(routes: Routes, target: string, given = '') {
  const route = routes.find(({ pattern }) => pattern.test(target))
  if (route === undefined && given === '') return { routeKey: '$default' }
  const own = Object.entries(route?.pattern.exec(target)?.groups ?? {})
  const pairs = own.map(([name, value]) => `${name}=${value.replace(/[+&]/g, encodeURIComponent)}`)
  const parameters = new URLSearchParams([given, ...pairs].join('&'))
  const pathParameters = parameters.size === 0 ? undefined : Object.fromEntries(parameters)
  return { routeKey: route?.key ?? '$default', pathParameters }
}

/** A name comes from the caller, and an assignment would ignore `__proto__`. */
function put<T>(object: Record<string, T>, name: string, value: T): void {
  if (name !== '__proto__') object[name] = value
  else {
    const descriptor = { value, enumerable: true, writable: true, configurable: true }
    Object.defineProperty(object, name, descriptor)
  }
}

/** Each parameter with its values joined by commas, and with the list of its values. */
function parametersOf(search: string) {
  const joined: Record<string, string> = {}
  const lists: Record<string, string[]> = {}
  new URLSearchParams(search).forEach((value, name) => {
    const isRepeated = Object.hasOwn(lists, name)
    put(joined, name, isRepeated ? `${joined[name]},${value}` : value)
    if (isRepeated) lists[name]?.push(value)
    else put(lists, name, [value])
  })
  return { joined, lists }
}

let last = { second: 0, text: '' }

/** As in Apache's log format. The text of the last second is kept. */
function timeText(nowMs: number): string {
  const second = Math.floor(nowMs / 1000)
  if (last.second !== second) {
    const date = new Date(nowMs).toUTCString()
    last = { second, text: date.replace(/^\w+, (\d+) (\w+) (\d+) (\S+) GMT$/, '$1/$2/$3:$4 +0000') }
  }
  return last.text
}

function textOf(bytes: Buffer, headers: Readonly<Record<string, string>>): string | undefined {
  const type = headers['content-type']?.toLowerCase() ?? 'text/plain'
  const isPlain = (headers['content-encoding'] ?? 'identity') === 'identity'
  return isPlain && textTypes.test(type) ? strictTextOf(bytes, type) : undefined
}

/** `bytes` is the request's body. Optional fields are assigned, since spreading them is slow. */
export function httpEventOf(request: Request, bytes: Buffer, routes: Routes): object {
  const { method, url } = request
  const { protocol, port, hostname, pathname: path, search } = new URL(url)
  const headers: Record<string, string> = {}
  request.headers.forEach((value, name) => void put(headers, name, value))
  headers['x-forwarded-proto'] ??= protocol.slice(0, -1)
  headers['x-forwarded-port'] ??= port || (protocol === 'https:' ? '443' : '80')
  const query = search === '' ? undefined : parametersOf(search)
  const { routeKey, pathParameters } = routeOf(routes, `${method} ${path}`, headers['fnd-params'])
  const sourceIp = peerOf(headers['x-forwarded-for']) ?? '127.0.0.1'
  const nowMs = Date.now()
  const event: Record<string, unknown> = { version: '2.0', routeKey }
  if (pathParameters !== undefined) event.pathParameters = pathParameters
  event.rawPath = path
  event.rawQueryString = queryOf(url).slice(1)
  if (headers.cookie !== undefined) event.cookies = headers.cookie.split('; ')
  event.headers = headers
  if (query !== undefined) event.queryStringParameters = query.joined
  event.requestContext = {
    accountId: 'anonymous',
    apiId: 'fnd',
    domainName: hostname,
    domainPrefix: hostname.split('.', 1)[0],
    http: { method, path, protocol: 'HTTP/1.1', sourceIp, userAgent: headers['user-agent'] ?? '' },
    requestId: headers['fn-call-id'] ?? '',
    httpMethod: method,
    path,
    identity: { sourceIp },
    routeKey,
    stage: '$default',
    time: timeText(nowMs),
    timeEpoch: nowMs,
  }
  const text = bytes.length === 0 ? '' : textOf(bytes, headers)
  if (bytes.length > 0) event.body = text ?? bytes.toString('base64')
  event.isBase64Encoded = text === undefined
  // Fields of version 1.0, used by REST APIs and Netlify.
  event.httpMethod = method
  event.path = path
  event.resource = '/{proxy+}'
  event.multiValueQueryStringParameters = query?.lists ?? null
  return event
}
