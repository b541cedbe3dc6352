/** Counts admin requests by route, without adding a hook to the routes of calls. */
import { type AnyElysia, Elysia } from 'elysia'
import type { RouteCounter } from '../gateway/call-handler.ts'

export type CounterOf = (method: string, path: string) => RouteCounter

interface PendingRequest {
  readonly counter: RouteCounter
  readonly startedMs: number
}

export class RequestCount {
  readonly #counterOf: CounterOf
  readonly #routes = new Set<string>()
  /** Requests that have no response yet. */
  readonly #pending = new WeakMap<Request, PendingRequest>()

  constructor(counterOf: CounterOf) {
    this.#counterOf = counterOf
  }

  /** Counts a failed request; the error hook calls it with the final response. */
  countFailure(request: Request, route: string, response: Response): Response {
    // A rejected body fails the request before this class's first hook has run.
    if (this.#routes.has(route) && !this.#pending.has(request)) this.#begin(request, route)
    this.#finish(request, response.status)
    return response
  }

  /** Wraps routes to count them. An after-response hook would cost an extra timer and promise. */
  wrap(instance: AnyElysia): AnyElysia {
    for (const { path } of instance.routes) this.#routes.add(path)
    return new Elysia()
      .onTransform(({ request, route }) => {
        this.#begin(request, route)
      })
      .onAfterHandle(({ request, responseValue }) => {
        this.#finish(request, responseValue instanceof Response ? responseValue.status : 200)
      })
      .use(instance)
  }

  #begin(request: Request, route: string): void {
    const counter = this.#counterOf(request.method, route)
    counter.request()
    this.#pending.set(request, { counter, startedMs: performance.now() })
  }

  #finish(request: Request, status: number): void {
    const pending = this.#pending.get(request)
    if (pending === undefined) return
    this.#pending.delete(request)
    pending.counter.response(status, performance.now() - pending.startedMs)
  }
}
