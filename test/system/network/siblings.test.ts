/**
 * The addresses of names inside a container, through the real rules. The host and the container are
 * network namespaces of this process.
 */
import { afterEach, beforeEach, expect, test } from 'bun:test'
import { getServers, setServers } from 'node:dns/promises'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { systemClock } from '../../../src/base/time/clock.ts'
import { reachablePorts } from '../../../src/exec/process/sockets/listeners.ts'
import { Table } from '../../../src/linux/nftables/table.ts'
import type { ContainerRole } from '../../../src/network/container-names.ts'
import { hostTable } from '../../../src/network/host-rules.ts'
import { addedNamesOf } from '../../../src/network/hosts-file.ts'
import { LocalApp } from '../../../src/network/local-app.ts'
import type { NamedPort, ServiceName } from '../../../src/network/named-ports.ts'
import { respondTo } from '../../../src/network/resolver.ts'
import { readSurroundings } from '../../../src/network/surroundings.ts'
import { temporaryDir } from '../../store/sample.ts'
import { until } from '../../until.ts'
import { Namespace } from './namespace.ts'

const ports = [{ port: 5432, protocol: 'tcp' }] as const
const names: ServiceName[] = [
  { name: 'db', fnId: 'DB', host: '127.1.1.1', ports },
  { name: 'web', fnId: 'WEB', host: '127.2.2.2', ports },
  { name: 'group', host: '127.3.3.3', ports },
]
const web = { fnId: 'WEB', isServer: true }
/** The addresses of these names in the first subnet that fnd tries. */
const [dbAddress, webAddress, groupAddress] = ['10.251.249.209', '10.251.251.246', '10.251.251.203']
let resources: DisposableStack
let host: Namespace
let container: Namespace
let hostsFile: string

beforeEach(() => {
  resources = new DisposableStack()
  hostsFile = join(resources.use(temporaryDir()).path, 'hosts')
  writeFileSync(hostsFile, '127.0.0.1 localhost\n')
  host = new Namespace(1, resources)
  container = new Namespace(2, resources)
  host.connectTo(container)
})
afterEach(() => resources.dispose())

/** Responds with `text` and the client's address. Call it in the namespace. */
function listen(hostname: string, port: number, text: string) {
  const open = (one: Bun.Socket) => void one.end(`${text} ${one.remoteAddress}`)
  const server = Bun.listen({ hostname, port, socket: { open, data: () => undefined } })
  return { port: server.port, [Symbol.dispose]: () => server.stop(true) }
}

/** One run of fnd, which starts or adopts the container. */
function startNode(role: ContainerRole, known: readonly ServiceName[] = names): Disposable {
  const node = resources.use(new DisposableStack())
  const deps = {
    appId: 'shop',
    table: node.use(
      host.enter(() => new Table(hostTable(`fnd-${crypto.randomUUID()}`, 63, 'rewrite'))),
    ),
    foreignTtl: 63,
    clock: systemClock,
    hostsFile: `${hostsFile}-of-processes`,
    listen: ({ host, name }: NamedPort) => listen(host, 0, name),
    isOpen: () => expect.unreachable(),
    surroundings: () => readSurroundings([], []),
    onEmpty: () => undefined,
    onFailure: () => expect.unreachable(),
  }
  const app = node.use(
    new LocalApp(deps, {
      appName: 'shop',
      names: known,
      admittedBy: [],
      allowedHost: [],
      hosts: '',
    }),
  )
  const files = { hostsFile, resolverFile: `${hostsFile}-resolver` }
  const network = { address: container.address, ...files, enter: container.enter.bind(container) }
  host.enter(() => app.addContainer(network, role))
  return node
}

const addresses = () => Object.fromEntries(addedNamesOf(readFileSync(hostsFile, 'utf8')))

test("fnd's listeners for other services do not count as the container's ports", async () => {
  const own = container.enter(reachablePorts)
  startNode(web)
  expect(await container.run(`ss -Hltn src ${dbAddress}`)).toContain(`${dbAddress}:`)
  expect(container.enter(reachablePorts)).toEqual(own)
})

test("only a server's own name is on loopback, and no interface has the others", async () => {
  startNode(web)
  expect(addresses()).toEqual({ db: dbAddress, web: '127.2.2.2', group: groupAddress })
  expect(await container.read(dbAddress, 5432)).toBe(`db ${container.address}`)
  expect(await container.read(groupAddress, 5432)).toBe(`group ${container.address}`)
  expect(await container.read('127.2.2.2', 5432)).toBe('web 127.0.0.1')
  expect(await container.run('ip address')).not.toContain('10.251.')
})

test('for a worker or a command, its own service is another machine', () => {
  startNode({ fnId: 'WEB' })
  expect(addresses().web).toBe(webAddress)
})

test("nothing that is sent to a sibling reaches the container's own servers", async () => {
  const node = startNode(web)
  resources.use(container.enter(() => listen('0.0.0.0', 7000, 'own')))
  const received: string[] = []
  const socket = { data: (_: unknown, bytes: Buffer) => void received.push(String(bytes)) }
  const server = await container.enter(() =>
    Bun.udpSocket({ hostname: '0.0.0.0', port: 7000, socket }),
  )
  resources.defer(() => server.close())
  const expectClosed = async () => {
    for (const address of [dbAddress, '10.251.248.9']) {
      expect(await container.read(address, 7000)).toBe('refused')
      const ask = `exec 3<> /dev/udp/${address}/7000; echo sibling >&3; timeout 30 cat <&3`
      expect(await container.run(ask)).toContain('Connection refused')
    }
  }
  await expectClosed()
  node[Symbol.dispose]()
  await expectClosed()
  await container.run('echo -n own > /dev/udp/127.0.0.1/7000')
  await until(() => received.length > 0, 'a datagram arrives')
  expect(received).toEqual(['own'])
})

