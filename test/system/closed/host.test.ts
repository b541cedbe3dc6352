/**
 * What an app reaches of its host, and what reaches the app's ports, with default settings. The
 * host is this test's own network, and a second namespace plays the other machines.
 */

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { networkInterfaces } from 'node:os'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { $ } from 'bun'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { withClosedHost } from '../../launcher.ts'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { Namespace } from '../network/namespace.ts'
import { probeFunction, probeProcess, probeService } from './probe.ts'

const metadata = ['169.254.77.2', '100.100.100.200', 'fd00:ec2::254'] as const
const ours = ['192.0.2.1', '2001:db8::1'] as const
const theirs = ['192.0.2.2', '2001:db8::2'] as const
const protocols = ['tcp', 'udp']
const resources = new AsyncDisposableStack()
let fnd: Fnd
let user: Workspace
let host: Probe
let neighbour: Probe

function probeOf(ask: (line: string) => Promise<string>) {
  const send = async (request: object) => JSON.parse(await ask(JSON.stringify(request)))
  return {
    serve: (protocol: string, host: string, port = 0) =>
      send({ action: 'serve', protocol, host, port }),
    reach: (protocol: string, host: string, port: number, more = {}) =>
      send({ action: 'reach', protocol, host, port, ...more }),
    received: () => send({ action: 'received' }),
  }
}
type Probe = ReturnType<typeof probeOf>

function startProbe(): Probe {
  const child = resources.use(Bun.spawn([process.execPath, '-e', probeProcess], { stdin: 'pipe' }))
  const lines = createInterface(Readable.fromWeb(child.stdout))[Symbol.asyncIterator]()
  return probeOf(async line => {
    child.stdin.write(`${line}\n`)
    return (await lines.next()).value ?? expect.unreachable()
  })
}

const instanceOf = (name: string): Probe =>
  probeOf(body =>
    user.get(`/t/${name}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body,
    }),
  )

async function deploy(app: string): Promise<void> {
  await user.ok(`deploy probe.cjs --app ${app} --name fn --max-instances 1 --idle-timeout 600`)
  await user.ok(`deploy web --app ${app} --name web`)
}

beforeAll(async () => {
  // The stand-ins have the addresses of real metadata services, so no other route may exist.
  expect(Object.keys(networkInterfaces())).toEqual(['lo'])
  const other = new Namespace(2, resources.use(new DisposableStack()))
  await $`ip link add eth0 up type veth peer name eth0 netns /proc/${process.pid}/fd/${other.fd}`
  await $`ip address add ${ours[0]}/24 dev eth0; ip address add ${ours[1]}/64 dev eth0 nodad`
  other.configure(
    'link set lo up',
    'link set eth0 up',
    `address add ${theirs[0]}/24 dev eth0`,
    `address add ${theirs[1]}/64 dev eth0 nodad`,
    ...metadata.map(one => `address add ${one} dev eth0${one.includes(':') ? ' nodad' : ''}`),
    `route add default via ${ours[0]}`,
  )
  for (const one of metadata)
    await $`ip route add ${one} via ${theirs[Number(one.includes(':'))]} dev eth0`
  await $`sysctl -qw net.ipv4.ip_forward=1 net.ipv4.icmp_ratelimit=0 net.ipv6.icmp.ratelimit=0`
  host = startProbe()
  neighbour = other.enter(startProbe)
  const daemon = resources.use(await Daemon.start({ bridge: true }))
  const run = `#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\nsh -c "$HTTP_X_COMMAND" 2>&1`
  await makeServiceImage(daemon.docker, 'httpd', 'box:1', [], { '/www/cgi-bin/run': run })
  const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }
  fnd = resources.use(await Fnd.start({ ...env, ...withClosedHost }))
  resources.defer(async () => void (await fnd.stop()))
  user = resources.use(
    new Workspace(fnd, {
      'probe.cjs': probeFunction,
      'web/server.cjs': probeService,
      'web/Procfile': 'web: node server.cjs\n',
      'eager/server.cjs': `require('node:net').connect(process.env.DB_PORT, '127.0.0.1', () =>
        require('node:http').createServer((_, response) => response.end('up'))
          .listen(process.env.PORT))`,
      'eager/Procfile': 'web: node server.cjs\n',
    }),
  )
  await deploy('shop')
  await deploy('blog')
}, 240_000)

