import { afterEach, expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { HandshakeQueue } from '../../src/http/server/handshake-queue.ts'
import { until } from '../until.ts'
import { makeTls, serve, stopServers } from './serve.ts'

afterEach(stopServers)

/** Counts the turns of the event loop until it is disposed of. */
function countTurns() {
  const turns = { count: 0, [Symbol.dispose]: () => clearImmediate(next) }
  const onTurn = () => {
    turns.count += 1
    next = setImmediate(onTurn)
  }
  let next = setImmediate(onTurn)
  return turns
}

test.each([
  [1, [2, 2, 2]],
  [10, [1, 1, 1, 1, 1, 1]],
  [0, [6]],
])('handshakes of %d ms share turns of the event loop by time', async (costMs, sizes) => {
  let nowMs = 0
  const queue = new HandshakeQueue(() => nowMs)
  using turns = countTurns()
  const seen: number[] = []
  for (let i = 0; i < 6; i++) {
    queue.add('a', () => {
      seen.push(turns.count)
      nowMs += costMs
    })
  }
  await until(() => seen.length === 6)
  expect([...Map.groupBy(seen, turn => turn).values()].map(same => same.length)).toEqual(sizes)
})

test('addresses take turns, and a withdrawn handshake does not run', async () => {
  const queue = new HandshakeQueue()
  const order: string[] = []
  const add = (name: string) => queue.add(name.charAt(0), () => order.push(name))
  const [, withdraw] = ['a1', 'a2', 'a3', 'a4', 'b1'].map(add)
  withdraw?.()
  add('c1')()
  await until(() => order.length === 4)
  expect(order).toEqual(['a1', 'b1', 'a3', 'a4'])
})

function clientHello(): Promise<Buffer> {
  return new Promise(resolve => {
    const socket = new Duplex({ read() {}, write: bytes => resolve(bytes) })
    connectTls({ socket }).on('error', () => {})
  })
}

test('hellos that arrive in pieces and end at once are not handled in one turn', async () => {
  const { port } = await serve({ tls: await makeTls() })
  const hello = await clientHello()
  const open = async (): Promise<Socket> => {
    const socket = connect({ port, host: '127.0.0.1', noDelay: true })
    await once(socket, 'connect')
    socket.write(hello.subarray(0, 20))
    return socket
  }
  const crowd = await Promise.all(Array.from({ length: 200 }, open))
  // It waits behind whatever the crowd has queued so far.
  const last = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false })
  await once(last, 'secureConnect')
  using turns = countTurns()
  const answered = crowd.map(async socket => {
    socket.write(hello.subarray(20))
    await once(socket, 'data')
    return turns.count
  })
  const distinct = new Set(await Promise.all(answered))
  for (const socket of [...crowd, last]) socket.destroy()
  expect(distinct.size).toBeGreaterThan(4)
})
