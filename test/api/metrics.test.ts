import { expect, test } from 'bun:test'
import { routerOf } from '../../src/api/handlers.ts'
import { metricsApi } from '../../src/api/metrics.ts'
import { systemClock } from '../../src/base/time/clock.ts'
import { Metrics } from '../../src/metrics/metrics.ts'
import { parseMetrics } from '../metrics/exposition.ts'

test('GET /metrics responds in the Prometheus text format', async () => {
  const metrics = new Metrics({ clock: systemClock, version: '1.2.3', commit: 'abc' })
  metrics.fn({ appId: 'a', appName: 'shop', fnId: 'f', fnName: 'hello' }).queued()
  const response = await routerOf(metricsApi(metrics)).handle(
    new Request('http://localhost/metrics'),
  )
  expect(response.status).toBe(200)
  expect(response.headers.get('content-type')).toBe('text/plain; version=0.0.4; charset=utf-8')
  const parsed = parseMetrics(await response.text())
  expect(parsed.value('fn_calls', { app_id: 'a', fn_id: 'f' })).toBe(1)
})
