/** Published ports with a client on another machine. Both machines are network namespaces. */
import { expect, test } from 'bun:test'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { systemClock as clock } from '../../../src/base/time/clock.ts'
import { readConfig } from '../../../src/config/config.ts'
import { ClientSource } from '../../../src/ports/published/client-source.ts'
import { limitsFor } from '../../../src/ports/published/limits.ts'
import { PublishedPorts } from '../../../src/ports/published/published-ports.ts'
import { Relay } from '../../../src/ports/relay.ts'
import { Turns } from '../../../src/ports/turns.ts'
import { openPlainLinks } from '../../ports/plain-links.ts'
import { aFn, anApp } from '../../store/sample.ts'
import { until } from '../../until.ts'
import { Namespace } from './namespace.ts'

const host = '127.0.0.1'

/** Only the published ports are in the node's namespace. They lead to `port` on loopback. */
function setUp(home: number, entries: string, port: number) {
  const resources = new DisposableStack()
  const [node, neighbour] = [new Namespace(1, resources), new Namespace(2, resources)]
  const peer = `peer name eth0 netns /proc/${process.pid}/fd/${neighbour.fd}`
  node.configure(`link add eth0 type veth ${peer}`)
  for (const [at, one] of [node, neighbour].entries()) {
    one.configure(
      `address add ${one.address}/24 brd + dev eth0`,
      `address add 2001:db8::${at + 1}/64 dev eth0 nodad`,
      'link set eth0 up',
      'route add default dev eth0',
    )
  }
  const [turns, addressOf] = [new Turns(), () => ({ host, port })]
  const { signal: stopping } = new AbortController()
  const relay = new Relay({
    ...{ clock, nodeId: 1, turns, nodeOf: () => home, waitMsOf: () => 60_000 },
    links: resources.use(openPlainLinks()),
    instanceOf: () => ({ addressOf, boundAddressOf: addressOf, stopping, refusesCalls: true }),
    connectTcp: (target, address) => ports.connectTcp(target, address),
    connectUdp: (target, instance) => ports.connectUdp(target, instance),
  })
  const read = readConfig({}, { FND_DATA: '/nowhere' })
  if (!read.ok) throw new Error(read.errors.join())
  const ports: PublishedPorts = new PublishedPorts({
    ...{ clock, turns, relay, nodeId: 1, clusterId: crypto.randomUUID(), config: read.config },
    limits: limitsFor(2 ** 20),
    source: new ClientSource(read.config, host),
    addresses: { list: () => [] },
    metrics: { add: () => undefined },
  })
  const fn = aFn('f', 'a', { annotations: { 'fnd.io/publish': JSON.stringify(entries) } })
  node.enter(() => resources.use(ports).update([{ app: anApp('a'), fn }]))
  expect(ports.warnings()).toEqual([])
  return Object.assign(resources, { node, neighbour })
}

/** Runs Bun with a script on the neighbour. */
function runOn(neighbour: Namespace, script: string) {
  return neighbour.enter(() => Bun.spawn([process.execPath, '-e', script], { stdout: 'pipe' }))
}

test.each([
  ['', '192.0.2.255'],
  ['', '255.255.255.255'],
  ['', '224.0.0.1'],
  ['', 'ff02::1%eth0'],
  ['', '2001:db8::1'],
  ['0.0.0.0:', '192.0.2.255'],
  ['0.0.0.0:', '224.0.0.1'],
])('a port at "%s" responds to datagrams for %s', async (at, address) => {
  await using server = createSocket('udp4')
  server.on('message', (_, from) => server.send('here', from.port, from.address))
  await once(server.bind(0, host), 'listening')
  using site = setUp(1, `${at}7000:7000/udp`, server.address().port)
  const script = `
    let count = 0
    const socket = require('node:dgram').createSocket('${address.includes(':') ? 'udp6' : 'udp4'}')
    socket.on('message', (_, from) => ++count === 2 && (console.log(from.address), process.exit()))
    socket.bind(() => socket.setBroadcast(true))
    setInterval(() => socket.send('who is there', 7000, '${address}', () => {}), 50)
    setTimeout(() => process.exit(), 30_000)`
  await using client = runOn(site.neighbour, script)
  const source = address.includes(':') ? /^(2001:db8::1|fe80:.*)\n$/ : /^192\.0\.2\.1\n$/
  expect(await client.stdout.text()).toMatch(source)
})

/** The server is silent for `idle`, sends lines for `ticking`, and floods for `full`. */
const kinds = ['idle', 'ticking', 'full']

test('vanished clients are noticed, and live ones stay even if they do not read', async () => {
  const states = new Map<string, string>()
  const serve = (socket: Socket, name: string): void => {
    states.set(name, 'open')
    const timer = setInterval(() => name.endsWith('ticking') && socket.write('tick\n'), 1000)
    socket.on('end', () => states.set(name, 'ended')).on('close', () => clearInterval(timer))
    socket.on('error', () => states.set(name, 'reset'))
    if (name.endsWith('full')) socket.write(Buffer.alloc(32 * 2 ** 20))
  }
  const server = createServer(socket => socket.once('data', name => serve(socket, String(name))))
  await once(server.listen(0, host), 'listening')
  await using resources = new AsyncDisposableStack()
  resources.defer(() => void server.close())
  const start = (fate: string) =>
    [1, 2].map(home => {
      const site = resources.use(setUp(home, '7000:7000', (server.address() as AddressInfo).port))
      const script = `
        for (const kind of ${JSON.stringify(kinds)}) {
          const open = socket => (socket.write('${fate} ${home} ' + kind), socket.pause())
          const socket = { open, data() {} }
          await Bun.connect({ hostname: '${site.node.address}', port: 7000, socket })
        }
        setInterval(() => {}, 1000)`
      resources.use(runOn(site.neighbour, script))
      return site
    })
  const statesOf = (fate: string) => [...states].filter(([name]) => name.startsWith(fate))
  start('live')
  await until(() => states.size === 6, 'the live clients have connected')
  // The live clients are older, so a limit that took no notice of their responses would end them.
  await Bun.sleep(5000)
  const vanishing = start('vanished')
  await until(() => states.size === 12, 'all clients have connected')
  await Bun.sleep(1000)
  for (const { neighbour } of vanishing) neighbour.configure('address flush dev eth0')
  const haveEnded = () => statesOf('vanished').every(([, state]) => state !== 'open')
  await until(haveEnded, 'the server has lost the vanished clients', 180_000)
  expect(statesOf('live').filter(([, state]) => state !== 'open')).toEqual([])
  // A server that writes may take the error with a write, after which it reads an orderly end.
  expect(
    statesOf('vanished').filter(([name, state]) => name.endsWith('idle') && state !== 'reset'),
  ).toEqual([])
}, 300_000)
