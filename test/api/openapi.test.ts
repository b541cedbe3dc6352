import { expect, test } from 'bun:test'
import { Validator } from '@seriousme/openapi-schema-validator'
import { certificatesApi } from '../../src/api/cluster/certificates.ts'
import { scaleApi } from '../../src/api/cluster/scale.ts'
import { logsApi } from '../../src/api/functions/logs.ts'
import { healthApi } from '../../src/api/health.ts'
import { metricsApi } from '../../src/api/metrics.ts'
import { FndError } from '../../src/base/errors.ts'
import { systemClock } from '../../src/base/time/clock.ts'
import { Callers } from '../../src/gateway/forwarded.ts'
import { invokeApi } from '../../src/gateway/invoke.ts'
import { triggerCallsApi } from '../../src/gateway/triggers.ts'
import { CallOutput } from '../../src/logs/local/output.ts'
import { Metrics } from '../../src/metrics/metrics.ts'
import { RouteTable } from '../../src/store/state/routing/routes.ts'
import type { FnRoute } from '../../src/store/state/state.ts'
import { apiOfFile } from './harness.ts'
import { loneLogs } from './lone.ts'

interface Operation {
  readonly summary?: string
  readonly description?: string
  readonly operationId?: string
  readonly security?: readonly object[]
  readonly parameters?: readonly { readonly name: string }[]
  readonly requestBody?: { readonly content: Record<string, { schema: { $ref?: string } }> }
  readonly responses: Record<string, unknown>
}

interface Document {
  readonly openapi: string
  readonly paths: Record<string, Record<string, Operation>>
  readonly components: { readonly schemas: Record<string, unknown> }
}

/** Every Elysia instance that a node serves. No function is called. */
function allInstances() {
  const stamp = { version: '0.0.0-test', commit: 'none' }
  const parts = {
    routes: new RouteTable(),
    versionAt: (route: FnRoute) => route,
    invoker: { call: () => Promise.reject(new FndError('busy')) },
    limits: { requestBytesMax: 0 },
    callers: new Callers(
      { isProxy: undefined, proxyHeaders: [], publicUrl: '' },
      () => '192.0.2.1',
    ),
    enqueue: () => Promise.reject(new Error('no call is detached here')),
    newCallId: () => '',
    unexpected: () => new Response(null, { status: 500 }),
    tokens: { holdsToken: () => false, callerOf: () => undefined, hasCallToken: () => false },
    rateLimits: { take: () => undefined },
    counterOf: () => ({ request: () => undefined, response: () => undefined }),
  }
  const output = new CallOutput({
    limits: { callLogBytesMax: 1000, logBytesMax: 1000 },
    clock: systemClock,
  })
  return {
    extra: [invokeApi(parts), triggerCallsApi(parts)],
    features: [
      healthApi({ ...stamp, readyChecks: () => [] }),
      metricsApi(new Metrics({ clock: systemClock, ...stamp })),
      logsApi({ logs: loneLogs(output), hasFn: () => false, readableApps: () => undefined }),
      certificatesApi(undefined, { adminRequestOf: () => expect.unreachable() }),
      scaleApi(() => Promise.reject(new FndError('busy'))),
    ],
  }
}

const api = await apiOfFile(allInstances())
const served = await api.call('GET', '/fnd/openapi.json', undefined, { isAnonymous: true })
const document: Document = served.body

test('the document is valid OpenAPI 3.1', async () => {
  const result = await new Validator().validate(JSON.parse(served.text))
  expect(result.errors ?? '').toEqual('')
  expect(result.valid).toBe(true)
})

