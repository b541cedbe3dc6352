import { Elysia } from 'elysia'
import type { Metrics } from '../metrics/metrics.ts'

export type MetricsReader = Pick<Metrics, 'scrape' | 'contentType'>

/** Unauthenticated, as in Fn. Metrics name functions but never contain their data. */
export function metricsApi(metrics: MetricsReader) {
  return new Elysia({ name: 'api/metrics' }).get(
    '/metrics',
    async () =>
      new Response(await metrics.scrape(), {
        headers: { 'content-type': metrics.contentType, 'cache-control': 'no-store' },
      }),
    {
      detail: {
        tags: ['Monitoring'],
        summary: 'Get metrics in the Prometheus text format',
        security: [],
      },
    },
  )
}
