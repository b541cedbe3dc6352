/** A member's address is taken over by its wiped self, or by a node of another cluster. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { rmSync } from 'node:fs'
import { cli, clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

setDefaultTimeout(180_000)

const env = { FND_SPARE_WORKERS: '0' }
const source = "export default () => 'hello'"
const readyStatus = async (node: Fnd) => (await fetch(`${node.url}/readyz`)).status
const untilReadyStatus = (node: Fnd, status: number) =>
  until(async () => (await readyStatus(node)) === status, `/readyz responds with ${status}`)

test('a wiped first node is not ready, and rejoins by following its message', async () => {
  await using cluster = await LocalCluster.start(3, env)
  const [first, second] = [cluster.node(0), cluster.node(1)]
  const { id } = await first.deploy('hello', { source })
  await cluster.waitUntilConverged()
  await first.stop()
  rmSync(first.dataDir, { recursive: true })
  await first.start()
  await untilReadyStatus(first, 503)

  expect(await (await fetch(`${first.url}/readyz`)).text()).toContain('--join')
  for (const response of [
    await fetch(`${first.url}/t/e2e/hello`),
    await fetch(`${first.url}/invoke/${id}`, { method: 'POST' }),
    await fetch(first.url, { headers: { host: 'shop.example' } }),
    await first.request('POST', '/v2/apps', { name: 'astray' }),
  ]) {
    expect([response.status, response.headers.has('retry-after')]).toEqual([503, true])
    expect(await response.json()).toMatchObject({ code: 'node-wiped' })
  }
  const instruction =
    /delete (\S+), run `fnd join-tokens create` .* `(--join \S+ --join-token) <token>`/
  expect(first.logText()).toMatch(instruction)
  const status = await cli(first, 'status')
  expect(status.code).toBe(6)
  expect(status.stderr).toContain('this node lost its data')
  await until(
    async () =>
      (await cli(second, 'status')).stdout.replace(/\s+/g, ' ').includes('probably wiped'),
    'a peer suspects the wipe',
    clusterTimeoutMs,
  )

  const [, dir = '', flags = ''] = instruction.exec(status.stdout.replace(/\s+/g, ' ')) ?? []
  expect(dir).toBe(first.dataDir)
  await first.stop()
  rmSync(dir, { recursive: true })
  const hasLeader = async () => (await second.request('GET', '/v2/apps')).ok
  await until(hasLeader, 'the others have a leader', clusterTimeoutMs)
  const token = (await cli(second, 'token')).stdout.trim()
  await first.start(binary, [...flags.split(' '), token])
  await untilReadyStatus(first, 200)
  expect(await (await fetch(`${first.url}/t/e2e/hello`)).text()).toBe('hello')
  await until(
    async () => (await cli(first, 'status')).code === 0,
    'fnd status exits with 0',
    clusterTimeoutMs,
  )
})

test('a cluster with data, and a recovered one, keep serving at a reused address', async () => {
  await using cluster = await LocalCluster.start(3, env)
  const { items } = await cluster.node(0).api('GET', '/fnd/v1/nodes')
  const peerFlags = ['--peer-listen', items[0].address]
  await cluster.node(0).stop()
  const expectServing = async (node: Fnd) => {
    await node.start(binary, peerFlags)
    const isContacted = () => node.logText().includes('expects its node 1')
    await until(isContacted, 'the old peers contact it', clusterTimeoutMs)
    expect(await readyStatus(node)).toBe(200)
    expect((await fetch(`${node.url}/t/none/none`)).status).toBe(404)
    await node.api('POST', '/v2/apps', { name: 'more' })
    await node.stop()
  }

  await using unrelated = await Fnd.start(env)
  await unrelated.deploy('hello', { source })
  await unrelated.stop()
  await expectServing(unrelated)

  // It has no apps, so only its history distinguishes it from a wiped node.
  await using recovered = await Fnd.start(env)
  await recovered.api('GET', '/v2/apps')
  await recovered.stop()
  const recover = [binary, 'recover', '--yes', '--data', recovered.dataDir]
  expect(Bun.spawnSync(recover, { env: recovered.environment }).exitCode).toBe(0)
  await expectServing(recovered)
})
