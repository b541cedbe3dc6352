/** Leader changes and crashes, on three nodes of the compiled binary. */
import { expect, test } from 'bun:test'
import { LocalCluster, leaderOf } from '../../cluster-e2e/local-cluster.ts'
import { until } from '../../until.ts'
import { TestClient } from '../server/client.ts'

test('the loss of the leader is a pause, and a killed node replays its keys', async () => {
  await using cluster = await LocalCluster.start(3)
  const path = `/fnd/v1/apps/${await cluster.node(0).appId('shop')}/redis`
  await until(async () => (await cluster.node(0).request('PUT', path)).ok, 'Redis is enabled')
  const leader = await leaderOf(cluster.nodes)
  const survivors = cluster.nodes.filter(node => node !== leader)
  using open = new DisposableStack()
  const connect = async (node = survivors[0] ?? leader) =>
    open.use(await TestClient.open((await node.api('GET', `${path}/url`)).url))
  const waiter = (await connect()).send('BLPOP jobs 0')
  const watcher = await connect()
  await watcher.call('WATCH', 'unchanged')

  const counts: unknown[] = []
  let isStopped = false
  const counting = [...survivors, ...survivors].map(async node => {
    const client = await connect(node)
    while (!isStopped && !client.isClosed)
      counts.push(...(await client.pipeline('INCR n', 'INCR n')))
    return client.isClosed
  })
  await until(() => counts.length >= 40, 'the clients count')
  // The sweep of this range takes 80 entries, so the next leader is likely to finish it.
  const trimmer = await connect()
  const members = Array.from({ length: 10_000 }, (_, at) => [String(at), `m${at}`])
  await trimmer.call('ZADD', 'z', ...members.flat())
  expect(await trimmer.pipeline('ZREMRANGEBYRANK z 1 -2', 'ZADD z 9000 m5')).toEqual([9998, 1])
  expect(await trimmer.call('ZMSCORE', 'z', 'm5', 'm9000')).toEqual(['9000', null])
  await leader.stop('SIGKILL')
  const countAtKill = counts.length
  await until(() => counts.length >= countAtKill + 40, 'the clients count again')
  isStopped = true
  expect(await Promise.all(counting)).toEqual([false, false, false, false])
  expect(counts.sort((a, b) => Number(a) - Number(b))).toEqual(counts.map((_, at) => at + 1))
  expect(await watcher.pipeline('MULTI', 'INCR n', 'EXEC')).toEqual(['OK', 'QUEUED', null])
  await watcher.call('RPUSH', 'jobs', 'job')
  expect(await waiter.take(1)).toEqual([['jobs', 'job']])

  await leader.start()
  await cluster.waitUntilConverged()
  const restarted = await connect(leader)
  expect(await restarted.call('GET', 'n')).toBe(String(counts.length))
  const isSwept = async () => /used_memory:\d{3}\r/.test(String(await restarted.call('INFO')))
  await until(isSwept, 'the removed members are swept')
  expect(await restarted.call('ZRANGE', 'z', '0', '-1')).toEqual(['m0', 'm5', 'm9999'])
}, 240_000)