afterAll(() => resources.disposeAsync(), 120_000)

const logsHave = (name: string, text: string) =>
  until(async () => (await user.run(`logs ${name}`)).stdout.includes(text), `${name} logs ${text}`)

describe.each(['fn', 'web'])('the instance of shop/%s', name => {
  const app = instanceOf(`shop/${name}`)

  test.each(protocols)("does not reach the host's %s servers on loopback", async protocol => {
    for (const [bound, address] of [
      ['127.0.0.1', '127.0.0.1'],
      ['127.0.0.1', '::ffff:127.0.0.1'],
      ['127.0.0.1', '0.0.0.0'],
      ['127.0.0.9', '127.0.0.9'],
      ['::1', '::1'],
      ['::', '127.0.0.1'],
    ] as const) {
      const port = await host.serve(protocol, bound)
      expect(await host.reach(protocol, address, port)).toBe('open')
      expect(`${address} ${await app.reach(protocol, address, port)}`).toBe(`${address} closed`)
    }
  })

  test('cannot pass for a local client of a server on all addresses', async () => {
    const port = await host.serve('tcp', '0.0.0.0')
    expect(await app.reach('tcp', ours[0], port)).toBe('open')
    expect(await app.reach('tcp', ours[0], port, { from: '127.0.0.1' })).toBe('closed')
  })

  test("gains nothing by binding the number of the host's port at another address", async () => {
    const port = await host.serve('udp', '127.0.0.1')
    expect(await app.serve('udp', '127.0.0.2', port)).toBe(port)
    expect(await app.reach('udp', '127.0.0.2', port)).toBe('open')
    expect(await app.reach('udp', '127.0.0.1', port)).toBe('closed')
    expect(await app.serve('udp', '127.0.0.1', 123)).toBe('EACCES')
  })

  test('does not reach a metadata address, but other machines and fnd', async () => {
    for (const address of metadata) {
      const [tcp, udp] = [
        await neighbour.serve('tcp', address),
        await neighbour.serve('udp', address),
      ]
      expect(await host.reach('tcp', address, tcp)).toBe('open')
      expect(await app.reach('tcp', address, tcp)).toBe('closed')
      expect(await app.reach('udp', address, udp)).toBe('dropped')
    }
    await logsHave(`shop/${name}`, 'fnd apps update shop --allow-host metadata')
    for (const protocol of protocols)
      for (const address of theirs)
        expect(await app.reach(protocol, address, await neighbour.serve(protocol, address))).toBe(
          'open',
        )
  })

  test.each(protocols)('keeps its %s ports to its app and the host', async protocol => {
    const sibling = instanceOf(`shop/${name === 'fn' ? 'web' : 'fn'}`)
    const stranger = instanceOf('blog/web')
    for (const [bound, ...addresses] of [
      ['127.0.0.1', '127.0.0.1'],
      ['::1', '::1'],
      ['0.0.0.0', '127.0.0.1', ours[0]],
      ['::', '127.0.0.1', '::1', ...ours],
      [ours[0], ours[0]],
    ] as const) {
      const port = await app.serve(protocol, bound)
      for (const address of addresses) {
        const what = `${address} of ${bound}`
        for (const client of [app, sibling, host])
          expect(await client.reach(protocol, address, port), what).toBe('open')
        expect(await stranger.reach(protocol, address, port), what).toBeOneOf(['closed', 'dropped'])
        if (!ours.some(one => one === address)) continue
        const result = await neighbour.reach(protocol, address, port, { text: 'from outside' })
        expect(result, what).toBe('closed')
      }
    }
    expect(await app.received()).not.toContain('from outside')
  })

  test('closes a UDP port of its own choice to other machines', async () => {
    const port = await app.serve('udp', '0.0.0.0', name === 'fn' ? 7001 : 7002)
    expect(await app.reach('udp', '127.0.0.1', port)).toBe('open')
    expect(await neighbour.reach('udp', ours[0], port)).toBe('closed')
  })
})

