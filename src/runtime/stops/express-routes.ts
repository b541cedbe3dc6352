/**
 * Makes a stop wait for the `async` routes and middleware of Express, which may go on after their
 * response. Express does not pass their promises on, so they are taken from its router's layers.
 */
import type { ServerResponse } from 'node:http'
import { sharedTickets } from '../admission.ts'

type Handler = (...args: unknown[]) => unknown

const isWrappedKey = Symbol('isWrapped')
const routesKey = Symbol('routes')

interface Layer {
  handle: Handler
  route?: unknown
  [isWrappedKey]?: true
}

interface Router {
  readonly stack?: readonly Layer[]
}

interface RoutedResponse extends ServerResponse {
  /** The promises that have not settled, and whether the response has closed. */
  [routesKey]?: { pending: number; isClosed: boolean }
}

/** The methods of a layer in Express 5 and in Express 4. */
const layerMethods = ['handleRequest', 'handleError', 'handle_request', 'handle_error']

const seen = new WeakSet<object>()

/** Does nothing unless the request listener is an Express app. */
export function followExpressRoutes(listener: object): void {
  if (seen.has(listener)) return
  seen.add(listener)
  // In Express 4, reading `router` throws.
  const router: Router | undefined = Reflect.get(
    listener,
    'lazyrouter' in listener ? '_router' : 'router',
  )
  const layer = router?.stack?.[0]
  const prototype: Record<string, Handler | undefined> = layer && Object.getPrototypeOf(layer)
  if (!prototype || seen.has(prototype)) return
  seen.add(prototype)
  for (const name of layerMethods) {
    const method = prototype[name]
    if (method === undefined) continue
    prototype[name] = function (this: Layer, ...args) {
      if (this[isWrappedKey] === undefined) wrapHandler(this)
      return method.apply(this, args)
    }
  }
}

/** A proxy keeps the handler's name and length, by which Express tells an error handler. */
function wrapHandler(layer: Layer): void {
  layer[isWrappedKey] = true
  const onlyDispatches = layer.route !== undefined || 'stack' in layer.handle
  if (!onlyDispatches) layer.handle = new Proxy(layer.handle, { apply: callHandler })
}

function callHandler(handler: Handler, self: unknown, args: unknown[]): unknown {
  const result = Reflect.apply(handler, self, args)
  // The last arguments are the response and `next`.
  return result instanceof Promise ? follow(result, args.at(-2) as RoutedResponse) : result
}

/** The returned promise rejects like the given one, so errors take their usual way. */
function follow(result: Promise<unknown>, response: RoutedResponse): Promise<unknown> {
  response[routesKey] ??= { pending: 0, isClosed: response.closed }
  const routes = response[routesKey]
  routes.pending += 1
  if (routes.isClosed) sharedTickets()?.countBackgroundTask(1)
  return result.finally(() => {
    routes.pending -= 1
    if (routes.isClosed) sharedTickets()?.countBackgroundTask(-1)
  })
}

/** Must run when the response closes. Its routes count as background work from then on. */
export function countUnfinishedRoutes(response: RoutedResponse): void {
  const routes = response[routesKey]
  if (routes === undefined || routes.isClosed) return
  routes.isClosed = true
  for (let count = 0; count < routes.pending; count++) sharedTickets()?.countBackgroundTask(1)
}
