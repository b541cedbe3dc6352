/** ANY /r/:app/*route: trigger calls, with responses as in Fn 0.3 or IronFunctions. */

import { Elysia } from 'elysia'
import { FndError } from '../../base/errors.ts'
import type { Clock } from '../../base/time/clock.ts'
import type { FinishedCall } from '../../exec/calls/active-call.ts'
import { type CallRoute, handleRoutedCall, type Planned } from '../../gateway/call-handler.ts'
import type { GatewayDeps } from '../../gateway/deps.ts'
import { planTriggerCall, respondToTrigger } from '../../gateway/triggers.ts'
import type { FnResponse } from '../../http/client/exchange.ts'
import { goDuration } from '../../http/go-duration.ts'
import { isHopByHop } from '../../http/headers.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import { toWebResponse } from '../../http/server/response.ts'
import { decodePath, pathOf } from '../../http/url.ts'
import type { App } from '../../model/objects.ts'
import { cleanPath, wildcardOf } from '../../model/routing/v1-route.ts'
import { type Dialect, type RouteHeaders, routeSettings } from '../../model/settings/settings.ts'
import type { FnRoute, FoundRoute, Routes } from '../../store/state/state.ts'
import { v1RouteDetail } from '../../wire/other-routes.ts'
import type { CallHistory } from './call-history.ts'
import { dialectOf, storedDialect, texts } from './dialect.ts'

interface Options {
  readonly dialect: Dialect | undefined
  readonly history: CallHistory
  readonly clock: Clock
}

export function v1GatewayApi(deps: GatewayDeps, options: Options) {
  const counter = deps.counterOf('any', '/r/:app/*route')
  const serve = async (request: HttpRequest) => {
    const call = new RouteCall(options)
    return call.finish(await handleRoutedCall(call, deps, counter, request, ''))
  }
  const about = { parse: 'none' as const, detail: v1RouteDetail }
  return new Elysia()
    .all('/r/:app', async ({ request }) => await serve(request), about)
    .all('/r/:app/*', async ({ request }) => await serve(request), about)
}

/** One request. Keeps its route and wait time for the response and the call record. */
class RouteCall implements CallRoute<FnRoute, GatewayDeps> {
  readonly hasOnlyJsonErrors = true
  readonly #options: Options
  readonly #createdMs: number
  #dialect: Dialect = 'fn'
  /** Set once the request is admitted. */
  #route: FnRoute | undefined
  #path = ''
  /** Set once the function has responded. */
  #waitMs: number | undefined
  /** The whole message, for the call record, which only readers of the app see. */
  #error: string | undefined

  constructor(options: Options) {
    this.#options = options
    this.#createdMs = options.clock.nowMs()
  }

