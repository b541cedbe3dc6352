/**
 * Datagrams through the real rules. The host and the containers are network namespaces of this
 * process, joined by a bridge and with no route to the machine's network.
 */
import { afterEach, beforeEach, expect, test } from 'bun:test'
import { join } from 'node:path'
import { systemClock } from '../../../src/base/time/clock.ts'
import { readConfig } from '../../../src/config/config.ts'
import { Table } from '../../../src/linux/nftables/table.ts'
import { publishedSource } from '../../../src/model/network/published-ports.ts'
import { hostTable } from '../../../src/network/host-rules.ts'
import { LocalApp } from '../../../src/network/local-app.ts'
import { ClientSource } from '../../../src/ports/published/client-source.ts'
import { startConnection } from '../../../src/ports/published/server-sockets.ts'
import { closeSocket, Datagrams } from '../../../src/ports/published/sockets.ts'
import { temporaryDir } from '../../store/sample.ts'
import { until } from '../../until.ts'
import { Namespace } from './namespace.ts'

const foreignTtl = 63
const [uidOfA, uidOfB] = [70_001, 70_002]
let resources: DisposableStack
let host: Namespace

beforeEach(() => {
  resources = new DisposableStack()
  host = new Namespace(1, resources)
  host.configure('link add br0 up type bridge', `address add ${host.address}/24 dev br0`)
})
afterEach(() => resources.dispose())

function createContainer(number: number): Namespace {
  const container = new Namespace(number, resources)
  const peer = `peer name eth0 netns /proc/${process.pid}/fd/${container.fd}`
  host.configure(`link add veth${number} up master br0 type veth ${peer}`)
  container.configure(`address add ${container.address}/24 dev eth0`, 'link set eth0 up')
  return container
}

/** The firewall of one run of fnd, with two apps. */
function startNode() {
  const node = resources.use(new DisposableStack())
  const dir = node.use(temporaryDir())
  const definition = hostTable(`fnd-${crypto.randomUUID()}`, foreignTtl, 'rewrite')
  const table = node.use(host.enter(() => new Table(definition)))
  const openApp = (appId: string) => {
    const deps = {
      appId,
      table,
      foreignTtl,
      clock: systemClock,
      hostsFile: join(dir.path, appId),
      listen: () => expect.unreachable(),
      isOpen: () => expect.unreachable(),
      surroundings: () => ({ used: [], pools: [] }),
      onEmpty: () => undefined,
      onFailure: () => expect.unreachable(),
    }
    return node.use(
      new LocalApp(deps, { appName: appId, names: [], admittedBy: [], allowedHost: [], hosts: '' }),
    )
  }
  return { a: openApp('a'), b: openApp('b'), stop: () => node.dispose() }
}

const add = (app: LocalApp, container: Namespace) => host.enter(() => app.addContainer(container))

/** A container, or the uid of a process on the host. */
type Sender = Namespace | number

/** Both senders go on until several datagrams have arrived, since a new link may lose the first. */
async function expectAccess(target: Namespace, senders: { refused: Sender; admitted: Sender }) {
  const received: string[] = []
  const { port } = await target.openSocket(0, received)
  const sendAll = async () => {
    for (const [name, from] of Object.entries(senders)) {
      const socket = await (typeof from === 'number' ? host.openSocket(from) : from.openSocket())
      try {
        socket.send(name, port, target.address)
      } catch (cause) {
        // The kernel tells a local sender that a rule has dropped its datagram.
        if (name === 'admitted' || Object(cause).code !== 'EPERM') throw cause
      }
    }
    return received.length >= 5
  }
  await until(sendAll, 'the admitted datagrams arrive')
  expect([...new Set(received)]).toEqual(['admitted'])
}

test("a process reaches only its own app's container", async () => {
  const { a, b } = startNode()
  const target = createContainer(2)
  add(a, target)
  a.addProcess(uidOfA)
  b.addProcess(uidOfB)
  await expectAccess(target, { refused: uidOfB, admitted: uidOfA })
})

test('a process stays confined when its predecessor with the same uid is released', async () => {
  const { a, b } = startNode()
  const target = createContainer(2)
  add(a, target)
  const predecessor = b.addProcess(uidOfB)
  b.addProcess(uidOfB)
  predecessor[Symbol.dispose]()
  await expectAccess(target, { refused: uidOfB, admitted: 0 })
})

test('an address that is reused before its release belongs to the new app', async () => {
  const { a, b } = startNode()
  a.addProcess(uidOfA)
  b.addProcess(uidOfB)
  const [sibling, reused] = [createContainer(2), createContainer(3)]
  add(a, sibling)
  const exited = add(a, new Namespace(3, resources))
  add(b, reused)
  await expectAccess(reused, { refused: uidOfA, admitted: uidOfB })
  exited[Symbol.dispose]()
  await expectAccess(reused, { refused: uidOfA, admitted: uidOfB })
  await expectAccess(sibling, { refused: reused, admitted: uidOfA })
})

test('a container keeps its peers without fnd, and forgets them at its adoption', async () => {
  const [target, second, third] = [createContainer(2), createContainer(3), createContainer(4)]
  const first = startNode()
  add(first.a, target)
  add(first.a, second)
  add(first.b, third)
  await expectAccess(target, { refused: third, admitted: second })
  first.stop()
  await expectAccess(target, { refused: third, admitted: second })
  // The two addresses have changed hands meanwhile.
  const { a, b } = startNode()
  add(a, target)
  add(b, second)
  add(a, third)
  await expectAccess(target, { refused: second, admitted: third })
})

test('a container without a default route responds to the clients of published ports', async () => {
  const container = createContainer(2)
  host.configure('link set lo up')
  add(startNode().a, container)
  const server = await container.enter(() =>
    Bun.udpSocket({
      hostname: container.address,
      socket: { data: (socket, _, port, address) => void socket.send(address, port, address) },
    }),
  )
  resources.defer(() => server.close())
  const read = readConfig({}, { FND_DATA: '/nowhere', DOCKER_HOST: 'unix:///nowhere' })
  if (!read.ok) throw new Error(read.errors.join())
  const fd = host.enter(() => {
    const source = new ClientSource(read.config).choose(container.address, []) ?? ''
    return startConnection('udp', source, { host: container.address, port: server.port }) ?? -1
  })
  resources.defer(() => closeSocket(fd))
  const datagrams = new Datagrams()
  datagrams.send(fd, Buffer.from('who am I'))
  expect(String(await until(() => datagrams.receive(fd), 'a response'))).toBe(publishedSource)
})
