/** Pub/sub, client lists and passwords across three nodes of the compiled binary. */
import { afterAll, beforeAll, beforeEach, expect, setDefaultTimeout, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { until } from '../../until.ts'
import { TestClient } from './client.ts'

setDefaultTimeout(120_000)

let cluster: LocalCluster
let path: string
/** The nodes that a test has left stopped. */
const stopped: number[] = []

beforeAll(async () => {
  cluster = await LocalCluster.start(3)
  path = `/fnd/v1/apps/${await cluster.node(0).appId('shop')}/redis`
  await until(async () => (await cluster.node(0).request('PUT', path)).ok, 'Redis is enabled')
})
beforeEach(async () => {
  if (stopped.length === 0) return
  await Promise.all(stopped.splice(0).map(at => cluster.node(at).start()))
  await cluster.waitUntilHealthy()
})
afterAll(() => cluster?.[Symbol.asyncDispose]())

const urlAt = async (at: number): Promise<string> =>
  (await cluster.node(at).api('GET', `${path}/url`)).url
const clientAt = async (at: number) => TestClient.open(await urlAt(at))

test('every node counts a subscriber as soon as it is confirmed', async () => {
  using subscriber = await clientAt(1)
  using other = await clientAt(2)
  for (let round = 0; round < 10; round++) {
    await subscriber.call('SUBSCRIBE', 'c')
    expect(await other.call('PUBSUB', 'NUMSUB', 'c')).toEqual(['c', 1])
    await subscriber.call('UNSUBSCRIBE')
    expect(await other.call('PUBLISH', 'c', 'm')).toBe(0)
  }
})

test('long replies arrive whole through every node', async () => {
  const page = Array.from({ length: 150_000 }, (_, at) => at).join()
  for (const at of [0, 1, 2]) {
    using client = await clientAt(at)
    const replies = await client.pipeline(['SET', 'page', page], ...Array(6).fill('GET page'))
    expect(replies.map(reply => reply === page)).toEqual([false, ...Array(6).fill(true)])
  }
})

test('messages of all kinds arrive in the order of their publisher', async () => {
  using near = await clientAt(0)
  using far = await clientAt(1)
  using publisher = await clientAt(0)
  for (const client of [near, far]) {
    await client.pipeline('SUBSCRIBE a\xff', 'PSUBSCRIBE p*', 'SSUBSCRIBE s')
  }
  const rounds = Array.from({ length: 50 }, (_, at) => String(at))
  const commands = rounds.flatMap(n => [
    `PUBLISH a\xff ${n}`,
    'MULTI',
    `PUBLISH p${n} \r\n`,
    'EXEC',
    `SPUBLISH s ${n}`,
    'PUBLISH s unheard',
  ])
  expect(await publisher.pipeline(...commands)).toEqual(
    rounds.flatMap(() => [2, 'OK', 'QUEUED', [2], 2, 0]),
  )
  const expected = rounds.flatMap(n => [
    ['message', 'a\xff', n],
    ['pmessage', 'p*', `p${n}`, '\r\n'],
    ['smessage', 's', n],
  ])
  for (const client of [near, far]) expect(await client.take(expected.length)).toEqual(expected)
})

test('a message does not overtake the writes before it', async () => {
  using subscriber = await clientAt(2)
  using publisher = await clientAt(1)
  await subscriber.pipeline('HELLO 3', 'SUBSCRIBE written')
  for (let round = 0; round < 10; round++) {
    publisher.send(`SET k ${round}`, 'PUBLISH written k')
    await subscriber.take(1)
    expect(await subscriber.call('GET', 'k')).toBe(String(round))
  }
})

test('CLIENT LIST and CLIENT KILL cover all nodes', async () => {
  using worker = await clientAt(2)
  using admin = await clientAt(0)
  const [, id] = await worker.pipeline('CLIENT SETNAME worker', 'CLIENT ID')
  expect(await admin.call('CLIENT', 'LIST')).toMatch(new RegExp(`^id=${id} .* name=worker `, 'm'))
  expect(await admin.call('CLIENT', 'KILL', 'ID', `${id}`)).toBe(1)
  await worker.closed()
})

test('no node accepts the old password after a rotation', async () => {
  const url = await urlAt(2)
  using client = await TestClient.open(url)
  await cluster.node(1).api('POST', `${path}/rotate`)
  await expect(TestClient.open(url)).rejects.toThrow('WRONGPASS')
  await client.closed()
})

test('subscribers of a dead node stop counting, and a restarted node learns the rest', async () => {
  using lost = await clientAt(2)
  using staying = await clientAt(1)
  using observer = await clientAt(0)
  for (const client of [lost, staying]) await client.call('SUBSCRIBE', 'life')
  const count = async (client: TestClient) => `${await client.call('PUBSUB', 'NUMSUB', 'life')}`
  await cluster.node(2).stop('SIGKILL')
  await until(async () => (await count(observer)) === 'life,1')
  await cluster.node(2).start()
  await cluster.waitUntilHealthy()
  using back = await clientAt(2)
  await until(async () => (await count(back)) === 'life,1')
  expect(await back.call('PUBLISH', 'life', 'm')).toBe(1)
  expect(await staying.take(1)).toEqual([['message', 'life', 'm']])
})

test('a node without a leader still serves pub/sub', async () => {
  const url = await urlAt(0)
  using writer = await TestClient.open(url)
  await writer.pipeline('FLUSHDB', 'SET a 1')
  stopped.push(1, 2)
  for (const at of stopped) await cluster.node(at).stop('SIGKILL')
  await until(async () => (await cluster.node(0).metric('fnd_raft_has_leader')) === 0)
  using subscriber = await TestClient.open(url)
  using publisher = await TestClient.open(url)
  await subscriber.call('SUBSCRIBE', 'alone')
  expect(await publisher.pipeline('INFO', 'PUBLISH alone m')).toEqual([
    expect.stringMatching(/loading:0.*db0:keys=1,/s),
    1,
  ])
  expect(await subscriber.take(1)).toEqual([['message', 'alone', 'm']])
})
