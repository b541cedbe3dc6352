/** A rolling upgrade from a recent release, with rows of all three state machines. */
import { expect } from 'bun:test'
import { RedisClient } from 'bun'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import { cli, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { enqueue, stateOf } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import { binaryOf, type Release } from './releases.ts'

async function redis(node: Fnd, command: string, ...args: string[]): Promise<unknown> {
  const client = new RedisClient((await cli(node, 'redis', 'url', 'e2e')).stdout.trim())
  try {
    return await client.send(command, args)
  } finally {
    client.close()
  }
}

export async function expectRowsKeptFrom(release: Release): Promise<void> {
  const env = { FND_SPARE_WORKERS: '0', FND_ELECTION_TIMEOUT: '2s' }
  await using cluster = await LocalCluster.start(3, env, await binaryOf(release))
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
  for (const [at, node] of nodes.entries()) {
    await cluster.restart(at)
    await until(async () => (await cli(node, 'status')).code === 0, 'the plain status exits with 0')
    await until(async () => (await cli(node, 'nodes', 'transfer', `${at + 1}`)).code === 0)
    await writeThroughAll(at + 1)
    for (const line of at === 0 ? newDeploys : []) {
      if (release.commandVersion >= 7) await work.ok(line)
      else expect(await work.fails(line)).toMatch(/(upgrade|a newer) fnd on every node/)
    }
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
  const downgrade = first.start(await binaryOf(release))
  if (release.commandVersion === ownCommandVersion) await downgrade
  else await expect(downgrade).rejects.toThrow(/used by a newer fnd/)
}
