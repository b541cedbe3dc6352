/** ANY /t/:app/*source: calls through HTTP triggers. */

import { Elysia, t } from 'elysia'
import { FndError } from '../errors.ts'
import type { AnsweredCall } from '../exec/active-call.ts'
import type { Reply } from '../http/exchange.ts'
import { isHopByHop } from '../http/headers.ts'
import type { HttpRequest } from '../http/server/request.ts'
import type { AnyResponse } from '../http/server/response.ts'
import { asyncSetting } from '../queue/policy.ts'
import type { FnRoute, FoundRoute } from '../store/state/state.ts'
import {
  answerCall,
  answerRouted,
  type CallPlan,
  type CallRoute,
  failure,
  incomingHead,
} from './answer.ts'
import { responseFrom } from './answer-body.ts'
import { AnswerHeaders, callHeaders, type HeaderPairs } from './answer-headers.ts'
import { type Direct, pathStart } from './direct.ts'
import { forwardedLines } from './forwarded.ts'
import type { InvokeParts } from './invoke.ts'
import { checkInvokeKey } from './invoke-key.ts'
import { withoutVersion } from './version-address.ts'

const detail = {
  tags: ['Invocation'],
  summary: 'Call a function through its HTTP trigger',
  description: 'Method, URL and headers reach the function as Fn-Http-*; it sets the status.',
}

export function gatewayApi(parts: InvokeParts) {
  // Callers choose the method, so the template counts for all of them.
  const counter = parts.counterOf('any', '/t/:app/*source')
  return new Elysia({ name: 'gateway' })
    .all(
      '/t/:app',
      ({ request, params }) => answerRouted(callRoute, parts, counter, request, params.app),
      {
        parse: 'none',
        params: t.Object({ app: t.String() }),
        detail,
      },
    )
    .all(
      '/t/:app/*',
      ({ request, params }) => answerRouted(callRoute, parts, counter, request, params.app),
      {
        parse: 'none',
        params: t.Object({ app: t.String(), '*': t.String() }),
        detail,
      },
    )
}

const prefix = '/t/'
const headerPrefix = 'fn-http-h-'

export function directGateway(parts: InvokeParts): Direct {
  const counter = parts.counterOf('any', '/t/:app/*source')
  return request => {
    const { url } = request
    const at = pathStart(url)
    if (!url.startsWith(prefix, at)) return undefined
    const from = at + prefix.length
    const end = url.indexOf('/', from)
    // With an escape or a query it is no app's name; an empty source is the router's to judge.
    const app = url.slice(from, end)
    if (end === -1 || end + 1 === url.length || url[end + 1] === '?') return undefined
    if (parts.routes.appByName(app) === undefined) return undefined
    return answerCall(callRoute, parts, counter, request, app)
  }
}

function plan(parts: InvokeParts, request: HttpRequest, appParam: string): CallPlan<FnRoute> {
  const { url } = request
  const name = decoded(appParam)
  const app = parts.routes.appByName(withoutVersion(name))
  if (app === undefined) throw new FndError('app-not-found')
  const source = sourceOf(url)
  const route = parts.routes.fnBySource(app, decoded(source))
  if (route !== undefined) return planOf(parts, request, url, parts.versionAt(route, name))
  const found = parts.routes.fnByPath(app, request.method, source)
  if (found === undefined) throw new FndError('trigger-not-found')
  const start = url.indexOf('/', url.indexOf('://') + 3)
  const above = url.slice(start, url.indexOf('/', start + prefix.length))
  return withAddress(planOf(parts, request, url, parts.versionAt(found.route, name)), found, above)
}

export function planOf(
  parts: InvokeParts,
  request: HttpRequest,
  url: string,
  route: FnRoute,
): CallPlan<FnRoute> {
  checkInvokeKey(route, request.headers)
  const given = incomingHead(request.headers, headerPrefix)
  // A browser needs the function's own answer to its preflight.
  const isAsync =
    route.fn.annotations[asyncSetting] === 'true' &&
    !(request.method === 'OPTIONS' && request.headers.has('access-control-request-method'))
  const head = isAsync ? { ...given, isDetached: true } : given
  const method = `fn-intent: httprequest\r\nfn-http-method: ${request.method}\r\n`
  if (head.forwarded === undefined && parts.callers.isPlain) {
    const from = `fn-http-h-x-forwarded-for: ${parts.callers.addressOf(request)}\r\n`
    return { route, prelude: `${method}fn-http-request-url: ${url}\r\n${from}`, head }
  }
  const authority = url.indexOf('://') + 3
  const path = url.indexOf('/', authority)
  const named = url.slice(authority, path)
  const { scheme, host, headers } = parts.callers.of(request, named, head.forwarded)
  const typed = `fn-http-request-url: ${scheme}://${host}${url.slice(path)}\r\n`
  return { route, prelude: method + typed + forwardedLines(headers, headerPrefix), head }
}

