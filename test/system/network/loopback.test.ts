/** A host with `route_localnet`, and a neighbour on its link. Both are network namespaces. */
import { afterEach, beforeEach, expect, test } from 'bun:test'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Namespace } from './namespace.ts'

const port = 8080
let resources: DisposableStack
let host: Namespace
let neighbour: Namespace

beforeEach(async () => {
  resources = new DisposableStack()
  host = new Namespace(1, resources)
  neighbour = new Namespace(2, resources)
  host.connectTo(neighbour)
  neighbour.configure(
    'link set lo down',
    'address flush dev lo',
    `route add default via ${host.address}`,
  )
  for (const one of [host, neighbour]) await one.run('sysctl -w net.ipv4.conf.all.route_localnet=1')
})
afterEach(() => resources.dispose())

/** Returns the HTTP status, which is 000 without a response. */
const statusAt = (from: Namespace, address: string) =>
  from.run(`curl -s --noproxy '*' -m 3 -o /dev/null -w '%{http_code}' http://${address}/healthz`)

async function startFnd(...prefix: string[]): Promise<Fnd> {
  const fnd = new Fnd({ FND_LISTEN: `127.0.0.1:${port}` })
  host.enter(() => fnd.launch([...prefix, binary]))
  await until(async () => (await statusAt(host, `127.0.0.1:${port}`)) === '200', 'fnd listens')
  return fnd
}

const doctorOf = (fnd: Fnd) =>
  host.run(`FND_URL=http://127.0.0.1:${port} FND_TOKEN=${fnd.token} ${binary} doctor`)

test("a neighbour reaches nothing on loopback, except by the operator's forwarding", async () => {
  await using fnd = await startFnd()
  await host.run(`nft 'table ip operator { chain in { type nat hook prerouting priority dstnat;
    tcp dport 80 dnat to 127.0.0.1:${port}; }; }'`)
  await until(async () => (await statusAt(neighbour, host.address)) === '200', 'the forwarding')
  expect(await statusAt(neighbour, `127.0.0.1:${port}`)).toBe('000')
  expect(await doctorOf(fnd)).not.toContain('route_localnet')

  const received: string[] = []
  const socket = { data: (_: unknown, bytes: Buffer) => void received.push(String(bytes)) }
  const server = await host.enter(() => Bun.udpSocket({ hostname: '0.0.0.0', port: 7000, socket }))
  resources.defer(() => server.close())
  await neighbour.run(
    `for to in 127.5.5.5 ${host.address}; do echo -n $to > /dev/udp/$to/7000; done`,
  )
  await until(() => received.includes(host.address), 'the second datagram arrives')
  expect(received).toEqual([host.address])
})

test("WSL's mirrored loopback is no neighbour", async () => {
  host.configure('link set eth0 down', 'link set eth0 name loopback0', 'link set loopback0 up')
  await using _ = await startFnd()
  await until(async () => (await statusAt(neighbour, `127.0.0.1:${port}`)) === '200', 'a response')
})

test('without its firewall, doctor names the setting, and its hint closes the gap', async () => {
  await using fnd = await startFnd('setpriv', '--bounding-set', '-net_admin')
  await until(async () => (await statusAt(neighbour, `127.0.0.1:${port}`)) === '200', 'a response')
  const report = (await doctorOf(fnd)).replace(/\s+/g, ' ')
  expect(report).toContain('route_localnet is set for all')
  await host.run(/sysctl -w( \S+route_localnet=0)+/.exec(report)?.[0] ?? expect.unreachable())
  expect(await statusAt(neighbour, `127.0.0.1:${port}`)).toBe('000')
  expect(await doctorOf(fnd)).not.toContain('route_localnet')
})
