/** What HTTP/1.1 and WebSockets hold for their clients draws on the budget of buffers. */
import { afterEach, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { connect, type Socket } from 'node:net'
import { buffers, Claim } from '../../src/base/buffers.ts'
import { Client } from '../../src/http/client/client.ts'
import type { FnResponse } from '../../src/http/client/exchange.ts'
import { readAheadBytes, readAheadOf, scarcePieceBytes } from '../../src/http/read-ahead.ts'
import type { Handler } from '../../src/http/server/response.ts'
import { Tunnel } from '../../src/http/websocket/tunnel.ts'
import { limitBuffers } from '../buffers.ts'
import { until } from '../until.ts'
import { MemoryTransport, nextTurn } from './memory-transport.ts'
import { endlessResponse, readAll, serve, stopServers } from './serve.ts'

const mib = 2 ** 20
const sockets: Socket[] = []
const held = () => buffers.bytesOf('shop')

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy()
  await stopServers()
  await until(() => held() === 0, 'all buffers are returned')
})

async function serveShop(handle: Handler) {
  const { port } = await serve({
    handle: request => {
      request.setCallee({ app: { id: 'shop', name: 'shop' }, fn: { name: 'web' } })
      return handle(request)
    },
  })
  return (bytes: number) => {
    const socket = connect(port, '127.0.0.1').on('error', () => {})
    socket.write(
      `POST / HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: ${bytes}\r\n\r\n`,
    )
    socket.write(Buffer.alloc(bytes))
    sockets.push(socket)
    return socket
  }
}

test('uploads that wait beyond the budget get 503, and the others arrive whole', async () => {
  using _ = limitBuffers(mib)
  const slot = Promise.withResolvers<void>()
  let arrived = 0
  const post = await serveShop(async request => {
    arrived += 1
    await slot.promise
    let bytes = 0
    for await (const piece of request.body ?? []) bytes += piece.length
    return new Response(`${bytes}`)
  })
  const responses = Array.from({ length: 60 }, () => readAll(post(mib)))
  await Promise.race(responses)
  await until(() => arrived === 60)
  expect(held()).toBeLessThanOrEqual(buffers.appBytesMax)
  slot.resolve()
  const outcomes = (await Promise.all(responses)).map(text =>
    text.startsWith('HTTP/1.1 503') ? 503 : Number(text.split('\n').at(-1)),
  )
  expect(new Set(outcomes)).toEqual(new Set([503, mib]))
})

test('readers that stall beyond the budget are closed', async () => {
  using _ = limitBuffers(200 * 1024)
  const responses = Array.from({ length: 4 }, endlessResponse)
  const unsent = [...responses]
  const post = await serveShop(() => (unsent.pop() ?? endlessResponse()).handle())
  for (const _ of responses) post(0)
  await until(() => responses.filter(({ seen }) => seen.isCancelled).length === 2)
  await until(() => held() === 2 * 65_536, 'each of the others is charged for its one piece')
})

/** Returns a function that gets `body` from a server, over the client that calls instances. */
function openSource(stack: DisposableStack, body: Buffer, isChunked: boolean) {
  const respond = () =>
    new Response(isChunked ? new Blob([body]).stream().pipeThrough(new TransformStream()) : body)
  const server = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: respond })
  const target = { hostname: '127.0.0.1', port: server.port ?? 0 }
  const client = new Client(target, { headBytesMax: 4096, bodyBytesMax: 0 })
  stack.defer(() => void server.stop(true))
  stack.defer(() => client.close())
  return async () => {
    const response = await new Promise<FnResponse>(onResponse => {
      const sink = { onResponse, onExchangeFinished() {} }
      client.exchange('GET / HTTP/1.1\r\nhost: x\r\n', { body: null, method: 'GET' }, sink)
    })
    const stream = response.body as ReadableStream<Uint8Array>
    const readAhead = readAheadOf(stream)
    const claim = new Claim(undefined, 'shop')
    readAhead.chargeTo(claim)
    stack.defer(() => claim.resize(0))
    return { stream, readAhead, claim }
  }
}

test('a slow download is charged for what its source has read ahead', async () => {
  using stack = new DisposableStack()
  const { readAhead, claim } = await openSource(stack, Buffer.alloc(8 * mib), false)()
  readAhead.setSending(100)
  await until(() => claim.bytes >= 100 + readAheadBytes)
  readAhead.setSending(0)
  expect(claim.bytes).toBe(0)
})

test.each([false, true])(
  'while buffers are scarce, a download comes in small pieces; it is chunked: %p',
  async isChunked => {
    using stack = new DisposableStack()
    stack.use(limitBuffers(mib))
    const body = randomBytes(3 * mib)
    const download = openSource(stack, body, isChunked)
    // The second download uses the same connection.
    for (const _ of [1, 2]) {
      const { stream, readAhead } = await download()
      const pieces: Uint8Array[] = []
      for await (const piece of stream) {
        readAhead.setSending(piece.length)
        pieces.push(piece)
        await nextTurn()
        readAhead.setSending(0)
      }
      expect(Buffer.concat(pieces).equals(body)).toBe(true)
      const small = pieces.filter(({ length }) => length <= scarcePieceBytes)
      expect(Buffer.concat(small).length).toBeGreaterThan(body.length / 2)
    }
  },
)

test('a WebSocket whose function takes nothing is closed beyond the budget', async () => {
  using _ = limitBuffers(mib)
  const callers = [1, 2, 3].map(() => {
    const [caller, tunnel] = [new MemoryTransport(), new Tunnel()]
    caller.receiver = tunnel
    void tunnel.run(caller, new ReadableStream(), 'shop')
    caller.send(`\x82\xff\0\0\0\0\0\xf0\0\0\0\0\0\0${'x'.repeat(150_000)}`)
    return caller
  })
  await nextTurn()
  expect(callers.map(({ state }) => state)).toEqual(['ended', 'open', 'open'])
  expect(callers[0]?.written.slice(2, 4)).toBe('\x03\xf5')
  for (const caller of callers) caller.destroy()
})
