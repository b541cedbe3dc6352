/** What one app's connections can take of the event loop and of memory. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { buffers } from '../../../src/base/buffers.ts'
import { limitBuffers } from '../../buffers.ts'
import { until } from '../../until.ts'
import { type FakeSocket, mib, openService, turn } from './in-process.ts'

setDefaultTimeout(120_000)

const times = <T>(count: number, make: (at: number) => T) =>
  Array.from({ length: count }, (_, at) => make(at))
const countOf = (socket: FakeSocket, text: string) => socket.received.split(text).length - 1

describe("another app's command passes", () => {
  /** Each reading takes a quarter of a millisecond, so a slice has a fixed number of steps. */
  const openTicking = () => {
    let readings = 0
    return openService({}, () => ++readings / 4)
  }

  test('a pipeline, and one message to many subscribers, who get all in one order', async () => {
    await using node = await openTicking()
    const subscribers = await node.connectMany('a', 300)
    await Promise.all(subscribers.map(one => one.call('SUBSCRIBE news')))
    const [other, publishers] = [await node.connect('b'), await node.connectMany('a', 2)]
    const published = publishers.map((one, id) =>
      one.call(...times(20, at => `PUBLISH news ${id}.${at}`)),
    )
    await other.call()
    expect(node.pubsub.publishedMessages).toBeLessThan(20)
    expect(await Promise.all(published)).toEqual(times(2, () => ':300\r\n'.repeat(20)))
    await until(() => subscribers.every(one => countOf(one, 'message') === 40))
    expect(new Set(subscribers.map(one => one.received)).size).toBe(1)
  })

  test('one command that subscribes, matches or lists many names', async () => {
    await using node = await openTicking()
    const [other, listener, client] = [
      await node.connect('b'),
      await node.connect('a'),
      await node.connect('a'),
    ]
    const long = 'x'.repeat(400)
    const pass = async (busy: FakeSocket, command: string[]) => {
      const work = busy.call(command)
      expect(await Promise.race([work, other.call('ECHO b')]), command[0]).toBe('$1\r\nb\r\n')
      return await work
    }
    await pass(listener, ['PSUBSCRIBE', ...times(200, at => `*${long}${at}`)])
    await pass(listener, ['SUBSCRIBE', ...times(200, at => `${long}-${at}`)])
    expect(await pass(client, ['PUBLISH', `${long}7`, 'm'])).toBe(':1\r\n')
    expect(await pass(client, ['PUBSUB', 'CHANNELS', `${long}-7`])).toStartWith('*1\r\n')
    expect(await client.call(['EVAL', `return redis.call('publish', '${long}7', 'm')`, '0'])).toBe(
      ':1\r\n',
    )
    listener.destroy()
    expect(await client.call('PUBSUB NUMPAT')).toBe(':0\r\n')
  })
})

