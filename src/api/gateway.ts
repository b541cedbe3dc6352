/** ANY /t/:app/*source: calls through HTTP triggers. */

import { Elysia, t } from 'elysia'
import { FndError } from '../errors.ts'
import type { AnsweredCall } from '../exec/active-call.ts'
import type { Reply } from '../http/exchange.ts'
import { isHopByHop, untypedHeader } from '../http/headers.ts'
import type { HttpRequest } from '../http/server/request.ts'
import type { AnyResponse } from '../http/server/response.ts'
import { asyncSetting } from '../queue/policy.ts'
import { decoded } from '../store/state/patterns.ts'
import type { FnRoute, FoundRoute } from '../store/state/state.ts'
import { answerCall, answerRouted, type CallPlan, type CallRoute, failure } from './answer.ts'
import { responseFrom } from './answer-body.ts'
import { AnswerHeaders, callHeaders, type HeaderPairs } from './answer-headers.ts'
import { type Direct, pathStart } from './direct.ts'
import { IncomingHead } from './incoming-head.ts'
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
  const start = pathStart(url)
  const appEnd = url.indexOf('/', start + prefix.length)
  const query = url.indexOf('?', start)
  const end = query === -1 ? url.length : query
  const sourceStart = appEnd === -1 ? end : Math.min(appEnd, end)
  const source = url.slice(sourceStart, end) || '/'
  const route = parts.routes.fnBySource(app, decoded(source))
  const found =
    route === undefined
      ? parts.routes.fnByPath(app, request.method, source)
      : { route, prefix: undefined, parameters: '' }
  if (found === undefined) throw new FndError('trigger-not-found')
  const version = parts.versionAt(found.route, name)
  const chosen = version === found.route ? found : { ...found, route: version }
  return planOf(parts, request, chosen, url.slice(start, sourceStart))
}

/** `above` is the part of the path before what the trigger's source was compared with. */
export function planOf(
  { callers }: InvokeParts,
  request: HttpRequest,
  found: FoundRoute,
  above: string,
): CallPlan<FnRoute> {
  const { route, parameters } = found
  const { method, headers } = request
  checkInvokeKey(route, headers)
  const head = new IncomingHead(headers)
  // A browser needs the function's own answer to its preflight.
  head.isDetached ||=
    route.fn.annotations[asyncSetting] === 'true' &&
    !(method === 'OPTIONS' && headers.has('access-control-request-method'))
  let { url } = request
  if (head.forwarded === undefined && callers.isPlain) {
    head.fields.push('x-forwarded-for', callers.addressOf(request))
  } else {
    const path = pathStart(url)
    const caller = callers.of(request, url.slice(url.indexOf('://') + 3, path), head.forwarded)
    head.forward(caller.headers)
    url = `${caller.scheme}://${caller.host}${url.slice(path)}`
  }
  const prefix = found.prefix === undefined ? undefined : above + found.prefix
  return { route, head, trigger: { method, url, prefix, parameters, fields: head.fields } }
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
    else if (lower === untypedHeader) headers.push([name, value])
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
