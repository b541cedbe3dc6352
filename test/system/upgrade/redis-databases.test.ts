/** Redis's databases in a cluster that is upgraded from 0.9.0, which has only database 0. */
import { expect, test } from 'bun:test'
import { cli, clusterTimeoutMs, LocalCluster, leaderOf } from '../../cluster-e2e/local-cluster.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { TestClient } from '../../redis/server/client.ts'
import { until } from '../../until.ts'
import { binaryOf, lastRelease } from './releases.ts'

const refusal = expect.stringMatching(/^-ERR databases other than 0 need a newer fnd/)
const enableEvents = ['CONFIG', 'SET', 'notify-keyspace-events', 'Ex']

async function connect(node: Fnd): Promise<TestClient> {
  return TestClient.open((await cli(node, 'redis', 'url', 'shop')).stdout.trim())
}

test('a client of database 1 never works on database 0, and outlasts the upgrade', async () => {
  const env = { FND_ELECTION_TIMEOUT: '2s' }
  await using cluster = await LocalCluster.start(3, env, await binaryOf(lastRelease))
  const oldLeader = await leaderOf(cluster.nodes)
  const [first, second] = cluster.nodes.filter(node => node !== oldLeader) as [Fnd, Fnd]
  await oldLeader.api('PUT', `/fnd/v1/apps/${await oldLeader.appId('shop')}/redis`)
  using old = await connect(oldLeader)
  await old.pipeline('SET gone 1', 'FLUSHDB', 'SET session s', 'RPUSH jobs a b')

  await cluster.restart(cluster.nodes.indexOf(first))
  using plain = await connect(first)
  using cache = await connect(first)
  const checkMixed = async () => {
    expect(await cache.pipeline('SELECT 1', 'FLUSHDB')).toEqual(['OK', refusal])
    const replies = await plain.pipeline('MULTI', 'SELECT 1', 'FLUSHDB', 'EXEC', 'MOVE session 1')
    expect(replies.slice(3)).toEqual([
      expect.stringMatching(/^-EXECABORT/),
      expect.stringMatching(/^-ERR/),
    ])
    expect(await plain.call(...enableEvents)).toContain('need a newer fnd')
    expect(await plain.pipeline('SET new 1', 'GET session')).toEqual(['OK', 's'])
  }
  await checkMixed()

  // With the old leader stopped, an upgraded node must lead.
  await cluster.restart(cluster.nodes.indexOf(second))
  await oldLeader.stop()
  await leaderOf([first, second])
  await checkMixed()
  await oldLeader.start(await binaryOf(lastRelease))
  await cluster.waitUntilHealthy()
  using behind = await connect(oldLeader)
  expect(await behind.pipeline('GET new', 'DBSIZE')).toEqual(['1', 3])

  await cluster.restart(cluster.nodes.indexOf(oldLeader))
  const isServed = async () => (await cache.call('SET', 'page', 'p')) === 'OK'
  await until(isServed, 'database 1 is served', clusterTimeoutMs)
  expect(await plain.call('MOVE', 'jobs', '2')).toBe(1)
  expect(await cache.pipeline('KEYS *', 'FLUSHDB')).toEqual([['page'], 'OK'])

  expect(await plain.call(...enableEvents)).toBe('OK')

  // A waiter keeps its database, and the app its events, when the leader changes.
  const leader = await leaderOf(cluster.nodes)
  const follower = cluster.nodes.find(node => node !== leader) as Fnd
  using worker = await connect(follower)
  using reader = await connect(follower)
  await worker.send('SELECT 3', 'XREAD BLOCK 0 STREAMS s $').take(1)
  await until(async () => String(await reader.call('CLIENT', 'LIST')).includes('flags=b db=3'))
  await reader.call('XADD', 's', '1', 'f', 'zero')
  await leader.stop('SIGKILL')
  await reader.pipeline('SELECT 3', 'XADD s 2 f three')
  expect(await worker.take(1)).toEqual([[['s', [['2-0', ['f', 'three']]]]]])
  const replies = await reader.pipeline('SELECT 0', 'GET session', 'SELECT 2', 'LRANGE jobs 0 -1')
  expect(replies).toEqual(['OK', 's', 'OK', ['a', 'b']])
  await worker.pipeline('SUBSCRIBE __keyevent@2__:expired')
  await reader.call('PEXPIRE', 'jobs', '50')
  expect(await worker.take(1)).toEqual([['message', '__keyevent@2__:expired', 'jobs']])
}, 600_000)
