/** Metrics of HTTP requests by route template, looked up once for each route. */
import { Buckets, type Sample, type SeriesRegistry } from './series.ts'

/** Which side caused a failure, in Fn's terms. */
export type Blame = '' | 'user' | 'service'

/** Fn's buckets, so that its dashboards keep working. */
const boundsMs = [1, 10, 50, 100, 250, 500, 1000, 10_000, 60_000, 120_000]
const routesMax = 500
const methods = new Set(['GET', 'POST', 'PUT', 'PATCH', 'DELETE', 'HEAD', 'OPTIONS'])

interface ResponseStats {
  readonly labels: Readonly<Record<string, string | number>>
  readonly latencyMs: Buckets
  count: number
}

export class RouteMetrics {
  /** By status and blame: `status * 4 + index of the blame`. */
  readonly #responses = new Map<number, ResponseStats>()
  readonly labels: { readonly method: string; readonly path: string }
  requests = 0

  constructor(method: string, path: string) {
    this.labels = { method, path }
  }

  request(): void {
    this.requests += 1
  }

  /** `blame` is needed only where the status misleads: a 502 is caused by the function. */
  response(status: number, latencyMs: number, blame?: Blame): void {
    const resolvedBlame = blame ?? (status < 400 ? '' : status < 500 ? 'user' : 'service')
    const key = status * 4 + (resolvedBlame === '' ? 0 : resolvedBlame === 'user' ? 1 : 2)
    const stats = this.#responses.get(key) ?? this.#add(key, status, resolvedBlame)
    stats.count += 1
    stats.latencyMs.observe(latencyMs)
  }

  get responses(): Iterable<ResponseStats> {
    return this.#responses.values()
  }

  #add(key: number, status: number, blame: Blame): ResponseStats {
    const labels = { ...this.labels, status, blame }
    const stats = { labels, latencyMs: new Buckets(boundsMs), count: 0 }
    this.#responses.set(key, stats)
    return stats
  }
}

export class ApiMetrics {
  readonly #routes: RouteMetrics[] = []
  /** By path, then method: a combined key would allocate a string for each request. */
  readonly #byPath = new Map<string, Map<string, RouteMetrics>>()

  /** `path` is the template (`/v2/fns/:fn_id`), never the path of a request. */
  route(method: string, path: string): RouteMetrics {
    const known = methods.has(method) ? method : 'other'
    return this.#byPath.get(path)?.get(known) ?? this.#add(known, path)
  }

  #add(method: string, path: string): RouteMetrics {
    if (this.#routes.length >= routesMax && path !== 'other') return this.route(method, 'other')
    const route = new RouteMetrics(method, path)
    this.#routes.push(route)
    this.#byPath.getOrInsert(path, new Map()).set(method, route)
    return route
  }

  register(registry: SeriesRegistry): void {
    const routes = this.#routes
    registry.add({
      name: 'fn_api_request_count',
      *samples(): Generator<Sample> {
        for (const route of routes) {
          yield { value: route.requests, sharedLabels: route.labels }
        }
      },
    })
    registry.add({
      name: 'fn_api_response_count',
      *samples(): Generator<Sample> {
        for (const route of routes) {
          for (const { count, labels } of route.responses) {
            yield { value: count, sharedLabels: labels }
          }
        }
      },
    })
    registry.add({
      name: 'fn_api_latency',
      *samples(): Generator<Sample> {
        for (const route of routes) {
          for (const { latencyMs, labels } of route.responses) {
            yield* latencyMs.samples('fn_api_latency', labels)
          }
        }
      },
    })
  }
}
