import { describe, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { formatAddress } from '../../src/base/parse/address.ts'
import { systemClock as clock } from '../../src/base/time/clock.ts'
import { privateAddressOf } from '../../src/model/network/private-ports.ts'
import { Clients } from '../../src/ports/clients.ts'
import { Relay } from '../../src/ports/relay.ts'
import { SocketSide } from '../../src/ports/socket-side.ts'
import { Turns } from '../../src/ports/turns.ts'
import { until } from '../until.ts'
import { openPlainLinks } from './plain-links.ts'
import { ask, open, readAll } from './tcp-client.ts'

/** Clients connect to node 1, and `serve` runs on node `home`. The link between them has no TLS. */
async function setUp(home: number, serve: (socket: Socket) => unknown) {
  const resources = new DisposableStack()
  const hostname = '127.0.0.1'
  const server = createServer({ allowHalfOpen: true }, one =>
    serve(one.on('error', () => undefined)),
  )
  await once(server.listen(0, hostname), 'listening')
  resources.defer(() => server.close())
  const state = { isUp: true, lookups: 0, waitMs: 60_000, stop: new AbortController() }
  const instance = {
    addressOf: () => ({ host: hostname, port: (server.address() as AddressInfo).port }),
    boundAddressOf: () => undefined,
    stopping: state.stop.signal,
    refusesCalls: true,
  }
  const links = resources.use(openPlainLinks())
  const turns = new Turns()
  const relay = new Relay({
    ...{ clock, nodeId: 1, turns, links, nodeOf: () => home, waitMsOf: () => state.waitMs },
    instanceOf() {
      state.lookups += 1
      return state.isUp ? instance : undefined
    },
  })
  const clients = resources.use(new Clients(resources.use(relay), clock, { perApp: 4, perNode: 9 }))
  const name = { appId: crypto.randomUUID(), appName: 'shop', fnId: 'f', fnName: 'db', port: 1 }
  const address = privateAddressOf(name.appId, name)
  resources.use(SocketSide.listen(address, turns, one => clients.accept(one, name)))
  return Object.assign(resources, { address: formatAddress(address), state, clients })
}

describe.each([1, 2])('with the instance on node %d', home => {
  test('clients that half-close and read slowly get every byte', async () => {
    using port = await setUp(home, async socket => {
      const pieces: Buffer[] = []
      socket.on('data', (piece: Buffer) => pieces.push(piece))
      socket.on('end', () => socket.end(Buffer.concat(pieces)))
    })
    const echoes = [1, 70_000, 6e6, 20e6].map(async size => {
      const sent = randomBytes(size)
      const received: Buffer[] = []
      for await (const piece of open(port.address).end(sent)) {
        received.push(piece)
        await Bun.sleep(2)
      }
      expect(Buffer.concat(received).length).toBe(size)
      expect(Buffer.concat(received).equals(sent)).toBe(true)
    })
    await Promise.all(echoes)
  }, 60_000)

  test('a client that does not read holds up only its own server', async () => {
    const piece = Buffer.alloc(2 ** 20)
    let sentMb = 0
    let isClosed = false
    using port = await setUp(home, socket => {
      if (sentMb > 0) return socket.end(piece)
      const send = (error?: unknown): unknown => error || (++sentMb && socket.write(piece, send))
      socket.on('close', () => (isClosed = true))
      return send()
    })
    const stalled = open(port.address).pause()
    await until(() => sentMb > 0)
    for (let round = 0; round < 100; round++) expect((await ask(port.address)).length).toBe(2 ** 20)
    expect(sentMb).toBeLessThan(64)
    stalled.destroy()
    await until(() => isClosed, 'the server notices the disconnect')
  }, 60_000)

  test('a client waits for an instance, unless the service is stopped', async () => {
    using port = await setUp(home, socket => socket.write('hello ') && socket.pipe(socket))
    port.state.isUp = false
    const response = ask(port.address, 'early')
    await until(() => port.state.lookups > 2)
    port.state.isUp = true
    expect(await response).toBe('hello early')
    port.state.waitMs = 0
    expect(await ask(port.address)).toBe('')
  })

  test('clients are limited, and get the last words of an instance that stops', async () => {
    using port = await setUp(home, socket => {
      socket.resume().write('hello ')
      socket.on('end', () => socket.end('bye'))
    })
    const sockets = Array.from({ length: 4 }, () => open(port.address))
    await Promise.all(sockets.map(socket => once(socket, 'readable')))
    expect(await ask(port.address)).toBe('')
    expect(port.clients.warnings()).toMatchObject([{ code: 'private-port-full' }])
    port.state.stop.abort()
    for (const socket of sockets) expect(String(await readAll(socket))).toBe('hello bye')
  })
})
