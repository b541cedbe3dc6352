/**
 * Detects how a module wants to be called; each platform has its own form of handler. The exports
 * decide which it is, and where two forms look alike, the names of the parameters do.
 */

import type { RequestListener, Server } from 'node:http'
import { builtins } from '#builtins'
import type { Manifest } from '../../model/manifests/manifest.ts'
import type { Call } from '../call.ts'
import { withOriginalUrl } from '../caller.ts'
import type { Exports } from '../engine.ts'
import type { ServerForm } from '../listen.ts'
import {
  eventNames,
  eventsCaller,
  handlersOf,
  hasEventHandler,
  missingFetch,
  type WorkerHandlers,
} from '../platforms/cloudflare-events.ts'
import { withCloudflareHeaders } from '../platforms/cloudflare-http.ts'
import { WorkerEntrypoint } from '../platforms/globals.ts'
import {
  isLambdaHandler,
  type LambdaHandler,
  lambdaCaller,
  takesEvent,
} from '../platforms/lambda.ts'
import { serviceWorker } from '../platforms/service-worker.ts'
import { waitUntil } from '../stops/stopping.ts'
import { isApp, isAppFetch, isBoundToApp } from './app.ts'
import { Context } from './context.ts'
import { encodeResponse, encodeValue } from './encode.ts'
import { inputFrom } from './input.ts'
import { isRequestListener, withHelpers } from './node.ts'
import { responseIn } from './responses.ts'
import { eventCaller, methodsCaller, methodsOf, requestCaller } from './routes.ts'

type Handle = (call: Call) => unknown

/** A handler for the runtime's own server, or the function's own server. */
export type Form = HandlerForm | ServerForm
export type HandlerForm = CallForm | PlainForm

/**
 * A handler that fnd calls as `runtime-protocol.ts` says. An `app` has routes of its own, and
 * `events` is a Worker without `fetch`.
 */
interface CallForm {
  readonly handle: Handle
  /** Applied to the awaited result of `handle`, unless that is already a response for fnd. */
  readonly encode?: (result: unknown) => Response
  readonly kind: 'function' | 'app' | 'events'
}

/** A framework's app, which fnd calls like any other web server. */
interface PlainForm {
  readonly handle: (request: Request) => unknown
  readonly encode: (result: unknown) => Response
  readonly kind: 'plain'
}

export interface FormDeps {
  readonly env: Readonly<Record<string, string>>
  readonly manifest: Omit<Manifest, 'version'>
  /** Loads a package that the module's own code can load. */
  readonly load: (name: string) => Promise<Exports>
}

/** Undefined for a module that exports nothing to call. */
export async function formOf(module: Exports, deps: FormDeps): Promise<Form | undefined> {
  const old = oldFormOf(module.default, deps)
  if (old !== undefined) return old
  // Fastify's launcher serves a plugin, which looks like a function of an input.
  if (deps.manifest.start?.entry.includes('/fastify-cli/')) return undefined
  const { FUNCTION_TARGET: name } = deps.env
  // Google's own launcher reads this variable by itself.
  const handler = name && deps.manifest.start === undefined && namedOf(module)[name]
  if (handler) return formOfNamed({ handler }, deps)
  for (const exported of candidatesOf(module)) {
    const form = await formOfExport(exported instanceof Promise ? await exported : exported, deps)
    if (form !== undefined) return form
  }
  // An FDK program opens its socket itself, whatever it exports for its tests.
  if (deps.manifest.form === 'fdk') return undefined
  const worker = workerWithoutFetch(module, deps)
  if (worker === undefined) return formOfNamed(namedOf(module), deps)
  const { scheduled: _, queue: __, ...others } = namedOf(module)
  return (await formOfNamed(others, deps)) ?? workerForm(worker, deps, 'whole')
}