  plan(deps: GatewayDeps, request: HttpRequest): Planned<FnRoute> {
    const { url } = request
    const [, appName = '', path = '/'] = /^\/r\/([^/]*)(.+)?$/.exec(pathOf(url)) ?? []
    const app = deps.routes.appByName(decodePath(appName))
    if (app === undefined) throw new FndError('app-not-found')
    const found = lookUp(deps.routes, app, request.method, path)
    this.#dialect =
      storedDialect(found?.route.fn) ??
      dialectOf({ request, configured: this.#options.dialect, stored: storedDialect(app) })
    if (found === undefined) {
      throw new FndError('route-not-found', { message: texts[this.#dialect].noRouteToCall })
    }
    const plan = planTriggerCall(deps, request, withWildcard(found, path), `/r/${appName}`)
    this.#route = found.route
    this.#path = path
    return plan
  }

  respond(call: FinishedCall, fnResponse: FnResponse, method: string): Response {
    const response = toWebResponse(respondToTrigger(call, fnResponse, method))
    const { queueMs, startMs } = call.phases(call.respondedMs)
    this.#waitMs = queueMs + startMs
    response.headers.set('Xxx-Fxlb-Wait', goDuration(queueMs))
    return response
  }

  onError({ message }: FndError): void {
    this.#error = message
  }

  /** Passes the function's response through, and rewrites fnd's own in the format of API v1. */
  finish(response: Response): Response | Promise<Response> {
    const { status, headers } = response
    const id = headers.get('fn-call-id')
    if (id === null) return response
    // With this header, `fn call` prints an error as if it were the function's response.
    if (this.#route !== undefined) headers.set('Fn_call_id', id)
    const own = this.#route && routeSettings(this.#route.fn.annotations).headers
    if (own !== undefined) addHeaders(headers, own, this.#dialect)
    if (this.#waitMs !== undefined) this.#record(id, 'success')
    else if (status === 202) return jsonWith({ call_id: id }, status, headers)
    else if (status >= 400) return this.#rewriteError(id, response)
    return response
  }

  async #rewriteError(id: string, response: Response): Promise<Response> {
    const { status, headers } = response
    const { message: own, code } = (await response.json()) as { message: string; code: string }
    const message = inV1Words(own)
    this.#record(id, status === 504 ? 'timeout' : 'error', inV1Words(this.#error ?? own))
    if (status === 401) headers.set('www-authenticate', 'Bearer realm=""')
    const error = { message }
    if (this.#dialect === 'fn' || !this.#route) return jsonWith({ error }, status, headers)
    const isRunFailure = status === 502 || code.startsWith('image-')
    return jsonWith({ request_id: id, error }, isRunFailure ? 500 : status, headers)
  }

  #record(id: string, status: string, error?: string): void {
    if (this.#route === undefined) return
    this.#options.history.add({
      id,
      appId: this.#route.app.id,
      path: recordedPath(this.#path),
      status,
      error,
      createdMs: this.#createdMs,
      startedMs: this.#createdMs + Math.floor(this.#waitMs ?? 0),
      completedMs: this.#options.clock.nowMs(),
    })
  }
}

function inV1Words(message: string): string {
  return message.replace(/^function failed: (?=exit code)/, 'container ')
}

/** A bounded copy: a slice would keep the whole URL alive for as long as the record. */
function recordedPath(path: string): string {
  return Buffer.from(cleanPath(decodePath(path)).slice(0, 256)).toString()
}

function jsonWith(body: object, status: number, headers: Headers): Response {
  headers.set('content-type', 'application/json; charset=utf-8')
  return new Response(`${JSON.stringify(body)}\n`, { status, headers })
}

function lookUp(routes: Routes, app: App, method: string, path: string): FoundRoute | undefined {
  const source = decodePath(path) || path
  const route = routes.fnBySource(app, source) ?? routes.fnBySource(app, cleanPath(source))
  if (route !== undefined) return { route, prefix: undefined, parameters: '' }
  return routes.fnByPath(app, method, path) ?? routes.fnByPath(app, method, cleanPath(path))
}

/** Adds the value of `*rest` to the parameters; it keeps its leading slash. */
function withWildcard(found: FoundRoute, path: string): FoundRoute {
  if (found.prefix === undefined) return found
  const name = wildcardOf(routeSettings(found.route.fn.annotations).path ?? '')
  if (name === undefined) return found
  const rest = cleanPath(decodePath(cleanPath(path).slice(found.prefix.length)))
  const before = found.parameters === '' ? '' : `${found.parameters}&`
  return { ...found, parameters: `${before}${name}=${encodeURIComponent(rest)}` }
}

/** IronFunctions sends only the first value of each header. */
function addHeaders(headers: Headers, own: RouteHeaders, dialect: Dialect): void {
  for (const [name, values] of Object.entries(own)) {
    const lower = name.toLowerCase()
    if (isHopByHop(lower) || lower === 'content-length' || lower === 'fn-call-id') continue
    if (lower === 'content-type') headers.delete(name)
    for (const value of dialect === 'iron' ? values.slice(0, 1) : values) {
      headers.append(name, Buffer.from(value).toString('latin1'))
    }
  }
}
