/** A rolling upgrade from the last release, with rows of all three state machines. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { RedisClient } from 'bun'
import { floor } from '../../../src/model/floor.ts'
import { type ObjectKind, settingVersions } from '../../../src/model/settings/settings.ts'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import { cli, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { enqueue, stateOf } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import { binaryOf, lastRelease } from './releases.ts'

setDefaultTimeout(600_000)

async function redis(node: Fnd, command: string, ...args: string[]): Promise<unknown> {
  const client = new RedisClient((await cli(node, 'redis', 'url', 'e2e')).stdout.trim())
  try {
    return await client.send(command, args)
  } finally {
    client.close()
  }
}

test('a cluster of the last release keeps its rows, and its members then agree', async () => {
  const env = { FND_SPARE_WORKERS: '0', FND_ELECTION_TIMEOUT: '2s' }
  await using cluster = await LocalCluster.start(3, env, await binaryOf(lastRelease))
  const { nodes } = cluster
  const first = cluster.node(0)
  await first.deploy('f', {
    source: 'export default { fetch: () => new Response(process.env.S) }',
  })
  expect((await cli(first, 'redis', 'enable', 'e2e')).code).toBe(0)
  const calls: { id: string }[] = []

  async function writeThroughAll(round: number): Promise<void> {
    for (const [at, node] of nodes.entries()) {
      expect(await redis(node, 'SET', `key-${round}-${at}`, 'value')).toBe('OK')
      calls.push(await enqueue(`${node.url}/t/e2e/f`, '', { 'fnd-delay': '1h' }))
    }
    expect((await cli(first, 'secrets', 'set', 'e2e', `S=${round}`)).code).toBe(0)
  }

  const files = { 'site/index.html': 'home', 'a.ts': 'export default () => 1' }
  using work = new Workspace(first, files)
  const newDeploys = ['deploy site', 'deploy a.ts --compress', 'deploy a.ts --volume data']

  await writeThroughAll(0)
  await work.ok('deploy a.ts')
  for (const [at, node] of nodes.entries()) {
    await cluster.restart(at)
    await until(async () => (await cli(node, 'status')).code === 0, 'the plain status exits with 0')
    await until(async () => (await cli(node, 'nodes', 'transfer', `${at + 1}`)).code === 0)
    await writeThroughAll(at + 1)
    if (at === 0) for (const line of newDeploys) await work.ok(line)
  }
  for (const line of newDeploys) await work.ok(line)

  const { applied_index: index } = await first.api('GET', '/fnd/v1/status')
  for (const node of nodes) {
    const agrees = async () => (await node.metric('fnd_state_agreed_index')) >= index
    await until(agrees, 'the next comparison agrees', 180_000).catch(async error => {
      // The status tells members that differ from a comparison that has not taken place.
      console.error((await cli(node, 'status')).stdout, ...nodes.map(one => one.logText()))
      throw error
    })
    expect(node.logText()).not.toMatch(/damaged|repaired/)
    expect(await redis(node, 'DBSIZE')).toBe(12)
    expect(await (await fetch(`${node.url}/t/e2e/f`)).text()).toBe('3')
  }
  for (const call of calls) expect((await stateOf(first, call)).state).toBe('delayed')

  // A downgrade is refused only for its version, and the data is not called damaged.
  await first.stop()
  await expect(first.start(await binaryOf(lastRelease))).rejects.toThrow(/used by a newer fnd/)
})

test('the floor, and the versions of settings, agree with the last release', async () => {
  expect(lastRelease.commandVersion).toBe(floor.commandVersion)
  await using node = new Fnd({ FND_SPARE_WORKERS: '0' })
  await node.start(await binaryOf(lastRelease))
  const app_id = await node.appId('app')
  const fn_id = (await node.api('POST', '/v2/fns', { app_id, name: 'fn', image: 'fn' })).id
  const objects: Record<ObjectKind, object> = {
    app: {},
    fn: { app_id, image: 'x' },
    trigger: { app_id, fn_id, type: 'http', source: '/x' },
  }
  for (const kind of ['app', 'fn', 'trigger'] as const) {
    const names = Object.entries(settingVersions[kind]).filter(([name]) => !/[=.]/.test(name))
    for (const [name, since] of names) {
      const body = { ...objects[kind], name: `x-${name}`, annotations: { [`fnd.io/${name}`]: {} } }
      const refusal = await (await node.request('POST', `/v2/${kind}s`, body)).text()
      const isUnknown = refusal.includes('(known: ')
      expect(isUnknown, `${kind} ${name}: ${refusal}`).toBe(since > floor.commandVersion)
    }
  }
})

test('a single node has migrated its rows when it begins to listen', async () => {
  await using node = new Fnd({ FND_SPARE_WORKERS: '0' })
  await node.start(await binaryOf(lastRelease))
  await node.appId('app')
  await node.stop()
  await node.start()
  const { headers } = await fetch(`${node.url}/version`)
  expect(headers.get('fnd-cluster-version')).toBe(String(ownCommandVersion))
})
