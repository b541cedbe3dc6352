/** A proxy in `front`, a database in the internal network `back`, and an API in both. */
import { expect, test } from 'bun:test'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { startDaemons, startDockerCluster } from '../docker/cluster.ts'
import { Daemon } from '../docker/daemon.ts'
import { MountingStack, makeShellImage, shellService } from './mounting-stack.ts'

const page = 'hello from httpd'
const waitMs = 60_000
const top = { volumes: { rows: null }, networks: { front: null, back: { internal: true } } }
const db = shellService(['rows:/data'], {
  'x-fnd': { tcp: [5432], host: 'db.shop.localhost' },
  command: `sh -c 'httpd -p 5432 -h /www; exec httpd -f -p 8080 -h /www'`,
})
const services = {
  proxy: shellService(['/cache'], { networks: ['front'] }),
  api: shellService(['/cache'], { networks: ['front', 'back'], depends_on: ['db'] }),
  db: { ...db, networks: { back: { aliases: ['store'] } } },
}

/** Returns a line of shell that prints those of the addresses at which the page is served. */
function probe(addresses: readonly string[]): string {
  const fetchPage = `timeout 10 wget -qO- http://$a/ 2> /dev/null | grep -q '${page}'`
  const loop = `for a in ${addresses.join(' ')}; do ${fetchPage} && echo $a; done`
  // Without a name server, an unknown name fails at once.
  return `echo nameserver 127.0.0.1 > /etc/resolv.conf; ${loop}; true`
}

async function reachedFrom(stack: MountingStack, name: string, addresses: readonly string[]) {
  return (await stack.sh(name, probe(addresses))).split('\n').filter(Boolean)
}

async function privateAddressOf(stack: MountingStack): Promise<string> {
  return (await stack.json('fns show shop/db')).tcp[0].address
}

