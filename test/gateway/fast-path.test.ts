import { expect, test } from 'bun:test'
import { FndError } from '../../src/base/errors.ts'
import type { CallRequest } from '../../src/exec/calls/active-call.ts'
import { Callers } from '../../src/gateway/forwarded.ts'
import { invokeFastPath } from '../../src/gateway/invoke.ts'
import { triggerFastPath } from '../../src/gateway/triggers.ts'
import type { App, Fn, Trigger } from '../../src/model/objects.ts'
import type { FnRoute } from '../../src/store/state/state.ts'

const app = { id: 'A1', name: 'shop', annotations: {} } as unknown as App
const route: FnRoute = { app, fn: { id: 'F1', annotations: {} } as unknown as Fn }
const failed: unknown[] = []
const parts = {
  routes: {
    fnById: (id: string) => (id === 'F1' ? route : undefined),
    appByName: (name: string) => (name === 'shop' ? app : undefined),
    fnBySource: (_: App, source: string) => (source === '/buy' ? route : undefined),
    fnByPath: () => undefined,
    triggersOf: () => [{ source: '/buy' } as Trigger],
    clusterVersion: 13,
    hasHosts: false,
    isHost: () => false,
    redirectOf: () => undefined,
    fnByHost: () => undefined,
  },
  versionAt: (route: FnRoute) => route,
  invoker: {
    call(_: FnRoute, asker: CallRequest): void {
      if (asker.headers.includes('x-bug')) throw new Error('a fault of our own')
      throw new FndError('busy')
    },
  },
  limits: { requestBytesMax: 0 },
  callers: new Callers({ isProxy: undefined, proxyHeaders: [], publicUrl: '' }, () => '192.0.2.1'),
  enqueue: () => Promise.reject(new Error('no call is detached here')),
  newCallId: () => 'C1',
  unexpected: (error: unknown) => {
    failed.push(error)
    return new Response(null, { status: 500 })
  },
  tokens: { holdsToken: () => false, callerOf: () => undefined, hasCallToken: () => false },
  rateLimits: { take: () => undefined },
  counterOf: () => ({ request: () => undefined, response: () => undefined }),
}
const invoke = invokeFastPath(parts)
const gateway = triggerFastPath(parts)

async function statusOf(method: string, path: string, headers: Record<string, string> = {}) {
  const request = new Request(`http://fnd.test:8080${path}`, { method, headers })
  const answer = invoke(request) ?? gateway(request)
  return answer === undefined ? 'left to the router' : (await answer).status
}

test('URLs that plainly name a function take the fast path', async () => {
  expect(await statusOf('POST', '/invoke/F1')).toBe(503)
  expect(await statusOf('GET', '/t/shop/buy')).toBe(503)
  expect(await statusOf('OPTIONS', '/t/shop/buy?a=/b')).toBe(503)
  expect(await statusOf('GET', '/t/shop/sell')).toBe(404)
})

test('everything else is left to the router', async () => {
  const others: [string, string][] = [
    ['GET', '/invoke/F1'],
    ['POST', '/invoke/F2'],
    ['POST', '/invoke/F1?x=1'],
    ['POST', '/invoke/F1/'],
    ['POST', '/invoke/%461'],
    ['POST', '/invoke/'],
    ['POST', '/invoke'],
    ['POST', '/a/invoke/F1'],
    ['GET', '/t/shop'],
    ['GET', '/t/shop/'],
    ['GET', '/t/shop/?x'],
    ['GET', '/t/%73hop/buy'],
    ['GET', '/t/none/buy'],
    ['GET', '/t?/shop/buy'],
    ['GET', '/v2/apps'],
  ]
  for (const [method, path] of others) {
    expect({ path, status: await statusOf(method, path) }).toEqual({
      path,
      status: 'left to the router',
    })
  }
})

test('an unexpected error is reported and gets a response', async () => {
  expect(await statusOf('POST', '/invoke/F1', { 'x-bug': '1' })).toBe(500)
  expect(failed).toEqual([new Error('a fault of our own')])
})
