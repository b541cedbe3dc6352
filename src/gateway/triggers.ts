/** ANY /t/:app/*source: calls through HTTP triggers. */

import { Elysia, t } from 'elysia'
import { FndError } from '../base/errors.ts'
import type { FinishedCall } from '../exec/calls/active-call.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { connectionOptionsIn, isHopByHop, untypedHeader } from '../http/headers.ts'
import { type HttpRequest, noteCallee } from '../http/server/request.ts'
import type { AnyResponse } from '../http/server/response.ts'
import { asyncSetting, policyOf } from '../model/queue/retry-policy.ts'
import { decodeSegment } from '../model/routing/patterns.ts'
import { isPrivate, keepPrefixSetting } from '../model/settings/settings.ts'
import type { FnRoute, FoundRoute } from '../store/state/state.ts'
import { triggerDetail as detail } from '../wire/other-routes.ts'
import { isPreflight, privatePreflight } from './browsers.ts'
import {
  type CallPlan,
  type CallRoute,
  handleCall,
  handleRoutedCall,
  type Planned,
} from './call-handler.ts'
import type { GatewayDeps } from './deps.ts'
import { type FastPath, pathStart } from './fast-path.ts'
import { checkInvokeKey } from './invoke-key.ts'
import { checkVisitor } from './password-prompt.ts'
import { IncomingHead } from './request-headers.ts'
import { responseFrom } from './response-body.ts'
import { CallResponseHeaders, type HeaderPairs } from './response-headers.ts'
import { withoutVersion } from './version-url.ts'
import { isVisitor, markAsVisitors } from './visitors.ts'

export function triggerCallsApi(deps: GatewayDeps) {
  // Clients choose the method, so all methods share one counter.
  const counter = deps.counterOf('any', '/t/:app/*source')
  return new Elysia({ name: 'gateway' })
    .all(
      '/t/:app',
      ({ request, params }) => handleRoutedCall(callRoute, deps, counter, request, params.app),
      {
        parse: 'none',
        params: t.Object({ app: t.String() }),
        detail,
      },
    )
    .all(
      '/t/:app/*',
      ({ request, params }) => handleRoutedCall(callRoute, deps, counter, request, params.app),
      {
        parse: 'none',
        params: t.Object({ app: t.String(), '*': t.String() }),
        detail,
      },
    )
}

const prefix = '/t/'

export function triggerFastPath(deps: GatewayDeps): FastPath {
  const counter = deps.counterOf('any', '/t/:app/*source')
  return request => {
    const { url } = request
    const at = pathStart(url)
    if (!url.startsWith(prefix, at)) return undefined
    const from = at + prefix.length
    const end = url.indexOf('/', from)
    // An escape or a query matches no app name. An empty source is left to the router.
    const app = url.slice(from, end)
    if (end === -1 || end + 1 === url.length || url[end + 1] === '?') return undefined
    if (deps.routes.appByName(app) === undefined) return undefined
    return handleCall(callRoute, deps, counter, request, app)
  }
}

function plan(deps: GatewayDeps, request: HttpRequest, appParam: string): Planned<FnRoute> {
  const { url } = request
  const name = decodeSegment(appParam)
  const app = deps.routes.appByName(withoutVersion(name))
  if (app === undefined) throw new FndError('app-not-found')
  const start = pathStart(url)
  const appEnd = url.indexOf('/', start + prefix.length)
  const query = url.indexOf('?', start)
  const end = query === -1 ? url.length : query
  const sourceStart = appEnd === -1 ? end : Math.min(appEnd, end)
  const source = url.slice(sourceStart, end) || '/'
  const route = deps.routes.fnBySource(app, decodeSegment(source))
  const found =
    route === undefined
      ? deps.routes.fnByPath(app, request.method, source)
      : { route, prefix: undefined, parameters: '' }
  if (found === undefined) throw new FndError('trigger-not-found')
  const version = deps.versionAt(found.route, name)
  const chosen = version === found.route ? found : { ...found, route: version }
  return planTriggerCall(deps, request, chosen, url.slice(start, sourceStart))
}

/** `basePath` is the part of the path before the part that matched the trigger's source. */
export function planTriggerCall(
  deps: GatewayDeps,
  request: HttpRequest,
  found: FoundRoute,
  basePath: string,
): Planned<FnRoute> {
  const { route } = found
  noteCallee(request, route)
  if (isPreflight(request) && isPrivate(route.fn.annotations)) return privatePreflight(request)
  // API v1 has a challenge of its own.
  const check = basePath.startsWith('/r/') ? checkInvokeKey : checkVisitor
  deps.rateLimits.take(route, request, check(route, request, deps.tokens))
  const plan = planAdmittedCall(deps, request, found, basePath)
  const isCallersChoice = plan.head.isDetached && !isQueuedByOwner(route, request)
  if (isCallersChoice && isVisitor(deps, request, route)) markAsVisitors(plan.head)
  return plan
}

