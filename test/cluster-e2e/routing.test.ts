/** The load balancer as callers and operators see it, on three nodes of the compiled binary. */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { type Deployed, Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { cli, clusterTimeoutMs, LocalCluster } from './local-cluster.ts'

setDefaultTimeout(120_000)

const source = `export default { async fetch(request) {
  const body = await request.text()
  if (body === 'throw') throw new Error('as asked')
  if (body === 'hang') await Bun.sleep(600_000)
  return new Response(request.headers.get('x-forwarded-for'))
} }`

let cluster: LocalCluster
let fn: Deployed
/** The function is warm on `home`. Calls go to `front`, which is drained and so forwards them. */
let home: Fnd
let front: Fnd

const routeOf = (node: Fnd, { id } = fn) => node.api('GET', `/fnd/v1/fns/${id}/route`)
const explained = () => ({ 'fnd-explain': '1', authorization: `Bearer ${cluster.node(0).token}` })

function call(node: Fnd, body: string, headers = {}, { id } = fn): Promise<Response> {
  return fetch(`${node.url}/invoke/${id}`, { method: 'POST', body, headers })
}

const servedByHome = () => home.currentMetric('fnd_lb_served_total')

async function drain(id: number): Promise<void> {
  await home.api('POST', `/fnd/v1/nodes/${id}/drain`)
}

async function deployOnHome(): Promise<void> {
  fn = await home.deploy('pay', { source }, { app: 'shop', timeout: 300, idle_timeout: 600 })
  await cluster.waitUntilConverged()
  for (const node of [home, front]) {
    const isSettled = async () => {
      const { items }: { items: { standing: string }[] } = await routeOf(node)
      return items.filter(({ standing }) => standing === 'takes no calls').length === 2
    }
    await until(isSettled, 'two nodes are drained', clusterTimeoutMs)
  }
  await call(home, '')
  await until(
    async () => (await routeOf(front)).why === 'warm',
    'a load report arrives',
    clusterTimeoutMs,
  )
}

beforeAll(async () => {
  cluster = await LocalCluster.start(3, { FND_MAX_REQUEST_SIZE: '1000' })
  home = cluster.node(0)
  front = cluster.node(2)
  await drain(2)
  await drain(3)
  await deployOnHome()
}, 3 * clusterTimeoutMs)
afterAll(() => cluster?.[Symbol.asyncDispose]())

test("fnd route shows the node for the next call, the reason and each node's state", async () => {
  const { code, stdout } = await cli(front, 'route', 'shop/pay')
  expect(code).toBe(0)
  expect(stdout).toContain(`runs on ${(await routeOf(home)).seen_by.name}: it is warm there.`)
  expect(stdout.match(/takes no calls/g)).toHaveLength(2)
})

test('Fnd-Explain works for administrators only, also when the call fails', async () => {
  const explain = async (...given: Parameters<typeof call>) =>
    (await call(...given)).headers.get('fnd-route')
  expect(await explain(front, '', { 'fnd-explain': '1' })).toBeNull()
  expect(await explain(front, '', explained())).toEndWith('; why=warm')
  expect(await explain(home, '', explained())).toEndWith('; why=warm-here')
  const cold = await home.deploy('cold', { source })
  expect(await explain(home, '', explained(), cold)).toEndWith('; why=home')
  expect(await explain(front, 'throw', explained())).toEndWith('; why=warm')
})

test("a forwarded call keeps its caller's address, and is counted on both nodes", async () => {
  const served = await servedByHome()
  const response = await fetch(`${front.url}/t/shop/pay`)
  expect(await response.text()).toBe('127.0.0.1')
  expect(await servedByHome()).toBe(served + 1)
  expect(await front.currentMetric('fnd_lb_calls_total{where="other",why="warm"}')).toBeGreaterThan(
    0,
  )
  expect(await front.metric('fnd_lb_way_seconds_total')).toBeGreaterThan(0)
})

test('an unknown function and a body over the limit are refused by the first node', async () => {
  const served = await servedByHome()
  expect((await fetch(`${front.url}/t/shop/unknown`)).status).toBe(404)
  expect((await call(front, 'x'.repeat(1001))).status).toBe(413)
  expect(await servedByHome()).toBe(served)
})

test('a forwarded call that exceeds its timeout gets 504', async () => {
  const short = await home.deploy('short', { source }, { timeout: 1 })
  await cluster.waitUntilConverged()
  expect((await call(front, 'hang', {}, short)).status).toBe(504)
})

test('a call running on a node that freezes gets 502, and the next call succeeds', async () => {
  const served = await servedByHome()
  const begun = call(front, 'hang')
  await until(async () => (await servedByHome()) > served, 'the call starts')
  home.process.kill('SIGSTOP')
  try {
    expect((await call(front, '')).status).toBe(200)
    expect((await begun).status).toBe(502)
  } finally {
    home.process.kill('SIGCONT')
  }
  // The function is now warm on another node too, which the other tests do not expect.
  await until(async () => (await home.request('GET', '/v2/apps')).ok, 'the node has a leader')
  await home.api('DELETE', `/v2/fns/${fn.id}`)
  await deployOnHome()
})

test('a single node reports its own free memory', async () => {
  await using node = await Fnd.start()
  const { items } = await routeOf(node, await node.deploy('pay', { source }))
  expect(items).toMatchObject([{ has_memory: true }])
})
