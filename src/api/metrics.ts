import type { Metrics } from '../metrics/metrics.ts'
import type { RouteHandlers } from './handlers.ts'

export type MetricsReader = Pick<Metrics, 'scrape' | 'contentType'>

/** Returns what the sender of the request may see of a scrape. */
export type MetricsView = (request: Request, text: string) => string

/** Metrics name functions but never contain their data. */
export function metricsApi(
  metrics: MetricsReader,
  view: MetricsView = (_, text) => text,
): RouteHandlers {
  return {
    'GET /metrics': async ({ request }) =>
      new Response(view(request, await metrics.scrape()), {
        headers: { 'content-type': metrics.contentType, 'cache-control': 'no-store' },
      }),
  }
}