/** A default export with `scheduled` or `queue`. */
function workerWithoutFetch(module: Exports, { manifest }: FormDeps): WorkerHandlers | undefined {
  // Lambda handlers and servers export these names too, and CommonJS puts them in the default.
  const named = eventNames
    .filter(name => name in module)
    .map(name => (typeof module[name] === 'function' ? builtins.sourceOf(module[name]) : ''))
  const isForWorker = (code: string) => /^[^(]*\(_?(?:controller|batch|\w+, _?env)\b/.test(code)
  if (manifest.platform !== 'cloudflare' && !named.every(isForWorker)) return undefined
  if (manifest.start !== undefined) return undefined
  return candidatesOf(module).map(handlersOf).find(hasEventHandler)
}

/** CommonJS has its exports in the default one. */
function namedOf(module: Exports): Exports {
  return { ...(module.default as Exports | undefined), ...module }
}

/** Bundles from fnd 0.1 keep its two forms, in which an app routes on the whole URL. */
function oldFormOf(exported: unknown, deps: FormDeps): Form | undefined {
  const { traced, entry } = deps.manifest
  if (traced === true || entry !== 'index.js') return undefined
  if (typeof exported === 'function') {
    return { handle: inputCaller(exported as Method, deps), kind: 'function' }
  }
  const fetch = (exported as Exports | undefined)?.fetch
  return typeof fetch === 'function' ? workerForm(handlersOf(exported), deps, 'whole') : undefined
}

async function formOfNamed(named: Exports, deps: FormDeps): Promise<Form | undefined> {
  // Google, Firebase and the Serverless Framework let a function have any name.
  const functions = new Set(Object.values(named).filter(one => typeof one === 'function'))
  const [only] = functions.size === 1 ? functions : []
  const handler = named.handler ?? named.lambdaHandler
  if (isWebHandler(handler)) return appForm(requestCaller(handler), deps)
  if (isLambdaHandler(handler)) return lambdaForm(handler, deps)
  const methods = methodsOf(named)
  if (methods !== undefined) {
    const call = methodsCaller(methods, deps.manifest.entry)
    return [...functions].some(isAppFetch) ? appForm(call, deps) : webForm(call, deps, false)
  }
  const listener = [handler, only].find(isRequestListener)
  const fetch = typeof named.fetch === 'function' ? { fetch: named.fetch } : undefined
  const form = await formOfExport(
    listener ?? named.app ?? fetchListener() ?? onlyApp(named) ?? fetch,
    deps,
  )
  if (form !== undefined) return form
  if (takesEvent(only)) return lambdaForm(only, deps)
  const listeners = handlersOf(serviceWorker())
  return hasEventHandler(listeners) ? workerForm(listeners, deps, 'whole') : undefined
}

function fetchListener(): object | undefined {
  return [serviceWorker()].find(app => app !== undefined && 'fetch' in app)
}

/** An app or a server under a name of its own. */
function onlyApp({ default: _, ...named }: Exports): unknown {
  const isOne = (one: unknown) => {
    const has = (name: string) => typeof (one as Exports | undefined)?.[name] === 'function'
    // Database clients have `listen` too.
    const isOfNode = has('listen') && ['handle', 'callback', 'inject', 'setTimeout'].some(has)
    return isOfNode || (has('fetch') && has('route'))
  }
  const apps = new Set(Object.values(named).filter(isOne))
  return apps.size === 1 ? [...apps][0] : undefined
}

function isWebHandler(call: unknown): call is Method {
  if (typeof call !== 'function' || isRequestListener(call)) return false
  return /^[^(]*\(_?req.*\b(?:new Response|Response\.(?:json|redirect))\(/s.test(
    builtins.sourceOf(call),
  )
}

function lambdaForm(handler: LambdaHandler, { env }: FormDeps): CallForm {
  return { handle: lambdaCaller(handler, env), kind: 'app' }
}

/** Compilers to CommonJS put the default export into an object of its own. */
function candidatesOf(module: Exports): readonly unknown[] {
  const exported = module.default
  const inner = (exported as Exports | undefined)?.default
  return inner === undefined ? [exported] : [exported, inner]
}

async function formOfExport(exported: unknown, deps: FormDeps): Promise<Form | undefined> {
  const app = exported as Exports | undefined | null
  if (app === undefined || app === null) return undefined
  if (Object.hasOwn(app, 'createCaller')) return trpcForm(app, deps)
  const own = ownServerOf(app)
  if (own !== undefined) return own
  if (typeof app.fetch === 'function') return fetchForm(app, deps)
  const listener = await listenerOf(app, deps)
  if (listener !== undefined) return { listener }
  if (app.prototype instanceof WorkerEntrypoint && 'fetch' in app.prototype) {
    return workerForm(handlersOf(app), deps, 'mounted')
  }
  if (typeof exported !== 'function' || /^class\b/.test(builtins.sourceOf(exported)))
    return undefined
  const call = exported as (...args: unknown[]) => unknown
  if (isRequestListener(call)) return { listener: withHelpers(call) }
  return isAppFetch(call) ? appForm(call, deps) : functionForm(call, deps)
}

function functionForm(call: Method, deps: FormDeps): Form {
  const { takes, routes = false } = deps.manifest
  const input = inputCaller(call, deps)
  const invokeUrl = invokeUrlOf(deps.env)
  const unless = (fields: RegExp, other: Handle, isRouted = false): CallForm => ({
    handle: async given => ((await hasField(given, fields)) ? input : other)(given),
    kind: isRouted ? 'app' : 'function',
  })
  const withEvent = () => {
    const handler = eventCaller(call)
    const settings = { ...deps.env }
    return inputCaller(request => handler(request, settings), deps, asRequest)
  }
  const asRequest = (given: Call) => given.callerRequest(invokeUrl)
  switch (takes) {
    case 'request':
      return webForm(requestCaller(call), deps, routes)
    case 'event':
      return { handle: withEvent(), kind: routes ? 'app' : 'function' }
    case 'either':
      return unless(/^(?:url|method|headers|body)$/, inputCaller(call, deps, asRequest))
    case 'either-event':
      return unless(/^request$/, withEvent(), routes)
    case 'either-lambda':
      return unless(
        /Parameters$|^(?:rawPath|routeKey|httpMethod|requestContext)$/,
        lambdaForm(call, deps).handle,
        true,
      )
    default:
      return { handle: input, kind: 'function' }
  }
}

type Method = (...args: unknown[]) => unknown

async function trpcForm(router: Exports, deps: FormDeps): Promise<Form> {
  const { fetchRequestHandler } = await deps.load('@trpc/server/adapters/fetch')
  const fetch: Method = req => (fetchRequestHandler as Method)({ endpoint: '', req, router })
  return appForm(fetch, deps)
}

/** Exports whose WebSockets or routes work only in the server that they were written for. */
function ownServerOf(app: Exports): ServerForm | undefined {
  const isTable = (value: unknown) => typeof value === 'object' && !Array.isArray(value)
  const isOptions = Object.getPrototypeOf(app) === Object.prototype
  if (isOptions && (isTable(app.websocket) || isTable(app.routes))) {
    return { listen: port => Bun.serve({ ...app, port } as never) }
  }
  const isElysia = Array.isArray(app.routes) && app.routes.some(route => route?.method === 'WS')
  const isExpressWs = typeof app === 'function' && 'ws' in app && 'listen' in app
  if (!isElysia && !isExpressWs) return undefined
  return { listen: port => (app.listen as Method).call(app, port) }
}

/** Apps of Node's frameworks, and servers that do not listen yet. */
async function listenerOf(
  app: Exports,
  deps: FormDeps,
): Promise<RequestListener | Server | undefined> {
  const has = (...names: string[]) => names.every(name => typeof app[name] === 'function')
  const isCallable = typeof app === 'function'
  // Express's `Router` needs an app around it.
  if (isCallable && has('handle', 'use', 'route') && !has('listen')) {
    const express = (await deps.load('express')) as unknown as () => { use: Method }
    return express().use(app) as RequestListener
  }
  // Express and Connect.
  if (isCallable && has('handle', 'use')) return app as unknown as RequestListener
  // Koa.
  if (has('callback', 'use')) return (app.callback as Method).call(app) as RequestListener
  // Fastify.
  if (has('ready', 'inject', 'routing')) {
    await (app.ready as Method).call(app)
    return app.server as Server
  }
  // h3 before its version 2.
  if (Array.isArray(app.stack) && has('use', 'handler')) {
    return ((await deps.load('h3')).toNodeListener as Method)(app) as RequestListener
  }
  // Hapi and Restify keep their server in a field.
  const server = [app, app.listener, app.server].find(isServer)
  if (server !== undefined) return server
  // Polka.
  return has('handler', 'use') ? (app.handler as Method).bind(app) : undefined
}

function isServer(value: unknown): value is Server {
  const server = value as Server | undefined | null
  return typeof server?.listen === 'function' && typeof server.emit === 'function'
}

/** `({ url }) => …` may destructure a request or an input, so each call's JSON has to decide. */
async function hasField({ request, hasBody, isUtf8 }: Call, fields: RegExp): Promise<boolean> {
  const mayBeJson = /^$|[/+]json\s*(?:;|$)/i.test(request.headers.get('content-type') ?? '')
  const input = mayBeJson
    ? await inputFrom({ request: request.clone() as Request, hasBody, isUtf8 })
    : undefined
  return input instanceof Object && Object.keys(input).some(name => fields.test(name))
}

function invokeUrlOf(env: FormDeps['env']): string {
  const url = env.FND_URL ?? ''
  const origin =
    /^https?:/.test(url) && URL.canParse(url) ? new URL(url).origin : 'http://localhost'
  return `${origin}/invoke/${env.FN_FN_ID ?? ''}`
}

/** fnd's own form: the handler gets the parsed input and a context. */
function inputCaller(
  handler: Method,
  { env }: FormDeps,
  read: (call: Call) => unknown = inputFrom,
): Handle {
  return async call => {
    const ctx = new Context(call, env)
    const value = await handler(await read(call), ctx)
    const { status, headers } = Context.responseOf(ctx)
    return encodeValue(value, status, headers)
  }
}

function fetchForm(app: Exports, deps: FormDeps): Form {
  const fetch = app.fetch as Method
  const call: Method = (request, env, ctx) => fetch.call(app, request, env, ctx)
  const handlers = { ...handlersOf(app), fetch: call }
  if (isApp(app)) return workerForm(handlers, deps, 'mounted')
  const hasOwnRoutes = deps.manifest.routes ?? isBoundToApp(fetch)
  return workerForm(handlers, deps, hasOwnRoutes ? 'routed' : 'whole')
}

/**
 * What `fetch` sees of the URL: the `whole` of it unless the trigger is a prefix, the same with a
 * prefix as the default trigger (`routed`), or always the part below the mount path.
 */
type UrlView = 'whole' | 'routed' | 'mounted'

function workerForm(handlers: WorkerHandlers, deps: FormDeps, view: UrlView): Form {
  const { fetch = missingFetch(handlers) } = handlers
  const hasEvents = hasEventHandler(handlers)
  // A plain request does not tell whether a queued call came through a trigger.
  if (view === 'mounted' && !hasEvents) return appForm(fetch, deps)
  const web = webForm(fetch, deps, view !== 'whole', view === 'mounted')
  if (!hasEvents) return web
  const callEvent = eventsCaller(handlers, deps.env, executionContext)
  const handle: Handle = call => callEvent(call) ?? web.handle(call)
  return { ...web, handle, kind: handlers.fetch === undefined ? 'events' : web.kind }
}

/** The third argument of a Worker's `fetch`. */
const executionContext = {
  waitUntil,
  passThroughOnException(): void {
    // There is no origin behind a function to pass a request on to.
  },
  props: {},
}

function requireResponse(value: unknown): Response {
  const response = responseIn(value)
  if (response !== undefined) return response
  throw new TypeError('fetch must return a Response')
}

/** A framework's app, whose URLs are relative to its mount path. */
function appForm(fetch: Method, { env, manifest }: FormDeps): Form {
  const call = withCloudflareHeaders(fetch, manifest)
  const settings = { ...env }
  const handle = (request: Request): unknown => {
    const value = call(withOriginalUrl(request), settings, executionContext)
    return responseIn(value) ?? Promise.resolve(value)
  }
  return { handle, encode: requireResponse, kind: 'plain' }
}

/** A plain `fetch`, which sees the whole URL unless its trigger is a path prefix. */
function webForm(
  fetch: Method,
  { env, manifest }: FormDeps,
  hasOwnRoutes: boolean,
  isMounted = false,
): CallForm {
  const call = withCloudflareHeaders(fetch, manifest)
  const invokeUrl = invokeUrlOf(env)
  const settings = { ...env }
  const encode = (value: unknown) => encodeResponse(requireResponse(value))
  const handle: Handle = given =>
    call(given.callerRequest(invokeUrl, isMounted), settings, executionContext)
  return { handle, encode, kind: hasOwnRoutes ? 'app' : 'function' }
}
