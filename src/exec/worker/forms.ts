/**
 * What a module offers to be called: each platform has its own form, and people bring them all. The
 * exports say which it is; where two forms look alike, the names of the parameters decide.
 */

import type { RequestListener, Server } from 'node:http'
import { answerResponse, answerValue, callerRequest, inputFrom, type Stamp } from './answer.ts'
import { hasRoutes, isApp, isAppFetch } from './app.ts'
import { Context } from './context.ts'
import { isLambdaHandler, type LambdaHandler, lambdaCaller, takesEvent } from './lambda.ts'
import type { ServerForm } from './listen.ts'
import { isRequestListener, withHelpers } from './node.ts'
import { isMethods, type Methods, methodsCaller } from './routes.ts'
import { serviceWorker } from './service-worker.ts'

export type Answer = Response | Promise<Response>
export type Handle = (request: Request) => Answer

/**
 * Called by fnd's own server in the worker, or a server of Node that is called itself. An app has
 * routes of its own, which begin at its address.
 */
export type Form = { readonly handle: Handle; readonly isApp?: boolean } | ServerForm

export interface FormParts {
  readonly env: Readonly<Record<string, string>>
  readonly stamp: Stamp
  /** The module opens Fn's socket itself, so its named exports are no handlers. */
  readonly isFdk: boolean
  /** Loads a package that the module's own code can load. */
  readonly load: (name: string) => Promise<Record<string, unknown>>
}

type Exports = Readonly<Record<string, unknown>>

/** Undefined for a module that exports nothing to call. */
export async function formOf(module: Exports, parts: FormParts): Promise<Form | undefined> {
  for (const exported of candidatesOf(module)) {
    const form = await formOfExport(exported, parts)
    if (form !== undefined) return form
  }
  if (parts.isFdk) return undefined
  return formOfNamed({ ...(module.default as Exports | undefined), ...module }, parts)
}

async function formOfNamed(named: Exports, parts: FormParts): Promise<Form | undefined> {
  // Google, Firebase and the Serverless Framework let a function have any name.
  const functions = new Set(Object.values(named).filter(one => typeof one === 'function'))
  const [only] = functions.size === 1 ? functions : []
  const handler = named.handler ?? named.lambdaHandler
  if (isLambdaHandler(handler)) return lambdaForm(handler, parts)
  if (isMethods(named)) {
    const hasApp = [...functions].some(isAppFetch)
    return { handle: webCaller(methodsCaller(named as Methods), parts, hasApp), isApp: hasApp }
  }
  const listener = [handler, only].find(isRequestListener)
  const form = await formOfExport(listener ?? named.app ?? serviceWorker(), parts)
  return form ?? (takesEvent(only) ? lambdaForm(only, parts) : undefined)
}

function lambdaForm(handler: LambdaHandler, { env, stamp }: FormParts): Form {
  return { handle: lambdaCaller(handler, env, stamp), isApp: true }
}

/** Compilers to CommonJS put the default export into an object of its own. */
function candidatesOf(module: Exports): readonly unknown[] {
  const exported = module.default
  const inner = (exported as Exports | undefined)?.default
  return inner === undefined ? [exported] : [exported, inner]
}

async function formOfExport(exported: unknown, parts: FormParts): Promise<Form | undefined> {
  const app = exported as Exports | undefined | null
  if (app === undefined || app === null) return undefined
  if (Object.hasOwn(app, 'createCaller')) return trpcForm(app, parts)
  const own = ownServerOf(app)
  if (own !== undefined) return own
  if (typeof app.fetch === 'function') return fetchForm(app, parts)
  const listener = await listenerOf(app, parts)
  if (listener !== undefined) return { listener }
  if (typeof exported !== 'function') return undefined
  const call = exported as (...args: unknown[]) => unknown
  if (isRequestListener(call)) return { listener: withHelpers(call) }
  if (isAppFetch(call)) return { handle: webCaller(call, parts, true), isApp: true }
  if (isWebHandler(call)) {
    return { handle: webCaller(call, parts, false), isApp: hasRoutes(call) }
  }
  return { handle: inputCaller(call, parts) }
}

type Method = (...args: unknown[]) => unknown

async function trpcForm(router: Exports, parts: FormParts): Promise<Form> {
  const { fetchRequestHandler } = await parts.load('@trpc/server/adapters/fetch')
  const fetch: Method = req => (fetchRequestHandler as Method)({ endpoint: '', req, router })
  return { handle: webCaller(fetch, parts, true), isApp: true }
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
  parts: FormParts,
): Promise<RequestListener | Server | undefined> {
  const has = (...names: string[]) => names.every(name => typeof app[name] === 'function')
  const isCallable = typeof app === 'function'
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
    return ((await parts.load('h3')).toNodeListener as Method)(app) as RequestListener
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

/** `(request) => Response`, as Deno and the edge of others have it. */
function isWebHandler(call: Method): boolean {
  const text = Function.prototype.toString.call(call)
  const [, name] = /^(?:async\s+)?(?:function\b[^(]*)?\(?\s*(\w+)/.exec(text) ?? []
  if (name === undefined || !/\bnew Response\(|\bResponse\.(?:json|redirect)\(/.test(text)) {
    return false
  }
  const uses = String.raw`\b${name}\.(?:url\b|headers\.|method\b|(?:json|text|formData|blob)\()`
  return new RegExp(uses).test(text)
}

/** fnd's own form: the input, read, and a context. */
function inputCaller(call: Method, { env, stamp }: FormParts): Handle {
  return async request => {
    const ctx = new Context(request, env)
    const value = await call(await inputFrom(request), ctx)
    const { status, headers } = Context.answerOf(ctx)
    return answerValue(value, status, headers, stamp)
  }
}

function fetchForm(app: Exports, parts: FormParts): Form {
  const fetch = app.fetch as Method
  const isAtHome = isApp(app)
  const handle = webCaller((...args) => fetch.apply(app, args), parts, isAtHome)
  return { handle, isApp: isAtHome || hasRoutes(fetch) }
}

/** What Workers get besides the request: their settings, and a way to go on after the answer. */
function webCaller(call: Method, { env, stamp }: FormParts, isAtHome: boolean): Handle {
  const invokeUrl = `http://localhost/invoke/${env.FN_FN_ID ?? ''}`
  const settings = { ...env }
  const ctx = {
    waitUntil(work: unknown): void {
      Promise.resolve(work).catch(error => console.error('Error in waitUntil:', error))
    },
    passThroughOnException(): void {
      // There is nothing behind a function to pass a request on to.
    },
    props: {},
  }
  const answerOf = (value: unknown): Response => {
    if (value instanceof Response) return answerResponse(value, stamp)
    throw new TypeError('fetch must return a Response')
  }
  return request => {
    const value = call(callerRequest(request, invokeUrl, isAtHome), settings, ctx)
    return value instanceof Promise ? value.then(answerOf) : answerOf(value)
  }
}