test('it lists every route except the docs page, with a description and responses', async () => {
  for (const { method, path } of api.app.routes) {
    if (path.startsWith('/fnd/docs/')) continue
    const name = path.replace(/:([^/]+)/g, '{$1}').replace(/\*$/, '{path}')
    const item = document.paths[name]
    const operation = item?.[method === 'ALL' ? 'get' : method.toLowerCase()]
    expect([method, name, typeof operation]).toEqual([method, name, 'object'])
    expect((operation?.description ?? operation?.summary ?? '').length).toBeGreaterThan(5)
    expect(Object.keys(operation?.responses ?? {}).length).toBeGreaterThan(0)
    if (path.startsWith('/v2/') || path.startsWith('/fnd/v1/')) {
      expect(operation?.security).toEqual([{ adminToken: [] }])
      expect(Object.keys(operation?.responses ?? {})).toContain('401')
    }
  }
})

test('operation ids are unique, and every reference resolves', async () => {
  const ids = Object.values(document.paths).flatMap(item =>
    Object.values(item).map(operation => operation.operationId),
  )
  expect(new Set(ids).size).toBe(ids.length)
  for (const [, name] of JSON.stringify(document).matchAll(/"#\/components\/schemas\/([^"]+)"/g)) {
    expect(Object.keys(document.components.schemas)).toContain(name ?? '')
  }
})

test('reads of replicated state document the consistency parameters', async () => {
  const names = (path: string, method = 'get') =>
    document.paths[path]?.[method]?.parameters?.map(parameter => parameter.name) ?? []
  for (const path of ['/v2/apps', '/v2/fns/{fn_id}', '/fnd/v1/fns/{fn_id}']) {
    expect(names(path)).toContain('consistency')
    expect(names(path)).toContain('min-index')
    expect(document.paths[path]?.get?.responses[503]).toBeDefined()
  }
  expect(names('/v2/apps', 'post')).not.toContain('consistency')
  expect(document.paths['/v2/apps']?.post?.responses[503]).toBeDefined()
  for (const path of ['/fnd/v1/status', '/fnd/v1/nodes', '/fnd/v1/fns/{fn_id}/logs']) {
    expect(names(path)).not.toContain('consistency')
  }
})

test('public routes work without the token, and logs and metrics do not', async () => {
  const status = async (path: string) =>
    (await api.call('GET', path, undefined, { isAnonymous: true })).status
  expect(await status('/healthz')).toBe(200)
  expect(await status('/metrics')).toBe(401)
  expect(await status('/version')).toBe(200)
  expect(await status('/t/app/%ff')).toBe(404)
  expect(await status('/fnd/v1/fns/f/logs')).toBe(401)
  for (const id of ['unknown', '%ff', '%C3%A9', 'x'.repeat(300)]) {
    const answer = await api.call('POST', `/invoke/${id}`, '', { isAnonymous: true })
    expect([id, answer.status]).toEqual([id, 404])
  }
  expect((await api.call('GET', '/fnd/v1/fns/f/logs')).status).toBe(404)
})

test('request bodies refer to their named schemas', async () => {
  const cases: readonly [string, string, string][] = [
    ['/v2/apps', 'post', 'App'],
    ['/v2/apps/{app_id}', 'put', 'App'],
    ['/v2/fns', 'post', 'Fn'],
    ['/v2/triggers/{trigger_id}', 'put', 'Trigger'],
  ]
  for (const [path, method, name] of cases) {
    const content = document.paths[path]?.[method]?.requestBody?.content
    expect(content).toEqual({
      'application/json': { schema: { $ref: `#/components/schemas/${name}` } },
    })
  }
})

test('the page and its assets come from this server', async () => {
  const page = await api.call('GET', '/fnd/docs', undefined, { isAnonymous: true })
  expect(page.headers.get('content-type')).toBe('text/html; charset=utf-8')
  const links = [...page.text.matchAll(/(?:src|href)="([^"]+)"/g)].map(match => match[1] ?? '')
  expect(links).toHaveLength(4)
  for (const link of links.filter(each => !each.startsWith('data:'))) {
    const asset = await api.call('GET', link, undefined, { isAnonymous: true })
    expect([link, asset.status]).toEqual([link, 200])
    expect(asset.text.length).toBeGreaterThan(50)
  }
})