test('not even the host reaches those addresses, by a route through the container', async () => {
  startNode(web)
  resources.use(container.enter(() => listen('0.0.0.0', 7000, 'own')))
  host.configure(`route add 10.251.248.0/22 via ${container.address}`)
  await until(async () => (await host.read(container.address, 7000)).startsWith('own'), 'the link')
  const listening = await container.run(`ss -Hltn src ${dbAddress}`)
  const relayPort = Number(/\d:(\d+)/.exec(listening)?.[1])
  expect(relayPort).toBeGreaterThan(0)
  const results = [relayPort, 5432, 7000].map(port => host.read(dbAddress, port, 2))
  expect(await Promise.all(results)).toEqual(['', '', ''])
})

test('a container keeps its addresses when fnd restarts', async () => {
  startNode(web)[Symbol.dispose]()
  const before = addresses()
  startNode(web)
  expect(addresses()).toEqual(before)
  expect(await container.read(dbAddress, 5432)).toStartWith('db ')
})

test('a container that has known only its own name gets the range for later services', () => {
  startNode(
    web,
    names.filter(({ name }) => name === 'web'),
  )[Symbol.dispose]()
  startNode(web)
  expect(addresses().db).toBe(dbAddress)
})

test('a container of an earlier release keeps loopback, also for later services', async () => {
  writeFileSync(hostsFile, '127.1.1.1 db # fnd\n127.2.2.2 web # fnd\n')
  for (let restarts = 0; restarts < 2; restarts++) {
    using _ = startNode(web)
    expect(addresses()).toEqual({ db: '127.1.1.1', web: '127.2.2.2', group: '127.3.3.3' })
    expect(await container.read('127.1.1.1', 5432)).toBe('db 127.0.0.1')
  }
})

test("the subnet avoids the routes of any table, and the container's name servers", async () => {
  host.configure('route add 10.251.0.0/16 dev eth0', 'route add 10.250.249.0/24 dev eth0 table 52')
  container.configure('route add 10.249.0.0/16 dev eth0')
  writeFileSync(`${hostsFile}-resolver`, 'nameserver 10.248.248.53\n')
  const own = container.enter(reachablePorts)
  startNode(web)
  const moved = dbAddress.replace('10.251.', '10.247.')
  expect(addresses().db).toBe(moved)
  expect(await container.read(moved, 5432)).toBe(`db ${container.address}`)
  expect(container.enter(reachablePorts)).toEqual(own)
})

test('a server that binds to the address of its container can be reached', () => {
  startNode(web)
  resources.use(container.enter(() => listen(container.address, 7000, 'own')))
  expect(container.enter(reachablePorts)).toContain(7000)
})

test('a running container keeps its subnet when the host gets a route to it', () => {
  startNode(web)[Symbol.dispose]()
  host.configure('route add 10.251.0.0/16 dev eth0')
  startNode(web)
  expect(addresses().db).toBe(dbAddress)
})

test('a running container keeps the route and the addresses that it has', async () => {
  container.configure(`route add local 247.0.0.0/8 dev lo src ${container.address}`)
  // The alias `old` has passed to another service, so its loopback address proves nothing.
  writeFileSync(hostsFile, '247.1.1.1 db # fnd\n127.2.2.2 web # fnd\n127.3.3.3 old # fnd\n')
  const own = container.enter(reachablePorts)
  for (let restarts = 0; restarts < 2; restarts++) {
    using _ = startNode(web)
    const { group = '', ...kept } = addresses()
    expect(kept).toEqual({ db: '247.1.1.1', web: '127.2.2.2' })
    expect(group).toStartWith('247.')
    expect(await container.read('247.1.1.1', 5432)).toBe(`db ${container.address}`)
    expect(await container.read(group, 5432)).toBe(`group ${container.address}`)
    expect(container.enter(reachablePorts)).toEqual(own)
  }
})

test.each([true, false])(
  'UDP, ping and DNS get outside only with outbound: %p',
  async hasOutbound => {
    const sources = { own: () => '192.0.2.99', outside: () => expect.unreachable() }
    const data = async (
      socket: Bun.udp.Socket<'buffer'>,
      query: Buffer,
      port: number,
      to: string,
    ) => void socket.send((await respondTo(query, sources)) ?? '', port, to)
    const nameServer = await Bun.udpSocket({ hostname: '127.0.0.1', socket: { data } })
    resources.defer(() => nameServer.close())
    resources.adopt(getServers(), setServers)
    setServers([`127.0.0.1:${nameServer.port}`])
    startNode({ ...web, opensAnyPort: true, hasOutbound })

    const lookUp = (name: string) => container.run(`busybox nslookup -type=a ${name} 127.0.0.11`)
    expect(await lookUp('db.')).toContain(dbAddress)
    expect(await lookUp('mail.test')).toContain(hasOutbound ? '192.0.2.99' : 'NXDOMAIN')
    for (const line of [`echo > /dev/udp/${host.address}/9`, `busybox ping -c 1 ${host.address}`])
      expect((await container.run(line)).includes('not permitted'), line).toBe(!hasOutbound)
  },
)
