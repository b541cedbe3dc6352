/** The sockets of published ports, with real clients and servers on loopback. */

import { describe, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { systemClock } from '../../src/base/time/clock.ts'
import { readConfig } from '../../src/config/config.ts'
import { AF_INET, SOCK_STREAM } from '../../src/linux/constants.ts'
import { mustSyscall } from '../../src/linux/syscall.ts'
import type { Metrics } from '../../src/metrics/metrics.ts'
import { ClientSource } from '../../src/ports/published/client-source.ts'
import { limitsFor, portToShrink } from '../../src/ports/published/limits.ts'
import { PublishedPorts } from '../../src/ports/published/published-ports.ts'
import { proxyHeaderOf, socketNameOf } from '../../src/ports/published/socket-names.ts'
import { refuseClient } from '../../src/ports/published/sockets.ts'
import { Relay } from '../../src/ports/relay.ts'
import { Turns } from '../../src/ports/turns.ts'
import { freePort } from '../launcher.ts'
import { aFn, anApp } from '../store/sample.ts'
import { until } from '../until.ts'
import { openPlainLinks } from './plain-links.ts'
import { ask, open, readAll } from './tcp-client.ts'

const host = '127.0.0.1'
/** Stands for the real source address, whose route needs root. */
const source = '127.0.0.99'

/** Clients come to node 1. The instance is on node `home`, and echoes TCP, and UDP at port 53. */
async function setUp(home: number, { limits = limitsFor(2 ** 20), isDevelopment = false } = {}) {
  const resources = new DisposableStack()
  const tcp = createServer({ allowHalfOpen: true }, one => one.on('error', () => {}).pipe(one))
  const udp = createSocket({ type: 'udp4', recvBufferSize: 2 ** 20 })
  udp.on('message', (bytes, from) => udp.send(bytes, from.port, from.address))
  const senders: (string | undefined)[] = []
  tcp.on('connection', one => senders.push(one.remoteAddress))
  udp.on('message', (_, from) => senders.push(from.address))
  await Promise.all([once(tcp.listen(0, host), 'listening'), once(udp.bind(0, host), 'listening')])
  resources.defer(() => void [tcp.close(), udp.close()])
  const instanceOf = (stopping: AbortSignal) => ({
    addressOf: () => ({ host, port: (tcp.address() as AddressInfo).port }),
    boundAddressOf: (to: number) => ({ host, port: to === 53 ? udp.address().port : to }),
    stopping,
    refusesCalls: true,
  })
  const stop = new AbortController()
  const state = { instance: instanceOf(stop.signal), isUp: true, skippedMs: 0 }
  const clock = { ...systemClock, monotonicMs: () => performance.now() + state.skippedMs }
  const turns = new Turns()
  const relay = new Relay({
    ...{ clock, nodeId: 1, turns, nodeOf: () => home, waitMsOf: () => 600_000 },
    links: resources.use(openPlainLinks()),
    instanceOf: () => (state.isUp ? state.instance : undefined),
    connectTcp: (target, address) => ports.connectTcp(target, address),
    connectUdp: (target, instance) => ports.connectUdp(target, instance),
  })
  const [port, ownPort] = [await freePort(), await freePort()]
  const read = readConfig({}, { FND_LISTEN: `${host}:${ownPort}`, FND_DATA: '/nowhere' })
  if (!read.ok) throw new Error(read.errors.join())
  const added: Parameters<Metrics['add']>[0][] = []
  const ports: PublishedPorts = new PublishedPorts({
    ...{ clock, turns, limits, nodeId: 1, clusterId: crypto.randomUUID() },
    relay: resources.use(relay),
    source: new ClientSource(read.config, source),
    config: { ...read.config, isDevelopment },
    addresses: { list: () => [] },
    metrics: { add: one => void added.push(one) },
  })
  resources.use(ports)
  return Object.assign(resources, {
    ...{ port, ownPort, state, senders, address: `${host}:${port}` },
    publish(entries: string, settings: Record<string, string> = {}) {
      const annotations = { 'fnd.io/publish': JSON.stringify(entries), ...settings }
      const fn = aFn('f', 'a', { name: 'git', annotations })
      ports.update(entries === '' ? [] : [{ app: anApp('a', { name: 'shop' }), fn }])
    },
    replaceInstance() {
      state.instance = instanceOf(new AbortController().signal)
      stop.abort()
    },
    warnings: () => ports.warnings().map(({ message }) => message),
    metric(name: string, labels = {}) {
      const found = added.find(one => one.name === `fnd_published_${name}`)
      const samples = found?.samples() as { labels: object; value: number }[]
      return samples.find(one => Bun.deepMatch(labels, Object(one.labels)))?.value
    },
    /** A connected socket takes responses only from the address that it sends to. */
    async udpClient(to = host, toPort = port) {
      const socket = createSocket({ type: 'udp4', recvBufferSize: 2 ** 20 })
      resources.defer(() => void socket.close())
      socket.connect(toPort, to)
      await once(socket, 'connect')
      const echo = async (bytes: Buffer | string): Promise<Buffer> => {
        socket.send(bytes)
        return (await once(socket, 'message'))[0]
      }
      return { socket, echo }
    },
  })
}

async function joined(socket: Socket): Promise<Socket> {
  socket.on('error', () => {}).write('x')
  await once(socket, 'data')
  return socket
}

const closed = (socket: Socket) =>
  until(() => socket.destroyed || socket.readableEnded, 'it closes')

describe.each([1, 2])('with the instance on node %d', home => {
  test('TCP carries every byte, until the port is removed', async () => {
    using node = await setUp(home)
    node.publish(`${node.port}:22`)
    const sent = randomBytes(5e6)
    expect((await readAll(open(node.address).end(sent))).equals(sent)).toBe(true)
    await until(() => node.metric('connections') === 0, 'the connection is gone')
    for (const direction of ['in', 'out'])
      expect(node.metric('bytes_total', { direction })).toBe(sent.length)
    const client = await joined(open(node.address))
    const ending = once(client, 'end')
    node.publish('')
    await expect(ending).rejects.toMatchObject({ code: 'ECONNRESET' })
    expect(await ask(node.address, 'x')).toBe('')
  })

  test('the server sees the source address, unless a PROXY header names the client', async () => {
    using node = await setUp(home)
    node.publish(`${node.port}:22,${node.port}:53/udp`)
    await ask(node.address, 'x')
    await (await node.udpClient()).echo('x')
    node.publish(`${node.port}:22`, { 'fnd.io/proxy-protocol': '"22"' })
    await ask(node.address, 'x')
    expect(node.senders).toEqual([source, source, host])
  })

  test('the PROXY header comes first, also if the client is silent', async () => {
    using node = await setUp(home)
    node.publish(`${node.port}:25`, { 'fnd.io/proxy-protocol': '"25"' })
    const client = connect({ host: '127.0.0.2', port: node.port, localAddress: '127.0.0.3' })
    const [header] = await once(client, 'data')
    const ports = [client.localPort, node.port].map(one => one?.toString(16).padStart(4, '0'))
    expect(header.toString('hex')).toBe(
      `0d0a0d0a000d0a515549540a2111000c7f0000037f000002${ports.join('')}`,
    )
    client.destroy()
  })

  test.each(['', '0.0.0.0:'])('UDP at "%s" keeps datagrams whole, and clients apart', async at => {
    using node = await setUp(home)
    node.publish(`${at}${node.port}:53/udp`)
    const clients = [await node.udpClient(), await node.udpClient('127.0.0.2')]
    for (const size of [1, 0, 1400, 65_507]) {
      for (const { echo } of clients) {
        const sent = randomBytes(size)
        expect((await echo(sent)).equals(sent)).toBe(true)
      }
    }
    expect(node.metric('connections_total')).toBe(2)
  })

  test('a flow ends with its instance or when it is idle, and the next one works', async () => {
    using node = await setUp(home)
    node.publish(`${node.port}:53/udp`)
    const { echo } = await node.udpClient()
    await echo('first')
    node.replaceInstance()
    await until(() => node.metric('connections') === 0, 'the flow has ended')
    expect(String(await echo('second'))).toBe('second')
    await until(() => {
      node.state.skippedMs += 60_000
      return node.metric('connections') === 0
    }, 'the flow has timed out')
  })

  test.each([
    ['responds', 1],
    ['only listens', 2],
  ])('a UDP port warns until it has a server that %s', async (kind, datagrams) => {
    using node = await setUp(home)
    const [port, target] = [await freePort(), await freePort()]
    node.publish(`${node.port}:53/udp,${port}:${target}/udp`)
    const [served, unserved] = [await node.udpClient(), await node.udpClient(host, port)]
    // A second datagram gets the refusal of the first as the result of its own system call.
    for (let count = 0; count < datagrams; count++) unserved.socket.send('x')
    await until(() => node.warnings().length > 0, 'the port warns')
    await served.echo('x')
    expect(node.warnings()).toEqual([expect.stringContaining(`port ${port}/udp of shop/git found`)])
    const droppedAt = (at: number) =>
      node.metric('dropped_total', { port: `${at}/udp`, reason: 'unavailable' })
    expect([droppedAt(node.port), droppedAt(port)]).toEqual([0, 1])
    await using server = createSocket('udp4')
    await once(server.bind(target, host), 'listening')
    if (kind === 'responds') {
      server.on('message', (bytes, from) => server.send(bytes, from.port, from.address))
      await unserved.echo('x')
    } else {
      node.state.skippedMs += 3000
      unserved.socket.send('x')
      await until(() => node.warnings().length === 0, 'the warning ends')
    }
    expect(node.warnings()).toEqual([])
  })
})

test('a full port refuses one address first, and a closed connection frees its slot', async () => {
  using node = await setUp(1, { limits: { perNode: 9, perApp: 9, perPort: 3, perClient: 2 } })
  node.publish(`${node.port}:22`)
  const from = (localAddress: string) => connect({ host, port: node.port, localAddress })
  const first = await joined(from(host))
  await joined(from(host))
  expect(await ask(node.address, 'x')).toBe('')
  await joined(from('127.0.0.2'))
  await closed(
    from('127.0.0.3')
      .on('error', () => {})
      .resume(),
  )
  expect(node.metric('dropped_total', { reason: 'limit' })).toBe(2)
  expect(node.warnings()).toEqual([expect.stringContaining('has dropped clients at a limit')])
  first.destroy()
  await until(async () => (await ask(node.address, 'x')) === 'x', 'a slot is free')
})

test('a full UDP port closes the flow that has been silent longest', async () => {
  using node = await setUp(1, { limits: { perNode: 9, perApp: 9, perPort: 2, perClient: 1 } })
  node.publish(`${node.port}:53/udp`)
  const [a, b, c] = [await node.udpClient(), await node.udpClient(), await node.udpClient()]
  for (const { echo } of [a, b, a, c, a]) await echo('x')
  expect([node.metric('connections'), node.metric('connections_total')]).toEqual([2, 3])
})

test('flows leave the slots of TCP alone, and make room for those of another port', async () => {
  using node = await setUp(1, { limits: { perNode: 2, perApp: 2, perPort: 2, perClient: 2 } })
  const other = await freePort()
  node.publish(`${node.port}:53/udp,${other}:53/udp,${node.port}:22`)
  for (const _ of [1, 2]) await (await node.udpClient()).echo('x')
  await Promise.all([joined(open(node.address)), joined(open(node.address))])
  await (await node.udpClient(host, other)).echo('x')
  const flowsAt = (port: number) => node.metric('connections', { port: `${port}/udp` })
  expect([flowsAt(node.port), flowsAt(other)]).toEqual([1, 1])
})

test('at the limit of the node, the fullest port of the fullest app gives up a flow', () => {
  const limits = { perNode: 13, perApp: 8, perPort: 6, perClient: 1 }
  const own = { appId: 'a', size: 0 }
  const others = [3, 4].map(size => ({ appId: 'b', size }))
  const all = [own, { appId: 'c', size: 6 }, ...others]
  expect(portToShrink(own, all, limits)).toEqual({ appId: 'b', size: 4 })
})

test('a UDP port without an instance warns only after the time for a restart', async () => {
  using node = await setUp(1)
  node.publish(`${node.port}:53/udp`)
  node.state.isUp = false
  const { socket } = await node.udpClient()
  for (const count of [1, 2]) {
    socket.send('x')
    await until(() => node.metric('dropped_total', { reason: 'unavailable' }) === count)
    expect(node.warnings()).toHaveLength(count - 1)
    node.state.skippedMs += 60_000
  }
  node.publish(`${node.port}:54/udp`)
  expect(node.warnings()).toEqual([])
})

test('an idle connection is closed, and so is one that finds no server', async () => {
  using node = await setUp(1)
  node.publish(`${node.port}:22`, { 'fnd.io/publish-idle-timeout': '1' })
  await closed(await joined(open(node.address)))
  expect(node.metric('dropped_total', { reason: 'idle' })).toBe(1)
  node.state.isUp = false
  const response = ask(node.address, 'x')
  await until(() => node.metric('connections') === 1, 'the client waits')
  node.state.skippedMs += 60_000
  expect(await response).toBe('')
  expect(node.warnings()).toEqual([expect.stringContaining('found no server at port 22')])
  node.state.isUp = true
  expect(await ask(node.address, 'x')).toBe('x')
  expect(node.warnings()).toEqual([])
})

test('clients beyond those that wait stay in the kernel, and all get through later', async () => {
  using node = await setUp(1)
  node.publish(`${node.port}:22`)
  node.state.isUp = false
  const responses = Array.from({ length: 200 }, () => ask(node.address, 'x'))
  await until(() => node.metric('connections') === 128, 'the port has paused')
  await Bun.sleep(50)
  expect(node.metric('connections_total')).toBe(128)
  node.state.isUp = true
  expect((await Promise.all(responses)).join('')).toBe('x'.repeat(200))
})

test('clients that have reset before they were accepted leave no slot taken', async () => {
  using node = await setUp(1, { limits: { perNode: 9, perApp: 9, perPort: 9, perClient: 9 } })
  node.publish(`${node.port}:22`)
  const name = socketNameOf({ host, port: node.port })
  for (let count = 0; count < 50; count++) {
    const fd = mustSyscall('socket', AF_INET, SOCK_STREAM, 0)
    mustSyscall('connect', fd, name, name.length)
    refuseClient(fd)
  }
  await until(async () => (await ask(node.address, 'x')) === 'x', 'a client gets through')
  await until(() => node.metric('connections') === 0, 'all connections are gone')
  await Promise.all(Array.from({ length: 9 }, () => joined(open(node.address))))
})

test('a burst of datagrams is spread over turns of the event loop', async () => {
  using node = await setUp(1)
  node.publish(`${node.port}:53/udp`)
  const { socket, echo } = await node.udpClient()
  await echo('')
  for (let sent = 0; sent < 200; sent++) socket.send('x')
  const steps: number[] = []
  for (let seen = 0; seen < 200; await new Promise(setImmediate)) {
    const now = Number(node.metric('bytes_total', { direction: 'in' }))
    steps.push(now - seen)
    seen = now
  }
  expect(Math.max(...steps)).toBeLessThanOrEqual(64)
})

test("a taken port is a warning until it is free, and fnd's own is never opened", async () => {
  using node = await setUp(1)
  const other = createServer()
  await once(other.listen(node.port, host), 'listening')
  node.publish(`${node.port}:22,${node.ownPort}:80`)
  const own = `cannot open the published port ${node.ownPort} of shop/git: fnd itself uses it`
  expect(node.warnings()).toEqual([expect.stringContaining('another program listens'), own])
  other.close()
  await until(() => node.warnings().length === 1, 'the port has opened')
  expect(await ask(node.address, 'x')).toBe('x')
})

test.each([
  ['127.0.0.1:', false],
  ['', true],
])(
  'with the address "%s" and development %p, other addresses stay closed',
  async (at, isDevelopment) => {
    using node = await setUp(1, { isDevelopment })
    node.publish(`${at}${node.port}:22`)
    expect(await ask(node.address, 'x')).toBe('x')
    expect(await ask(`127.0.0.2:${node.port}`, 'x')).toBe('')
  },
)

test('the PROXY header of an IPv6 client has both whole addresses', () => {
  const client = socketNameOf({ host: '2001:db8::7', port: 0x1234 })
  expect(proxyHeaderOf(client, socketNameOf({ host: '::1', port: 25 })).toString('hex', 12)).toBe(
    `2121002420010db8${'7'.padStart(24, '0')}${'1'.padStart(32, '0')}12340019`,
  )
})
