/** Sends a request to a function for an admin client, and returns the response as JSON. */

import { FndError } from '../../base/errors.ts'
import { tryParseJson } from '../../base/parse/json-text.ts'
import { handleRoutedCall } from '../../gateway/call-handler.ts'
import { type CatchUp, catchUpOnFn } from '../../gateway/catch-up.ts'
import type { GatewayDeps } from '../../gateway/deps.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { planTriggerCall, respondToTrigger } from '../../gateway/triggers.ts'
import { type HttpRequest, holdConnection } from '../../http/server/request.ts'
import { idFrom } from '../../http/url.ts'
import { knownMethods } from '../../model/routing/methods.ts'
import { decodeSegment } from '../../model/routing/patterns.ts'
import type { FnRoute, FoundRoute, Routes } from '../../store/state/state.ts'
import type { TestRequest } from '../../wire/exec.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'
import { bodyToWire } from './message.ts'

const headBytesMax = 16 * 1024
/** The caller that rate limits count. No token has this name. */
const testCaller = 'fnd:test'

export interface TestRequestDeps {
  readonly gateway: GatewayDeps & { readonly catchUp: CatchUp }
  /** The base URL at which functions are called. */
  readonly baseOf: (request: Request) => string
}

export function testRequestApi({ gateway, baseOf }: TestRequestDeps): RouteHandlers {
  return {
    'POST /fnd/v1/fns/:fn_id/test': async ({ params, body, request }) => {
      const fnId = idFrom(params.fn_id)
      await catchUpOnFn(gateway.catchUp, gateway.routes, fnId)
      const route = gateway.routes.fnById(fnId)
      if (route === undefined) throw new FndError('fn-not-found')
      holdConnection(request)
      const startedMs = performance.now()
      const response = await call(gateway, request, route, body, new URL(baseOf(request)))
      const content = await bodyToWire(response.body)
      return jsonResponse({
        call_id: response.headers.get('fn-call-id'),
        route: response.headers.get('fnd-route') || null,
        duration_ms: Math.round((performance.now() - startedMs) * 100) / 100,
        status: response.status,
        headers: [...response.headers].filter(([name]) => name !== 'fnd-route'),
        ...content,
      })
    },
  }
}

function call(
  gateway: GatewayDeps,
  original: Request,
  route: FnRoute,
  given: TestRequest,
  base: URL,
): Promise<Response> {
  const { method, path, headers, bytes } = parseRequest(given, base.host)
  const byTrigger = findTrigger(gateway.routes, route, method, path)
  const basePath = byTrigger ? `/t/${encodeURIComponent(route.app.name)}` : ''
  // The guard has checked the caller's rights, so the gateway gets a key for this call alone.
  const key = crypto.randomUUID()
  if (!headers.has('fnd-invoke-key')) headers.set('fnd-invoke-key', key)
  headers.set('fnd-explain', '1')
  const { tokens, callers, explain } = gateway
  const deps: GatewayDeps = {
    ...gateway,
    mayReadLogs: () => true,
    enqueue: (request, plan) => gateway.enqueue(request, { ...plan, caller: testCaller }),
    tokens: {
      holdsToken: value => value === key || tokens.holdsToken(value),
      hasCallToken: () => true,
      callerOf: (presented, app) =>
        presented === key ? testCaller : tokens.callerOf(presented, app, original),
    },
    callers: {
      isPlain: callers.isPlain,
      isDirectTls: callers.isDirectTls,
      mayChooseUrl: callers.mayChooseUrl,
      addressOf: () => callers.addressOf(original),
      of: (_, host, forwarded) => callers.of(original, host, forwarded),
    },
    ...(explain && { explain: { ...explain, isAllowed: () => true } }),
  }
  const request: HttpRequest = {
    method,
    url: `${base.protocol}//${headers.get('host')}${basePath}${path}`,
    headers,
    body: new Blob([bytes]).stream(),
    signal: original.signal,
    bytes: async () => bytes,
  }
  const found = byTrigger ?? { route, prefix: '', parameters: '' }
  const plan = () => planTriggerCall(deps, request, found, basePath)
  const counter = gateway.counterOf('POST', '/fnd/v1/fns/:fn_id/test')
  return handleRoutedCall({ plan, respond: respondToTrigger }, deps, counter, request, '')
}

/** Undefined unless the path leads to this very function. */
function findTrigger(routes: Routes, { app, fn }: FnRoute, method: string, target: string) {
  const [path = ''] = target.split('?', 1)
  const exact = routes.fnBySource(app, decodeSegment(path))
  const found: FoundRoute | undefined = exact
    ? { route: exact, prefix: undefined, parameters: '' }
    : routes.fnByPath(app, method, path)
  return found?.route.fn.id === fn.id ? found : undefined
}

function parseRequest(given: TestRequest, host: string) {
  const method = (given.method ?? 'POST').toUpperCase()
  if (!knownMethods.has(method)) throw invalidField('method', 'must be an HTTP method, such as GET')
  const path = (given.path ?? '/').toWellFormed().replace(/[^!-~]|#/gu, encodeURIComponent)
  if (!path.startsWith('/')) throw invalidField('path', 'must begin with /')
  if (path.length + JSON.stringify(given.headers ?? {}).length > headBytesMax) {
    throw invalidField('headers', `and path must be at most ${headBytesMax} bytes together`)
  }
  const bytes = parseBody(given)
  const headers = parseHeaders(given.headers ?? {})
  if (!headers.has('host')) headers.set('host', host)
  if (bytes.length > 0) headers.set('content-length', String(bytes.length))
  if (bytes.length > 0 && !headers.has('content-type')) headers.set('content-type', typeOf(given))
  return { method, path, headers, bytes }
}

function parseBody({ body, body_base64: base64 }: TestRequest): Uint8Array<ArrayBuffer> {
  if (base64 === undefined) return Buffer.from(body ?? '')
  if (body !== undefined) throw invalidField('body_base64', 'cannot be combined with body')
  if (/^[A-Za-z\d+/]*={0,2}$/.test(base64)) return Buffer.from(base64, 'base64')
  throw invalidField('body_base64', 'must be base64')
}

function parseHeaders(given: Readonly<Record<string, string>>): Headers {
  const headers = new Headers()
  for (const [name, value] of Object.entries(given)) {
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name) || !/^[\t -~\x80-\xff]*$/.test(value)) {
      const shown = JSON.stringify(name.slice(0, 64))
      throw invalidField('headers', `has ${shown}, whose name or value HTTP does not allow`)
    }
    // These headers describe a connection, and a test request has none.
    if (!/^(content-length|transfer-encoding|expect|upgrade|sec-websocket-.*)$/i.test(name)) {
      headers.append(name, value)
    }
  }
  if (/^[\w.:[\]-]+$/.test(headers.get('host') ?? 'absent')) return headers
  throw invalidField('headers', 'has a Host that is not a host name')
}

function typeOf({ body }: TestRequest): string {
  if (body === undefined) return 'application/octet-stream'
  return /^\s*[{[]/.test(body) && tryParseJson(body) ? 'application/json' : 'text/plain'
}
