/** Calls to a node that has just started, joins, or lags behind, by clients that ignore /readyz. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Fnd, header, parseRawResponse, RawConnection } from '../../e2e/fnd.ts'
import { reservePeerPort } from '../../launcher.ts'
import { until } from '../../until.ts'

setDefaultTimeout(180_000)

const env = { FND_SPARE_WORKERS: '0' }
const loadTime = 'const loadedMs = Date.now()\nexport default () => String(loadedMs)'
const echoSocket = `export default { fetch(request) {
  if (!request.headers.has('upgrade')) return new Response('hello')
  const [client, server] = Object.values(new WebSocketPair())
  server.accept()
  return new Response(null, { status: 101, webSocket: client })
} }`

/** Deploys a function, and returns a request for each way to call it. */
async function deployWithAllEndpoints(node: Fnd, name: string): Promise<Record<string, string>> {
  const { id, appId } = await node.deploy(name, { source: echoSocket }, { app: 'shop' })
  await node.deploy(name, { source: echoSocket }, { app: name })
  const host = `${name}.example`
  const trigger = { app_id: appId, fn_id: id, type: 'http', name: 'host', source: `/host-${name}` }
  await node.api('POST', '/v2/triggers', { ...trigger, annotations: { 'fnd.io/host': host } })
  const request = (line: string, fields = 'Host: localhost', body = '') =>
    `${line} HTTP/1.1\r\n${fields}\r\nContent-Length: ${body.length}\r\n\r\n${body}`
  const upgrade =
    'Host: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n' +
    'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=='
  return {
    '200 invoke': request(`POST /invoke/${id}`),
    '200 trigger of a known app': request(`GET /t/shop/${name}`),
    '200 trigger of a new app': request(`GET /t/${name}/${name}`),
    '200 route': request(`GET /r/shop/${name}`),
    '200 host': request('POST /v1/orders', `Host: ${host}`, 'order'),
    '200 root of a host': request('POST /', `Host: ${host}`),
    '202 queued': request(`POST /invoke/${id}`, 'Host: localhost\r\nFn-Invoke-Type: detached'),
    '202 batch': request(`POST /invoke/${id}/batch`, 'Host: localhost', '{"body":1}\n'),
    '101 WebSocket': request(`GET /t/shop/${name}`, upgrade),
  }
}

/** The status for each way; `retry` for a 503 with `Retry-After`. */
async function statusesOf(node: Fnd, ways: Record<string, string>): Promise<[string, string][]> {
  return Promise.all(
    Object.entries(ways).map(async ([way, request]): Promise<[string, string]> => {
      using connection = new RawConnection(node.port)
      const rawResponse = parseRawResponse(
        await connection.send(request).read(/\r\n\r\n/, clusterTimeoutMs),
      )
      const isRetry = rawResponse.status === 503 && header(rawResponse, 'retry-after') !== undefined
      return [way, isRetry ? 'retry' : String(rawResponse.status)]
    }),
  )
}

/** Asserts that every call succeeds or gets a retryable error, until all succeed. */
async function expectSuccessOrRetry(node: Fnd, ways: Record<string, string>): Promise<void> {
  const allAnswered = async () => {
    const statuses = await statusesOf(node, ways)
    const final = statuses.filter(([, status]) => status !== 'retry')
    expect(final.filter(([way, status]) => !way.startsWith(status))).toEqual([])
    return final.length === statuses.length
  }
  await until(allAnswered, 'all ways to call work', clusterTimeoutMs)
}

test('a lagging node never returns 404 for a function that exists', async () => {
  await using cluster = await LocalCluster.start(3, env)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  await first.deploy('known', { source: echoSocket }, { app: 'shop' })
  await expectSuccessOrRetry(third, await deployWithAllEndpoints(first, 'fresh'))

  await third.stop()
  const missed = await deployWithAllEndpoints(first, 'missed')
  await third.start()
  await expectSuccessOrRetry(third, missed)

  const { items } = await first.api('GET', '/fnd/v1/nodes')
  await using joiner = await Fnd.start({
    ...env,
    ...(await reservePeerPort()),
    FND_JOIN: items[0].address,
  })
  await expectSuccessOrRetry(joiner, missed)
  expect((await fetch(`${joiner.url}/t/shop/none`)).status).toBe(404)
  expect((await fetch(`${joiner.url}/none`, { headers: { host: 'no.example' } })).status).toBe(404)
  await joiner.stop()

  // The peers hang, like machines that are switched off, so the node cannot catch up.
  await third.stop()
  const unknown = await deployWithAllEndpoints(first, 'unknown')
  for (const node of [first, second]) node.process.kill('SIGSTOP')
  await third.start()
  expect(await (await fetch(`${third.url}/t/shop/fresh`)).text()).toBe('hello')
  expect((await statusesOf(third, unknown)).filter(([, status]) => status !== 'retry')).toEqual([])
  expect((await fetch(`${third.url}/healthz`, { headers: { host: 'lb.example' } })).ok).toBe(true)
  for (const node of [first, second]) node.process.kill('SIGCONT')
  await expectSuccessOrRetry(third, unknown)

  // The peers refuse connections, and the node serves the functions that it knows.
  for (const node of cluster.nodes) await node.stop()
  await first.start()
  expect((await fetch(`${first.url}/t/shop/none`)).status).toBe(503)
  expect(await (await fetch(`${first.url}/t/shop/known`)).text()).toBe('hello')
})

test('a restarted node starts no function that is warm on its peers', async () => {
  await using cluster = await LocalCluster.start(3, env)
  const names = ['a', 'b', 'c', 'd', 'e']
  const isCold = async (node: Fnd, name: string) => {
    const sentMs = Date.now()
    const response = await fetch(`${node.url}/t/e2e/${name}`)
    expect(response.status).toBe(200)
    return Number(await response.text()) > sentMs
  }
  const coldOn = async (node: Fnd) => {
    const cold = await Promise.all(names.map(name => isCold(node, name)))
    return names.filter((_, at) => cold[at])
  }
  for (const name of names) {
    const settings = { concurrency: 100 }
    await cluster.node(0).deploy(name, { source: loadTime }, { idle_timeout: 600, settings })
  }
  await coldOn(cluster.node(0))
  for (const node of cluster.nodes) {
    await untilAllTakeCalls(cluster)
    await node.stop()
    await node.start()
    expect(await coldOn(node)).toEqual([])
  }
})

/** Waits as an operator does before the next restart. */
async function untilAllTakeCalls(cluster: LocalCluster): Promise<void> {
  await cluster.waitUntilHealthy()
  for (const node of cluster.nodes) {
    await until(
      async () => (await fetch(`${node.url}/readyz`)).ok,
      'the node is ready',
      clusterTimeoutMs,
    )
  }
}
