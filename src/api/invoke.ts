/** POST /invoke/:fn_id: calls by id, with the headers of http-stream passed as they are. */

import { Elysia, t } from 'elysia'
import { FndError } from '../errors.ts'
import type { AnsweredCall } from '../exec/active-call.ts'
import type { Reply } from '../http/exchange.ts'
import { connectionOptions, headerOf, isHopByHop } from '../http/headers.ts'
import type { HttpRequest } from '../http/server/request.ts'
import type { AnyResponse } from '../http/server/response.ts'
import type { FnRoute, Routes } from '../store/state/state.ts'
import {
  answerCall,
  answerRouted,
  type CallPlan,
  type CallRoute,
  type CallRouteParts,
  type RouteCounter,
} from './answer.ts'
import { responseFrom } from './answer-body.ts'
import { AnswerHeaders, type HeaderPairs } from './answer-headers.ts'
import { type Direct, pathStart } from './direct.ts'
import { IncomingHead } from './incoming-head.ts'
import { checkInvokeKey } from './invoke-key.ts'
import { type VersionAt, withoutVersion } from './version-address.ts'

export interface InvokeParts extends CallRouteParts<FnRoute> {
  readonly routes: Routes
  readonly versionAt: VersionAt
  readonly counterOf: (method: string, path: string) => RouteCounter
}

export function invokeApi(parts: InvokeParts) {
  const counter = parts.counterOf('POST', '/invoke/:fn_id')
  return new Elysia({ name: 'invoke' }).post(
    '/invoke/:fn_id',
    ({ request, params }) => answerRouted(callRoute, parts, counter, request, params.fn_id),
    {
      parse: 'none',
      params: t.Object({ fn_id: t.String() }),
      detail: {
        tags: ['Invocation'],
        summary: 'Call a function by its id',
        description: 'The body and headers go to the function; its answer streams back.',
      },
    },
  )
}

const prefix = '/invoke/'

export function directInvoke(parts: InvokeParts): Direct {
  const counter = parts.counterOf('POST', '/invoke/:fn_id')
  return request => {
    const { url } = request
    const at = pathStart(url)
    if (request.method !== 'POST' || !url.startsWith(prefix, at)) return undefined
    // With a query, an escape or a further slash it is no function's id.
    const fnId = url.slice(at + prefix.length)
    if (parts.routes.fnById(fnId) === undefined) return undefined
    return answerCall(callRoute, parts, counter, request, fnId)
  }
}

function plan(parts: InvokeParts, request: HttpRequest, fnId: string): CallPlan<FnRoute> {
  const current = parts.routes.fnById(withoutVersion(fnId))
  if (current === undefined) throw new FndError('fn-not-found')
  const route = parts.versionAt(current, fnId)
  checkInvokeKey(route, request.headers)
  const head = new IncomingHead(request.headers)
  if (head.forwarded !== undefined) {
    const host = request.headers.get('host') ?? ''
    head.forward(parts.callers.of(request, host, head.forwarded).headers)
  }
  return { route, head, trigger: undefined }
}

function answer(call: AnsweredCall, reply: Reply, method: string): AnyResponse {
  let own = passedOn.get(reply.headers)
  if (own === undefined) {
    own = new AnswerHeaders(passedHeaders(reply.headers))
    passedOn.set(reply.headers, own)
  }
  return responseFrom(reply, method, { status: 200, lines: own.of(call, reply) })
}

/** Replies of a function mostly share their head (`LastHead`), and so what becomes of it. */
const passedOn = new WeakMap<readonly string[], AnswerHeaders>()

/** The reply's headers, except hop-by-hop ones and those that fnd sets. */
function passedHeaders(from: readonly string[]): HeaderPairs {
  const to: HeaderPairs = []
  const ofConnection = connectionOptions(headerOf(from, 'connection'))
  for (let i = 0; i < from.length; i += 2) {
    const name = from[i] ?? ''
    const lower = name.toLowerCase()
    if (isHopByHop(lower) || lower === 'content-length' || lower === 'date') continue
    if (lower === 'fn-call-id' || ofConnection.includes(lower)) continue
    to.push([name, from[i + 1] ?? ''])
  }
  return to
}

const callRoute: CallRoute<FnRoute, InvokeParts> = { plan, answer }