test("an app reaches fnd's port, its Redis and a resolver, but not the peers' port", async () => {
  const code = `export default async () => {
    const tries = await Promise.allSettled([
      fetch(process.env.FND_URL + '/healthz'),
      new Bun.RedisClient(process.env.REDIS_URL, { maxRetries: 0 }).ping(),
    ])
    return tries.map(one => one.status).join()
  }`
  user.write({ 'own.ts': code })
  await user.ok('apps create own')
  await user.ok('redis enable own')
  await user.ok('deploy own.ts --app own')
  expect(await user.get('/t/own/own')).toBe('fulfilled,fulfilled')
  const app = instanceOf('shop/fn')
  await host.serve('udp', '127.0.0.53', 53)
  await neighbour.serve('udp', metadata[0], 53)
  for (const address of ['127.0.0.53', metadata[0]])
    expect(await app.reach('udp', address, 53)).toBe('open')
  const peerPort = Number(/"listener":"peers".*?"port":(\d+)/.exec(fnd.logText())?.[1])
  expect(await app.reach('tcp', '127.0.0.1', peerPort)).toBe('closed')
})

test('apps of two servers reach their Redis, although their volumes share a uid', async () => {
  await using second = await Fnd.start(withClosedHost)
  const files = { 'count.ts': "export default () => Bun.redis.incr('calls')" }
  using other = new Workspace(second, files)
  user.write(files)
  for (const owner of [user, other]) {
    await owner.ok('apps create twin')
    await owner.ok('redis enable twin')
    await owner.ok('deploy count.ts --app twin --volume /data --idle-timeout 600')
    expect(await owner.get('/t/twin/count')).toBe('1')
  }
  await user.ok('restart twin/count')
  expect(await user.get('/t/twin/count')).toBe('2')
})

test('the command in the log opens a port at once, and an empty list closes it', async () => {
  await deploy('crm')
  const app = instanceOf('crm/web')
  const [first, second] = [await host.serve('tcp', '127.0.0.1'), await host.serve('tcp', '::1')]
  const cloud = await neighbour.serve('tcp', metadata[0])
  const results = async () => [
    await app.reach('tcp', '127.0.0.1', first),
    await app.reach('tcp', '::1', second),
    await app.reach('tcp', metadata[0], cloud),
  ]
  expect(await app.reach('tcp', '127.0.0.1', 9)).toBe('closed')
  expect(await app.reach('tcp', '127.0.0.1', first)).toBe('closed')
  await logsHave('crm/web', `fnd apps update crm --allow-host ${first}`)
  // No server has that port, so allowing it would not help.
  expect((await user.run('logs crm/web')).stdout).not.toContain('port 9 ')
  await user.ok(`apps update crm --allow-host ${first}`)
  expect(await results()).toEqual(['open', 'closed', 'closed'])
  await logsHave('crm/web', `fnd apps update crm --allow-host ${first},${second}`)
  await user.ok('apps update crm --allow-host metadata')
  expect(await results()).toEqual(['closed', 'closed', 'open'])
  await user.ok('apps update crm --allow-host all')
  expect(await results()).toEqual(['open', 'open', 'open'])
  const other = await instanceOf('shop/web').serve('tcp', '127.0.0.1')
  expect(await app.reach('tcp', '127.0.0.1', other)).toBe('closed')
  await user.ok('apps update crm --allow-host=')
  expect(await results()).toEqual(['closed', 'closed', 'closed'])
})

