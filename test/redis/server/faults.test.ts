/** Throws at the Nth call of each part of the service, and checks what that costs. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { PubSub } from '../../../src/redis/pubsub/pubsub.ts'
import { Message, Topics } from '../../../src/redis/pubsub/topics.ts'
import { Epoch } from '../../../src/redis/replication/epoch.ts'
import { Sessions } from '../../../src/redis/replication/sessions.ts'
import { AppBuffers } from '../../../src/redis/server/buffers.ts'
import { Connection } from '../../../src/redis/server/connection.ts'
import { Output } from '../../../src/redis/server/output.ts'
import { RequestParser } from '../../../src/redis/server/parser.ts'
import { Pipeline } from '../../../src/redis/server/pipeline.ts'
import { RedisServer } from '../../../src/redis/server/server.ts'
import { RedisDb } from '../../../src/store/redis/db.ts'
import { rounds, seed } from '../../seed.ts'
import { Prng } from '../../sim/prng.ts'
import { until } from '../../until.ts'
import { FakeSocket, openService } from './in-process.ts'

setDefaultTimeout(120_000)

const points: readonly (readonly [
  { readonly name: string; readonly prototype: object },
  string,
])[] = [
  [RequestParser, 'feed'],
  [RequestParser, 'next'],
  [Connection, 'reply'],
  [Pipeline, 'add'],
  [Pipeline, 'takeReplies'],
  [Output, 'add'],
  [Output, 'addShared'],
  [Output, 'flush'],
  [Output, 'end'],
  [FakeSocket, 'write'],
  [AppBuffers, 'settle'],
  [RedisServer, 'logIn'],
  [RedisServer, 'session'],
  [RedisServer, 'findLocalClients'],
  [PubSub, 'setSubscribed'],
  [PubSub, 'publish'],
  [PubSub, 'publishAtOnce'],
  [PubSub, 'countSubscribers'],
  [Topics, 'matching'],
  [Message, 'encode'],
  [Sessions, 'execute'],
  [Epoch, 'open'],
  [Worker, 'postMessage'],
  [RedisDb, 'unwrittenEffects'],
]

/** Counts the calls of a method, and makes one of them throw. */
function inject(prototype: object, name: string, failing: number) {
  const original = Reflect.get(prototype, name)
  const state = { calls: 0, [Symbol.dispose]: () => void Reflect.set(prototype, name, original) }
  Reflect.set(prototype, name, function (this: unknown, ...args: unknown[]) {
    if (state.calls++ === failing) throw new TypeError('injected')
    return original.apply(this, args)
  })
  return state
}

type Service = Awaited<ReturnType<typeof openService>>

/** Returns the number of connections that the server closed. */
async function useApp(node: Service): Promise<number> {
  const sockets = await node.connectMany('a', 4)
  const [listener, waiter, client, writer] = sockets as [
    FakeSocket,
    FakeSocket,
    FakeSocket,
    FakeSocket,
  ]
  await listener.call('SUBSCRIBE news', 'PSUBSCRIBE n*')
  waiter.send('BLPOP never 0')
  const script =
    "redis.call('incr', 'x') redis.call('publish', 'news', 'm') redis.call('incr', 'y')"
  await Promise.all([
    client.call('PUBLISH news m', 'WATCH w', 'MULTI', 'INCR x', 'CLIENT LIST', 'INCR y', 'EXEC'),
    writer.call(['EVAL', script, '0'], 'GET x'),
  ])
  const closed = sockets.filter(one => one.isClosed).length
  for (const one of [listener, writer]) one.send('QUIT')
  await until(() => listener.isClosed && writer.isClosed, 'QUIT closes')
  for (const one of sockets) one.destroy()
  return closed
}

test('a bug costs at most one connection, is reported, and leaks nothing', async () => {
  const prng = new Prng(seed)
  await using node = await openService()
  const { server, pubsub, faults } = node
  const other = await node.connect('b')
  let count = 0
  for (const [owner, name] of Array(rounds).fill(points).flat() as typeof points) {
    const where = `${owner.name}.${name}`
    const isOfEpoch = owner === Epoch || owner === RedisDb
    let calls = 1
    if (!isOfEpoch) {
      using counter = inject(owner.prototype, name, -1)
      await useApp(node)
      calls = counter.calls
    }
    {
      // These run only when an epoch begins, which a failed pass causes.
      using _ = inject(Worker.prototype, 'postMessage', isOfEpoch ? 0 : -1)
      using fault = inject(owner.prototype, name, prng.below(calls))
      do expect(await useApp(node), where).toBeLessThanOrEqual(1)
      while (fault.calls < calls)
    }
    await until(() => faults.length >= (isOfEpoch ? 2 : 1), `${where} is reported`)
    for (const { cause, operation, appId = 'a' } of faults.splice(0)) {
      expect([String(cause), operation, appId], where).toEqual([
        'TypeError: injected',
        expect.stringMatching(/^Redis /),
        'a',
      ])
    }
    expect(await other.call('INCR n'), where).toBe(`:${++count}\r\n`)
    const check = await node.connect('a')
    const reply = await check.call('RPUSH never x', 'DEL never', 'MGET x y')
    expect(reply, where).toMatch(/^:1\r\n:1\r\n\*2\r\n(\$\d+\r\n\d+\r\n)\1$/)
    check.destroy()
    const [buffers, topics] = [server.buffers.of('a'), pubsub.topicsOf('a')]
    const held = () => [
      buffers.bytes + server.buffers.of('').bytes,
      buffers.holders.size,
      server.localClients('a').size,
      topics.localBytes,
    ]
    await until(() => held().every(amount => amount === 0), `${where} leaks nothing`)
  }
})
