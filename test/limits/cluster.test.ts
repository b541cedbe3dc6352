/** Rate limits and memory quotas across nodes of the compiled binary. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { clusterTimeoutMs, LocalCluster } from '../cluster-e2e/local-cluster.ts'
import type { Deployed, Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'

setDefaultTimeout(120_000)

const source = `export default { async fetch(request) {
  if ((await request.text()) !== 'hold') return new Response('done')
  return new Response(new ReadableStream({ start: out => out.enqueue(Buffer.from('x')) }))
} }`

let cluster: LocalCluster
beforeAll(async () => {
  cluster = await LocalCluster.start(3, { FND_WAIT_TIMEOUT: '3s', FND_SPARE_WORKERS: '0' })
})
afterAll(() => cluster[Symbol.asyncDispose]())

const call = (node: Fnd, { id }: Deployed, init: RequestInit = {}, path = '') =>
  fetch(`${node.url}/invoke/${id}${path}`, { method: 'POST', ...init })

test('one node gets the whole limit, which the others then refuse', async () => {
  const settings = { private: true, paused: true, 'rate-limit': '5/h', 'rate-limit-by': 'token' }
  const fn = await cluster.node(0).deploy('few', { source }, { settings })
  await cluster.waitUntilConverged()
  const headers = { authorization: `Bearer ${cluster.node(0).token}` }
  const batch = async (node: Fnd, body: string) =>
    (await call(node, fn, { headers, body }, '/batch')).status
  expect(await batch(cluster.node(1), '{}\n'.repeat(5))).toBe(202)
  for (const node of cluster.nodes) {
    expect((await call(node, fn)).status).toBe(401)
    // An empty batch is refused in any case, and uses nothing up.
    await until(async () => (await batch(node, '')) === 429, 'it is refused', clusterTimeoutMs)
  }
})

test('calls move to the nodes where the app has room, and then wait', async () => {
  const front = cluster.node(0)
  await front.api('POST', '/v2/apps', {
    name: 'small',
    annotations: { 'fnd.io/memory-quota': 128 },
  })
  const fields = { app: 'small', timeout: 300, settings: { concurrency: 1, attempts: 1 } }
  const fn = await front.deploy('one', { source }, fields)
  await cluster.waitUntilConverged()
  const holding = new AbortController()
  const held: Response[] = []
  const holdAnother = async () => {
    const response = await call(front, fn, { body: 'hold', signal: holding.signal })
    if (response.ok) held.push(response)
    return held.length === 3
  }
  await until(holdAnother, 'every node runs a call', clusterTimeoutMs)
  const { items } = await front.api('GET', '/fnd/v1/quota-use')
  expect(items).toMatchObject([1, 2, 3].map(node => ({ node, used_mb: 128 })))
  const queued = await call(front, fn, { headers: { 'fn-invoke-type': 'detached' } })
  expect(await (await call(front, fn)).json()).toMatchObject({
    code: 'quota-reached',
    message: expect.stringContaining('128 of 128 MiB'),
  })
  holding.abort()
  const result = await fetch(`${queued.headers.get('location')}/response?wait=60`)
  expect(await result.text()).toBe('done')
})