/**
 * Tells the function what of the path is its address, and the parameters. `above` is the part that
 * comes before what the pattern was compared with.
 */
export function withAddress(
  plan: CallPlan<FnRoute>,
  { prefix, parameters }: FoundRoute,
  above: string,
): CallPlan<FnRoute> {
  const address = prefix === undefined ? '' : `fnd-prefix: ${above}${prefix}\r\n`
  const values = parameters === '' ? '' : `fnd-params: ${parameters}\r\n`
  return { ...plan, prelude: plan.prelude + address + values }
}

/** The path behind `/t/<app>`, at least `/`. */
function sourceOf(url: string): string {
  const pathStart = url.indexOf('/', url.indexOf('://') + 3)
  const sourceStart = url.indexOf('/', pathStart + 3)
  let end = url.indexOf('?', pathStart)
  if (end === -1) end = url.length
  if (sourceStart === -1 || sourceStart >= end) return '/'
  return url.slice(sourceStart, end)
}

/** Text that cannot be decoded stays as it is: it may still match a prefix. */
function decoded(text: string): string {
  if (!text.includes('%')) return text
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}

/** Headers that fnd sets on each answer; a second value would contradict the first. */
const notFromFunction: ReadonlySet<string> = new Set([
  'content-length',
  'content-type',
  'date',
  'fn-call-id',
])

/** The status and headers of a reply, as the caller of a trigger gets them. */
interface Passed {
  readonly status: number
  readonly headers: AnswerHeaders
  /** The declared length of the body that an answer to HEAD omits. */
  readonly lengthSaid: number | undefined
}

/** Replies of a function mostly share their head (`LastHead`), and so what becomes of it. */
const passedOn = new WeakMap<readonly string[], Passed>()

/**
 * Only what the function meant for the caller passes: its type, and its Fn-Http-H- headers. fnd's
 * own worker cannot write one header twice except Set-Cookie by its own name, so several cookies
 * come that way, from it alone.
 */
function passedFrom(reply: readonly string[]): Passed {
  const headers: HeaderPairs = []
  const cookies: HeaderPairs = []
  let isOwnWorker = false
  let status = 200
  let lengthSaid: number | undefined
  for (let i = 0; i < reply.length; i += 2) {
    const name = reply[i] ?? ''
    const value = reply[i + 1] ?? ''
    const lower = name.toLowerCase()
    if (lower === 'content-type' && value !== '') headers.push([name, value])
    else if (lower === 'fn-http-status') status = Number(value)
    else if (lower.length > 10 && lower.startsWith('fn-http-h-')) {
      const own = lower.slice(10)
      if (own === 'content-length' && /^\d{1,15}$/.test(value)) lengthSaid = Number(value)
      if (!notFromFunction.has(own) && !isHopByHop(own)) headers.push([name.slice(10), value])
    } else if (lower === 'set-cookie') cookies.push([name, value])
    else if (lower === 'fn-fdk-version') isOwnWorker = value.startsWith('fnd/')
  }
  if (isOwnWorker) headers.push(...cookies)
  return { status: status > 0 ? status : 200, headers: new AnswerHeaders(headers), lengthSaid }
}

export function answer(call: AnsweredCall, reply: Reply, method: string): AnyResponse {
  let passed = passedOn.get(reply.headers)
  if (passed === undefined) {
    passed = passedFrom(reply.headers)
    passedOn.set(reply.headers, passed)
  }
  const { status } = passed
  // The reply's own status is 101 for an accepted WebSocket, and 200 otherwise.
  if (!Number.isInteger(status) || status < reply.status || status > 599) {
    if (reply.body instanceof ReadableStream) void reply.body.cancel()
    return failure(new FndError('function-response-invalid'), callHeaders(call))
  }
  const lines = passed.headers.of(call, reply)
  return responseFrom(reply, method, { status, lines, lengthSaid: passed.lengthSaid })
}

const callRoute: CallRoute<FnRoute, InvokeParts> = { plan, answer }
