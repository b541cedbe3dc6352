/** How connections end. The same expectations hold for a direct connection and for relayed ones. */
import { describe, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import type { Socket, SocketHandler } from 'bun'
import { systemClock as clock } from '../../src/base/time/clock.ts'
import { Activity } from '../../src/ports/activity.ts'
import { Relay } from '../../src/ports/relay.ts'
import { SocketSide } from '../../src/ports/socket-side.ts'
import { Turns } from '../../src/ports/turns.ts'
import { until } from '../until.ts'
import { openPlainLinks } from './plain-links.ts'

const host = '127.0.0.1'

/** One end of a connection, which records what it sees. */
class End {
  readonly socket: Socket<End>
  readonly pieces: Buffer[] = []
  /** Has `end` for a FIN, and then `closed` or `reset`. */
  readonly events: string[] = []

  constructor(socket: Socket<End>) {
    this.socket = socket
  }

  get received(): Buffer {
    return Buffer.concat(this.pieces)
  }

  async outcome(): Promise<string> {
    await until(() => this.events.some(one => one !== 'end'), 'the connection is over')
    return this.events.join(' ')
  }

  async send(bytes: Buffer): Promise<void> {
    for (let at = 0; at < bytes.length; await Bun.sleep(1))
      at += Math.max(0, this.socket.write(bytes.subarray(at)))
  }
}

function handlersOf(onOpen: (end: End) => void): SocketHandler<End> {
  return {
    open(socket) {
      socket.data = new End(socket)
      onOpen(socket.data)
    },
    data: ({ data: end }, bytes) => void end.pieces.push(Buffer.from(bytes)),
    end: ({ data: end }) => void end.events.push('end'),
    close: ({ data: end }, error) => void end.events.push(error ? 'reset' : 'closed'),
  }
}

type Path = 'direct' | 'on one node' | 'across nodes'

async function connect(path: Path) {
  const resources = new DisposableStack()
  const [accepted, opened] = [Promise.withResolvers<End>(), Promise.withResolvers<End>()]
  const options = { hostname: host, allowHalfOpen: true }
  const listener = Bun.listen({ ...options, port: 0, socket: handlersOf(accepted.resolve) })
  resources.defer(() => listener.stop(true))
  const addressOf = () => ({ host, port: listener.port })
  const { signal: stopping } = new AbortController()
  const [turns, links] = [new Turns(), resources.use(openPlainLinks())]
  const relay = new Relay({
    ...{ clock, nodeId: 1, turns, links, waitMsOf: () => 60_000 },
    nodeOf: () => (path === 'across nodes' ? 2 : 1),
    instanceOf: () => ({ addressOf, boundAddressOf: addressOf, stopping, refusesCalls: true }),
    watch: (_, at, server) => new Activity(clock).watch(at, server),
  })
  const join = (client: SocketSide) => relay.join(client, { fnId: 'f', port: 1 })
  const front = resources.use(SocketSide.listen({ host, port: 0 }, turns, join))
  const { port } = path === 'direct' ? listener : front
  await Bun.connect({ ...options, port, socket: handlersOf(opened.resolve) })
  const [client, server] = [await opened.promise, await accepted.promise]
  resources.defer(() => client.socket.terminate())
  server.socket.write('x')
  await until(() => client.pieces.splice(0).length > 0, 'both ends are joined')
  return Object.assign(resources, { client, server, links })
}

describe.each<[Path, 'client' | 'server', 'client' | 'server']>([
  ['direct', 'client', 'server'],
  ['on one node', 'client', 'server'],
  ['on one node', 'server', 'client'],
  ['across nodes', 'client', 'server'],
  ['across nodes', 'server', 'client'],
])('%s, from the %s', (path, from, to) => {
  test('a reset arrives after the data before it', async () => {
    using ends = await connect(path)
    ends[from].socket.write('the first half')
    ends[from].socket.terminate()
    expect(await ends[to].outcome()).toBe('reset')
    expect(String(ends[to].received)).toBe('the first half')
  })

  test('a reset arrives although data is on its way in the other direction', async () => {
    using ends = await connect(path)
    ends[to].socket.write('more')
    ends[from].socket.terminate()
    expect(await ends[to].outcome()).toBe('reset')
  })

  test('a reset after a half-close keeps both', async () => {
    using ends = await connect(path)
    ends[from].socket.shutdown()
    await until(() => ends[to].events.length > 0)
    ends[from].socket.terminate()
    expect(await ends[to].outcome()).toBe('end reset')
  })

  test('the response to a half-closed request can be aborted', async () => {
    using ends = await connect(path)
    ends[to].socket.shutdown()
    await until(() => ends[from].events.length > 0)
    ends[from].socket.terminate()
    expect(await ends[to].outcome()).toBe('reset')
  })

  test('a reset reaches a receiver that does not read', async () => {
    using ends = await connect(path)
    ends[to].socket.pause()
    const piece = Buffer.alloc(2 ** 20)
    while (ends[from].socket.write(piece) > 0) await Bun.sleep(5)
    ends[from].socket.terminate()
    expect(await ends[to].outcome()).toBe('reset')
  })

  test('a close is no reset, although data is on its way in the other direction', async () => {
    using ends = await connect(path)
    ends[from].socket.write('bye')
    ends[from].socket.close()
    ends[to].socket.write('more')
    await until(() => ends[to].events.length > 0)
    expect([String(ends[to].received), ends[to].events[0]]).toEqual(['bye', 'end'])
  })

  test.each([true, false])('a late reader gets all before a close (half-closed: %p)', async is => {
    using ends = await connect(path)
    const sent = randomBytes(1_000_000)
    if (is) ends[to].socket.shutdown()
    ends[to].socket.pause()
    const sending = ends[from].send(sent).then(() => ends[from].socket.close())
    await Bun.sleep(100)
    ends[to].socket.resume()
    await sending
    await until(() => ends[to].events.length > 0)
    expect(ends[to].events).toEqual([is ? 'closed' : 'end'])
    expect(ends[to].received.equals(sent)).toBe(true)
  })
})

test('both ends are reset when the link between their nodes fails', async () => {
  using ends = await connect('across nodes')
  ends.links[Symbol.dispose]()
  expect([await ends.client.outcome(), await ends.server.outcome()]).toEqual(['reset', 'reset'])
})

describe('a socket of the relay', () => {
  /** Returns a client and its side in the relay, with the calls that the other side gets. */
  async function accept() {
    const resources = new DisposableStack()
    const [accepted, opened] = [Promise.withResolvers<SocketSide>(), Promise.withResolvers<End>()]
    const { port } = resources.use(
      SocketSide.listen({ host, port: 0 }, new Turns(), accepted.resolve),
    )
    const socket = handlersOf(opened.resolve)
    await Bun.connect({ hostname: host, port, allowHalfOpen: true, socket })
    const [client, side] = [await opened.promise, await accepted.promise]
    const calls: string[] = []
    const note = (name: string) => () => void calls.push(name)
    const ignored = { attach() {}, pause() {}, resume() {} }
    side.attach({
      ...ignored,
      write: note('write'),
      end: note('end'),
      close: note('close'),
      abort: note('abort'),
    })
    return Object.assign(resources, { client, side, calls })
  }

  test.each([
    ['terminate', ['write', 'abort']],
    ['close', ['write', 'end', 'abort']],
  ] as const)(
    'knows of a %s whose error a write has taken, also while paused',
    async (how, all) => {
      using one = await accept()
      one.side.pause()
      one.client.socket.write('last')
      one.client.socket[how]()
      for (const _ of [1, 2]) one.side.write(Buffer.from('x'))
      await until(() => one.side.isClosed)
      expect(one.calls).toEqual([...all])
    },
  )

  test('delivers what the kernel still holds before it resets', async () => {
    using one = await accept()
    const sent = randomBytes(2_000_000)
    one.side.write(sent)
    one.side.end()
    one.side.abort()
    await until(() => one.client.events.length > 0)
    expect(one.client.received.equals(sent)).toBe(true)
  })

  test('resets when its process is killed', async () => {
    const script = `
      const { SocketSide } = await import('${import.meta.dir}/../../src/ports/socket-side.ts')
      const die = () => process.kill(process.pid, 'SIGKILL')
      const accept = side => side.attach({ write: die })
      console.log(SocketSide.listen({ host: '${host}', port: 0 }, { mustYield() {} }, accept).port)`
    await using child = Bun.spawn([process.execPath, '-e', script], { stdout: 'pipe' })
    const port = Number(Buffer.from((await child.stdout.getReader().read()).value ?? []))
    const opened = Promise.withResolvers<End>()
    await Bun.connect({ hostname: host, port, socket: handlersOf(opened.resolve) })
    const client = await opened.promise
    client.socket.write('x')
    expect(await client.outcome()).toBe('reset')
  })
})