describe('buffers', () => {
  const limits = { backlogBytes: 4 * mib }
  const [appBytes, nodeBytes] = [16 * mib, (16 * mib) / 0.75]
  let limit: Disposable
  beforeAll(() => {
    limit = limitBuffers(nodeBytes)
  })
  afterAll(() => limit[Symbol.dispose]())
  const page = 'x'.repeat(mib)

  test('replies wait for room; only clients that read nothing are closed', async () => {
    await using node = await openService(limits)
    const [client, other] = [await node.connect('a'), await node.connect('b')]
    await client.call(['SET', 'page', page])
    const [stuck, late] = [await node.connectMany('a', 3), await node.connectMany('a', 12)]
    for (const one of stuck) one.setReading(false).send('MGET page page page page')
    await until(() => node.server.buffers.of('a').outputBytes > 8 * mib)
    const replies = Promise.all(late.map(one => one.call('MGET page page')))
    expect(await other.call('GET page')).toBe('$-1\r\n')
    expect((await replies).map(reply => Math.floor((reply?.length ?? 0) / mib))).toEqual(
      times(12, () => 2),
    )
    expect(stuck.some(one => one.isClosed)).toBe(true)
    expect(node.server.limitHits.get('buffers')).toBe(stuck.filter(one => one.isClosed).length)
  })

  test('a pipeline of long replies waits at the backlog until they are read', async () => {
    await using node = await openService(limits)
    const [client, other] = [await node.connect('a'), await node.connect('a')]
    await client.call(['SET', 'page', page])
    const replies = client.setReading(false).call(...times(20, () => ['GET page', 'INCR n']).flat())
    await until(() => node.server.buffers.of('a').outputBytes > 4 * mib)
    for (let count = 0; count < 20; count++)
      expect(await other.call('GET n')).toMatch(/^\$1\r\n[1-5]/)
    client.setReading(true)
    expect((await replies)?.match(/:\d+/g)?.slice()).toEqual(times(20, at => `:${at + 1}`))
  })

  test('a client that sends all before it reads gets its replies or an error', async () => {
    await using node = await openService(limits)
    const sendThenRead = async (key: string, count: number) => {
      const client = (await node.connect('a')).setReading(false)
      for (let sent = 0; sent < count; sent++) {
        await until(() => !client.isPaused, 'the node reads')
        client.send(['ECHO', page], ['INCR', key])
      }
      client.send('QUIT').setReading(true)
      await until(() => client.isClosed)
      return client.received.match(/^[:-].*/gm)?.slice() ?? []
    }
    expect(await sendThenRead('fits', 10)).toEqual(times(10, at => `:${at + 1}`))
    const replies = await sendThenRead('long', 20)
    expect(replies.pop()).toMatch(/^-ERR .* did not run; send shorter pipelines/)
    expect(await (await node.connect('a')).call('INCRBY long 0')).toBe(`${replies.at(-1)}\r\n`)
  })

  test('a message counts once, however many subscribers have yet to read it', async () => {
    await using node = await openService(limits)
    const subscribers = await node.connectMany('a', 30)
    for (const one of subscribers) await one.call('SUBSCRIBE news')
    for (const one of subscribers) one.setReading(false)
    await (await node.connect('a')).call(['PUBLISH', 'news', page])
    for (const one of subscribers) one.setReading(true)
    await until(() => node.server.buffers.of('a').bytes < 30_000)
    expect(subscribers.filter(one => one.received.length > mib && !one.isClosed)).toHaveLength(30)
  })

  const holders: Record<string, (socket: FakeSocket) => unknown> = {
    'unfinished commands': one => one.sendRaw(`*3\r\n$4\r\nMGET\r\n$${mib}\r\n${page}\r\n`),
    transactions: one => one.send('MULTI', ['SET', 'k', page]),
    watches: one => one.call(['WATCH', page]),
    'blocked commands': one => one.send(['BLPOP', page, '0']),
  }
  test.each(Object.entries(holders))('%s are bounded for the app and the node', async (_, hold) => {
    await using node = await openService(limits)
    const bytesOf = (appId: string) => node.server.buffers.of(appId).bytes
    const small = [await node.connect('a'), await node.connect('c')]
    const all: FakeSocket[] = []
    for (const appId of ['a', 'b']) {
      for (const one of await node.connectMany(appId, 18)) {
        all.push(one)
        await hold(one)
        await turn()
        expect(buffers.bytesOf(appId)).toBeLessThanOrEqual(appBytes)
        expect(buffers.bytes).toBeLessThanOrEqual(nodeBytes)
      }
      expect(node.evicted).toContain('a')
    }
    expect(all.filter(one => !one.isClosed).length).toBeWithin(16, 22)
    for (const one of small) expect(await one.call('EXISTS k')).toBe(':0\r\n')
    for (const one of all) one.destroy()
    await until(() => bytesOf('a') + bytesOf('b') === 0, 'all is released')
  })

  test('a burst of large writes runs a few at a time, and all are stored', async () => {
    await using node = await openService(limits)
    const clients = await node.connectMany('a', 12)
    const { writes } = node.server.buffers.of('a')
    const replies = Promise.all(clients.map((one, at) => one.call(['SET', `page${at}`, page])))
    await until(() => writes.waiting.size > 0, 'some wait')
    expect(writes.bytes).toBeWithin(mib, 5 * mib)
    expect(await replies).toEqual(times(12, () => '+OK\r\n'))
    expect([writes.bytes, node.evicted]).toEqual([0, []])
  })

  test("subscriptions beyond the app's share are refused, and the connection stays", async () => {
    await using node = await openService(limits)
    const names = times(600, at => String(at).padEnd(4000))
    const [first, second] = [await node.connect('a'), await node.connect('a')]
    await first.call(['SUBSCRIBE', ...names])
    expect(await second.call(['SUBSCRIBE', ...names])).toMatch(/^-ERR .*FND_MAX_BUFFERS/)
    expect(await (await node.connect('b')).call(['SUBSCRIBE', ...names])).toContain(':600')
    first.destroy()
    expect(await second.call(['SUBSCRIBE', ...names])).toContain(':600')
  })
})