/** A browser needs the function's own response to its preflight. */
function isQueuedByOwner({ fn }: FnRoute, request: HttpRequest): boolean {
  return (
    fn.annotations[asyncSetting] === 'true' &&
    policyOf(fn.annotations).asyncMethods?.includes(request.method) !== false &&
    !isPreflight(request)
  )
}

/** For a request that has passed the checks of its credential and its rate. */
export function planAdmittedCall(
  { callers, tokens }: Pick<GatewayDeps, 'callers' | 'tokens'>,
  request: HttpRequest,
  found: FoundRoute,
  basePath: string,
  requestUrl = request.url,
): CallPlan<FnRoute> {
  const { route, parameters } = found
  const { method, headers } = request
  const head = new IncomingHead(headers, tokens)
  head.isDetached ||= isQueuedByOwner(route, request)
  let url = requestUrl
  if (head.forwarded === undefined && callers.isPlain) {
    const address = callers.addressOf(request)
    head.fields.push('x-forwarded-for', address, 'x-real-ip', address)
  } else if (head.forwarded === undefined && callers.isDirectTls && url.startsWith('https:')) {
    const host = url.slice('https://'.length, pathStart(url))
    const address = callers.addressOf(request)
    head.fields.push('x-forwarded-for', address, 'x-real-ip', address)
    head.fields.push('x-forwarded-proto', 'https', 'x-forwarded-host', host)
  } else {
    const path = pathStart(url)
    const caller = callers.of(request, url.slice(url.indexOf('://') + 3, path), head.forwarded)
    head.forward(caller)
    url = `${caller.scheme}://${caller.host}${url.slice(path)}`
  }
  const prefix = mountPathOf(found, basePath)
  return { route, head, trigger: { method, url, prefix, parameters, fields: head.fields } }
}

/** The start of the path, which the function does not see. */
function mountPathOf({ route, prefix }: FoundRoute, basePath: string): string | undefined {
  if (route.fn.annotations[keepPrefixSetting] === 'true') return basePath
  return prefix === undefined ? undefined : basePath + prefix
}

/** Headers that fnd sets on each response. A second value would contradict the first. */
const notFromFunction: ReadonlySet<string> = new Set([
  'content-length',
  'content-type',
  'date',
  'fn-call-id',
])

/** The status and headers of a function's response, as the caller of a trigger receives them. */
interface TriggerResponseHead {
  readonly status: number
  readonly headers: CallResponseHeaders
  /** The declared length of the body that a response to HEAD omits. */
  readonly declaredLength: number | undefined
}

/** Most responses of a function share one header array, so its conversion is cached. */
const headCache = new WeakMap<readonly string[], TriggerResponseHead>()

/**
 * Only the content type and the Fn-Http-H- headers are passed to the caller. fnd's own runtime
 * cannot repeat any header except a plain Set-Cookie, so that header is accepted too, but only from
 * that runtime.
 */
function parseResponseHead(fnResponse: readonly string[]): TriggerResponseHead {
  const headers: HeaderPairs = []
  const cookies: HeaderPairs = []
  const ofConnection = connectionOptionsIn(fnResponse, 'fn-http-h-connection')
  let isOwnRuntime = false
  let status = 200
  let declaredLength: number | undefined
  for (let i = 0; i < fnResponse.length; i += 2) {
    const name = fnResponse[i] ?? ''
    const value = fnResponse[i + 1] ?? ''
    const lower = name.toLowerCase()
    if (lower === 'content-type' && value !== '') headers.push([name, value])
    else if (lower === untypedHeader) headers.push([name, value])
    else if (lower === 'fn-http-status') status = Number(value)
    else if (lower.length > 10 && lower.startsWith('fn-http-h-')) {
      const own = lower.slice(10)
      if (own === 'content-length' && /^\d{1,15}$/.test(value)) declaredLength = Number(value)
      if (notFromFunction.has(own) || isHopByHop(own) || ofConnection.includes(own)) continue
      headers.push([name.slice(10), value])
    } else if (lower === 'set-cookie') cookies.push([name, value])
    else if (lower === 'fn-fdk-version') isOwnRuntime = value.startsWith('fnd/')
  }
  if (isOwnRuntime) headers.push(...cookies)
  return {
    status: status > 0 ? status : 200,
    headers: new CallResponseHeaders(headers),
    declaredLength,
  }
}

export function respondToTrigger(
  call: FinishedCall,
  fnResponse: FnResponse,
  method: string,
): AnyResponse {
  let responseHead = headCache.get(fnResponse.headers)
  if (responseHead === undefined) {
    responseHead = parseResponseHead(fnResponse.headers)
    headCache.set(fnResponse.headers, responseHead)
  }
  const { status } = responseHead
  // The status of the function's own response is 101 for an accepted WebSocket, and otherwise 200.
  if (!Number.isInteger(status) || status < fnResponse.status || status > 599) {
    throw new FndError('function-response-invalid')
  }
  const lines = responseHead.headers.of(call, fnResponse)
  return responseFrom(fnResponse, method, {
    status,
    lines,
    declaredLength: responseHead.declaredLength,
  })
}

const callRoute: CallRoute<FnRoute, GatewayDeps> = { plan, respond: respondToTrigger }