test('a first deploy that needs the host says how to create its app', async () => {
  const port = await host.serve('tcp', '127.0.0.1')
  const line = `deploy eager --app erp --name web --config DB_PORT=${port}`
  const failed = await user.run(line)
  expect(failed.code).toBe(1)
  const hint = `hint: it may not reach the host; an admin can allow that with: fnd apps create erp`
  expect(failed.stderr).toContain(`${hint} --allow-host ${port}`)
  user.write({ 'eager.mjs': `await fetch('http://127.0.0.1:${port}'); export default () => 1` })
  expect(await user.fails('deploy eager.mjs --app erp')).toContain(hint)
  await user.ok(`apps create erp --allow-host ${port}`)
  await user.ok(line)
  expect(await user.get('/t/erp/web')).toBe('up')
  const { stderr } = await user.run('export out --app erp')
  expect(stderr).toContain(`not exported: --allow-host ${port} of erp`)
  expect(await Bun.file(`${user.dir}/out/erp/app.yaml`).text()).not.toContain('allow-host')
})

test('neither Multipath TCP nor a socket without bind gets past the rules', async () => {
  const script = `
import socket, sys
def reach(protocol, port):
    try:
        client = socket.socket(socket.AF_INET, socket.SOCK_STREAM, protocol)
        client.connect(('127.0.0.1', port))
        return 'open'
    except OSError:
        return 'closed'
server = socket.socket()
server.listen()
print(reach(0, server.getsockname()[1]), reach(socket.IPPROTO_MPTCP, int(sys.argv[1])))`
  const port = await host.serve('tcp', '127.0.0.1')
  const { stdout } = await user.run(`exec shop/web -- python3 - ${port}`, { stdin: script })
  expect(stdout).toBe('open closed\n')
})

test.each([
  ['AF_INET', 0],
  ['AF_INET6', 1],
] as const)('a socket of %s that only sendto has bound gets only responses', async (family, at) => {
  const script = `
import socket, sys
client = socket.socket(socket.${family}, socket.SOCK_DGRAM)
server = (sys.argv[1], int(sys.argv[2]))
client.sendto(b'first', server)
client.recv(100)
client.sendto(b'port %d' % client.getsockname()[1], server)
client.recv(100)
while True:
    text, peer = client.recvfrom(100)
    client.sendto(b'open', peer)
    if text == b'end': break
client.sendto(b'last', server)
print(client.recv(100).decode())`
  const server = await neighbour.serve('udp', theirs[at])
  const earlier = (await neighbour.received()).length
  const command = user.run(`exec shop/web -- python3 - ${theirs[at]} ${server}`, { stdin: script })
  await until(async () => (await neighbour.received()).length === earlier + 2, 'it has a port')
  const port = Number((await neighbour.received()).at(-1).replace('port ', ''))
  await until(async () => (await neighbour.reach('udp', ours[at], port)) === 'closed', 'it closes')
  expect(await host.reach('udp', ours[at], port, { text: 'end' })).toBe('open')
  expect((await command).stdout).toBe('open\n')
})

test('a port that an instance has closed is free for the host again', async () => {
  const code = `import { createSocket } from 'node:dgram'
    export default () => new Promise(resolve => {
      const socket = createSocket('udp4').bind(7003, () => socket.close(() => resolve('closed')))
    })`
  user.write({ 'brief.ts': code })
  await user.ok('deploy brief.ts --app shop --idle-timeout 600')
  expect(await user.get('/t/shop/brief')).toBe('closed')
  await host.serve('udp', '0.0.0.0', 7003)
  await until(async () => (await neighbour.reach('udp', ours[0], 7003)) === 'open', 'it is open')
  expect(await instanceOf('shop/fn').reach('udp', '127.0.0.1', 7003)).toBe('closed')
})

test('a container reaches a metadata address only if its app may', async () => {
  await user.ok('deploy --image box:1 --pull never --mode service --port 8080 --app box --name web')
  const read = async (address: string) => {
    const command = `nc -w 10 ${address} ${await neighbour.serve('tcp', address)} < /dev/null`
    return user.get('/t/box/web/cgi-bin/run', { headers: { 'x-command': command } })
  }
  expect(await read(theirs[0])).toBe('open')
  expect(await read(metadata[0])).toContain('refused')
  await logsHave('box/web', 'fnd apps update box --allow-host metadata')
  await user.ok('apps update box --allow-host metadata')
  expect(await read(metadata[0])).toBe('open')
})