// With userns-remap, recent kernels allow only NAT, and no changes to packets.
test.each([false, true])(
  'a running stack gets its networks with a deploy, and keeps them without fnd (userns-remap: %p)',
  async isRemapped => {
    await using daemon = await Daemon.start({ bridge: true, isRemapped })
    await makeShellImage(daemon.docker)
    await using fnd = await Fnd.start({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' })
    using stack = new MountingStack(fnd, 'shop')
    const plain = Object.entries(services).map(([name, one]) => [name, { ...one, networks: [] }])
    await stack.deploy(Object.fromEntries(plain), { top })
    const gateway = await stack.sh('db', `ip route | awk '/default/ { print $3 }'`)
    using outside = Bun.serve({ hostname: gateway, port: 0, fetch: () => new Response(page) })
    const host = `${gateway}:${outside.port}`
    const addressOf = (name: string) => stack.sh(name, 'hostname -i')
    const waysToDb = async () => [
      'db:5432',
      'db:8080',
      `${await stack.sh('api', `awk '$2 == "db" { print $1 }' /etc/hosts`)}:5432`,
      await privateAddressOf(stack),
      `${await addressOf('db')}:5432`,
    ]
    expect(await reachedFrom(stack, 'proxy', await waysToDb())).toEqual(await waysToDb())
    expect(await reachedFrom(stack, 'db', [host])).toEqual([host])

    // The deploy fails unless this job reaches the database, and not the host.
    const check = `test "$(${probe(['db:5432', host])})" = db:5432`.replaceAll('$', '$$$$')
    const job = { ...services.db, volumes: [], networks: ['back'], depends_on: ['db'] }
    const migrate = { ...job, command: ['sh', '-c', check], 'x-fnd': { run_once: true } }
    await stack.deploy({ ...services, migrate }, { top })
    const toDb = [...(await waysToDb()), 'store:5432']
    const toApi = ['api:8080', `${await addressOf('api')}:8080`]
    const fromDb = [...toApi, host, 'proxy:8080', `${await addressOf('proxy')}:8080`]
    const expectSeparated = async () => {
      expect(await reachedFrom(stack, 'api', [...toDb, host])).toEqual([...toDb, host])
      expect(await reachedFrom(stack, 'proxy', [...toApi, ...toDb])).toEqual(toApi)
      expect(await reachedFrom(stack, 'db', fromDb)).toEqual(toApi)
    }
    await expectSeparated()
    expect(await stack.sh('proxy', 'cat /etc/hosts')).not.toMatch(/ (?:db|store|fnd-db) /)
    const lookUp = (name: string, other: string) =>
      stack.sh(name, `nslookup -type=a ${other}. 127.0.0.11`)
    expect(await lookUp('proxy', 'db')).toContain('NXDOMAIN')
    expect(await lookUp('db', 'api')).toContain('Address: 10.')
    // The server sees the client's own address only on the direct path.
    const whoAmI = `wget -qO- --header 'X-Line: echo $REMOTE_ADDR' http://db:5432/cgi-bin/sh`
    const api = await addressOf('api')
    await until(
      async () => (await stack.sh('api', whoAmI)).includes(api),
      'the direct path',
      waitMs,
    )

    const exec = async (name: string, addresses: string[]) =>
      (await stack.run(`exec shop/${name} -- sh`, { stdin: probe(addresses) })).stdout
    expect(await exec('proxy', ['api:8080', ...toDb])).toBe('api:8080\n')
    expect(await exec('db', ['api:8080', host])).toBe('api:8080\n')

    const containers = { db: await addressOf('db'), proxy: await addressOf('proxy') }
    await fnd.stop('SIGKILL')
    const withoutFnd = async (name: keyof typeof containers, addresses: string[]) => {
      const headers = { 'x-line': probe(addresses) }
      return (await fetch(`http://${containers[name]}:8080/cgi-bin/sh`, { headers })).text()
    }
    expect(await withoutFnd('proxy', [host, ...toDb])).toBe(`${host}\n`)
    expect(await withoutFnd('db', [host, `${api}:8080`])).toBe(`${api}:8080\n`)
    await fnd.start()
    await until(async () => (await reachedFrom(stack, 'db', toApi)).length === 2, 'api', waitMs)
    await expectSeparated()

    // Only the server changes, so the running client must lose a name that it has used.
    const moved = { ...services, db: { ...db, networks: ['rest'] } }
    await stack.deploy(moved, { top: { ...top, networks: { ...top.networks, rest: null } } })
    expect(await addressOf('api')).toBe(api)
    expect(await reachedFrom(stack, 'api', [...toDb, `${await addressOf('db')}:5432`])).toEqual([])
    await fnd.stop()
  },
  600_000,
)

test('networks hold across nodes', async () => {
  await using resources = new AsyncDisposableStack()
  const daemons = await startDaemons(resources, 2)
  const [first] = daemons
  await makeShellImage(first.docker)
  const cluster = await startDockerCluster(resources, daemons)
  using stack = new MountingStack(cluster.node(0), 'shop')
  await stack.deploy(services, { top, dockerHost: first.host })
  for (const [name, node] of Object.entries({ db: 2, api: 1, proxy: 1 }))
    await stack.ok(`volumes move shop/${name} ${node}`)

  const toDb = ['db:5432', 'store:8080', await privateAddressOf(stack)]
  expect(await reachedFrom(stack, 'api', toDb)).toEqual(toDb)
  expect(await reachedFrom(stack, 'proxy', ['api:8080', ...toDb])).toEqual(['api:8080'])
  expect(await reachedFrom(stack, 'db', ['api:8080', 'proxy:8080'])).toEqual(['api:8080'])
}, 600_000)

test('networks that would not be enforced are refused, at a deploy and at a start', async () => {
  await using daemon = await Daemon.start({ bridge: true })
  await makeShellImage(daemon.docker)
  await using fnd = new Fnd({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' })
  const startWithoutFirewall = () =>
    fnd.start('setpriv', ['--bounding-set=-net_admin', '--inh-caps=-net_admin', binary])
  await startWithoutFirewall()
  using stack = new MountingStack(fnd, 'shop', { 'hello.js': 'export default () => "hello"' })
  expect(await stack.deploy(services, { top, code: 1 })).toContain('cannot be enforced on node')
  const { stderr } = await stack.run('deploy hello.js --app shop --no-outbound')
  expect(stderr).toContain('hello does not run in a container')
  expect(await stack.json('fns list')).toEqual([])
  await fnd.stop()

  await fnd.start()
  await stack.deploy({ db: services.db }, { top })
  await fnd.stop()
  await startWithoutFirewall()
  const refused = await stack.run('exec shop/db -- true')
  expect(refused.stderr).toContain('db cannot be enforced on this node, because fnd lacks')
  expect(await daemon.docker.listContainers()).toEqual([])
  await fnd.stop()
}, 300_000)
