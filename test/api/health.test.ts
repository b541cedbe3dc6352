import { expect, test } from 'bun:test'
import { routerOf } from '../../src/api/handlers.ts'
import { healthApi } from '../../src/api/health.ts'
import type { ReadyCheck } from '../../src/model/warnings/health.ts'

function ask(path: string, checks: readonly ReadyCheck[] = []): Promise<Response> {
  const api = routerOf(healthApi({ version: '1.2.3', commit: 'abc', readyChecks: () => checks }))
  return api.handle(new Request(`http://localhost${path}`))
}

test('GET /healthz responds 200 whether or not the node is ready', async () => {
  const response = await ask('/healthz', [{ name: 'state', ok: false }])
  expect(response.status).toBe(200)
  expect(await response.json()).toEqual({ status: 'ok' })
})

test('GET /readyz lists the checks', async () => {
  const response = await ask('/readyz', [{ name: 'state', ok: true }])
  expect(response.status).toBe(200)
  expect(response.headers.get('cache-control')).toBe('no-store')
  expect(await response.json()).toEqual({ ready: true, checks: [{ name: 'state', ok: true }] })
})

test('GET /readyz responds 503 with the reasons and the longest Retry-After', async () => {
  const response = await ask('/readyz', [
    { name: 'state', ok: true },
    { name: 'drain', ok: false, reason: 'the node drains', retryAfterS: 5 },
    { name: 'disk', ok: false, reason: '12 MB are free', retryAfterS: 60 },
  ])
  expect(response.status).toBe(503)
  expect(response.headers.get('retry-after')).toBe('60')
  expect(await response.json()).toEqual({
    ready: false,
    message: 'the node drains; 12 MB are free',
    checks: [
      { name: 'state', ok: true },
      { name: 'drain', ok: false, reason: 'the node drains' },
      { name: 'disk', ok: false, reason: '12 MB are free' },
    ],
  })
})

test('GET /version', async () => {
  expect(await (await ask('/version')).json()).toEqual({ version: '1.2.3', commit: 'abc' })
})
