/**
 * POST /invoke/:fn_id: calls by id. The headers of http-stream are passed through unchanged, unless
 * the call is a visitor's and becomes a request to a trigger.
 */

import { Elysia, t } from 'elysia'
import { FndError } from '../base/errors.ts'
import type { FinishedCall } from '../exec/calls/active-call.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { connectionOptionsIn, isHopByHop } from '../http/headers.ts'
import { type HttpRequest, noteCallee } from '../http/server/request.ts'
import type { AnyResponse } from '../http/server/response.ts'
import type { FnRoute } from '../store/state/state.ts'
import { invokeDetail } from '../wire/other-routes.ts'
import { type CallPlan, type CallRoute, handleCall, handleRoutedCall } from './call-handler.ts'
import type { GatewayDeps } from './deps.ts'
import { type FastPath, pathStart } from './fast-path.ts'
import { checkInvokeKey } from './invoke-key.ts'
import { IncomingHead } from './request-headers.ts'
import { responseFrom } from './response-body.ts'
import { CallResponseHeaders, type HeaderPairs } from './response-headers.ts'
import { planAdmittedCall } from './triggers.ts'
import { withoutVersion } from './version-url.ts'
import {
  addressForVisitor,
  isVisitorById,
  linesInVisitorsBatch,
  markAsVisitors,
  type VisitorDeps,
} from './visitors.ts'

export function invokeApi(deps: GatewayDeps) {
  const counter = deps.counterOf('POST', '/invoke/:fn_id')
  return new Elysia({ name: 'invoke' }).post(
    '/invoke/:fn_id',
    ({ request, params }) => handleRoutedCall(callRoute, deps, counter, request, params.fn_id),
    {
      parse: 'none',
      params: t.Object({ fn_id: t.String() }),
      detail: invokeDetail,
    },
  )
}

const prefix = '/invoke/'

export function invokeFastPath(deps: GatewayDeps): FastPath {
  const counter = deps.counterOf('POST', '/invoke/:fn_id')
  return request => {
    const { url } = request
    const at = pathStart(url)
    if (request.method !== 'POST' || !url.startsWith(prefix, at)) return undefined
    // A query, an escape or another slash matches no function id, and is left to the router.
    const fnId = url.slice(at + prefix.length)
    if (deps.routes.fnById(fnId) === undefined) return undefined
    return handleCall(callRoute, deps, counter, request, fnId)
  }
}

function plan(deps: GatewayDeps, request: HttpRequest, fnId: string): CallPlan<FnRoute> {
  const current = deps.routes.fnById(withoutVersion(fnId))
  if (current === undefined) throw new FndError('fn-not-found')
  noteCallee(request, current)
  const route = deps.versionAt(current, fnId)
  const credential = checkInvokeKey(route, request, deps.tokens)
  const isVisitor = credential === undefined && isVisitorById(deps, request, route)
  const address = isVisitor ? addressForVisitor(deps, request, route) : undefined
  deps.rateLimits.take(route, request, credential)
  const planned =
    address === undefined
      ? planDirectCall(deps, request, route)
      : planAdmittedCall(deps, request, address.found, address.basePath, address.url)
  if (isVisitor && planned.head.isDetached) markAsVisitors(planned.head)
  return planned
}

function planDirectCall(
  deps: GatewayDeps,
  request: HttpRequest,
  route: FnRoute,
): CallPlan<FnRoute> {
  const head = new IncomingHead(request.headers, deps.tokens)
  if (!deps.callers.mayChooseUrl) head.dropClaimedUrl()
  if (head.forwarded !== undefined) {
    const host = request.headers.get('host') ?? ''
    head.forward(deps.callers.of(request, host, head.forwarded))
  }
  return { route, head, trigger: undefined }
}

export type BatchDeps = VisitorDeps & Pick<GatewayDeps, 'callers'>

/**
 * Makes each call of a visitor's batch what it would be as a single call. Undefined for a caller
 * with a credential. Throws `FndError` if the visitor may not call the function.
 */
export function rewriterOfBatch(
  deps: BatchDeps,
  request: HttpRequest,
  route: FnRoute,
): ((lines: string) => string) | undefined {
  if (!isVisitorById(deps, request, route)) return undefined
  const address = addressForVisitor(deps, request, route)
  const planned =
    address && planAdmittedCall(deps, request, address.found, address.basePath, address.url)
  return lines => linesInVisitorsBatch(lines, planned?.trigger)
}

function respond(call: FinishedCall, fnResponse: FnResponse, method: string): AnyResponse {
  let own = headerCache.get(fnResponse.headers)
  if (own === undefined) {
    own = new CallResponseHeaders(passedHeaders(fnResponse.headers))
    headerCache.set(fnResponse.headers, own)
  }
  return responseFrom(fnResponse, method, { status: 200, lines: own.of(call, fnResponse) })
}

/** Most responses of a function share one header array, so its conversion is cached. */
const headerCache = new WeakMap<readonly string[], CallResponseHeaders>()

/** The function's response headers, except hop-by-hop headers and those that fnd sets. */
function passedHeaders(from: readonly string[]): HeaderPairs {
  const to: HeaderPairs = []
  const ofConnection = connectionOptionsIn(from, 'connection')
  for (let i = 0; i < from.length; i += 2) {
    const name = from[i] ?? ''
    const lower = name.toLowerCase()
    if (isHopByHop(lower) || lower === 'content-length' || lower === 'date') continue
    if (lower === 'fn-call-id' || ofConnection.includes(lower)) continue
    to.push([name, from[i + 1] ?? ''])
  }
  return to
}

const callRoute: CallRoute<FnRoute, GatewayDeps> = { plan, respond }
