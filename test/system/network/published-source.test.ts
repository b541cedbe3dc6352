/** The address at which servers see a stranger. The machines are network namespaces. */
import { afterEach, beforeEach, expect, test } from 'bun:test'
import { join } from 'node:path'
import { publishedSource } from '../../../src/model/network/published-ports.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Namespace } from './namespace.ts'

const startPostgres = `PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
initdb --username postgres data/db
printf 'host all all %s\\n' '127.0.0.0/8 trust' 'samehost trust' 'samenet trust' 'all password' \\
  > data/db/pg_hba.conf
exec postgres -D data/db -k '' -h 0.0.0.0`
const tellAddress = `require('net')
  .createServer(client => client.on('error', () => {}).end(client.remoteAddress))
  .listen(7000, '0.0.0.0')`
const withoutNetAdmin = ['setpriv', '--bounding-set', '-net_admin']

let resources: DisposableStack
let host: Namespace
let neighbour: Namespace

beforeEach(() => {
  resources = new DisposableStack()
  host = new Namespace(1, resources)
  neighbour = new Namespace(2, resources)
  host.connectTo(neighbour)
  for (const [at, one] of [host, neighbour].entries())
    one.configure(`address add 2001:db8::${at + 1}/64 dev eth0 nodad`)
})
afterEach(() => resources.dispose())

async function launch(fnd: Fnd, machine: Namespace, ...command: string[]): Promise<void> {
  machine.enter(() => fnd.launch(command))
  await fnd.untilStarted(() => /"url":"http/.exec(fnd.logText()) ?? undefined)
}

function createNode({ address }: Namespace): Fnd {
  const peers = { FND_PEER_LISTEN: `${address}:7946`, FND_ADVERTISE: address }
  return new Fnd({ FND_LISTEN: '127.0.0.1:8080', ...peers })
}

/** Runs a command against the node on `host`. */
function run(fnd: Fnd, line: string): Promise<string> {
  return host.run(`cd ${fnd.dir}; HOME=$PWD FND_DATA=${fnd.dataDir} ${binary} ${line}`)
}

async function deploy(fnd: Fnd, name: string, script: string, flags: string): Promise<string> {
  await Bun.write(join(fnd.dir, name, 'start.sh'), script)
  await Bun.write(join(fnd.dir, name, 'server.js'), tellAddress)
  return run(fnd, `deploy ${name} --app shop --start 'sh start.sh' --volume data ${flags}`)
}

test('PostgreSQL and Redis treat a stranger as one, through either node', async () => {
  await using fnd = createNode(host)
  await launch(fnd, host, binary)
  for (const [name, script, ports] of [
    ['db', startPostgres, '15432:5432'],
    ['cache', 'exec redis-server --dir data', '16379:6379'],
    ['mirror', 'exec node server.js', '17000:7000'],
  ] as const)
    expect(await deploy(fnd, name, script, `--publish ${ports}`)).not.toContain('error:')
  const token = /^fnd-\S+/.exec(await run(fnd, 'join-tokens create'))?.[0] ?? ''
  await using second = createNode(neighbour)
  const join = ['--join', `${host.address}:7946`, '--join-token', token]
  await launch(second, neighbour, binary, ...join)
  await until(async () => (await host.read(neighbour.address, 17_000)) !== 'refused', 'it listens')

  for (const [client, address] of [
    [neighbour, host.address],
    [neighbour, '2001:db8::1'],
    [host, neighbour.address],
    [host, '2001:db8::2'],
  ] as const) {
    expect(await client.read(address, 17_000)).toBe(publishedSource)
    expect(await client.run(`psql -w -h ${address} -p 15432 -U postgres -c ''`)).toContain(
      'no password supplied',
    )
    expect(await client.run(`redis-cli -h ${address} -p 16379 set a b`)).toContain('DENIED')
  }

  host.configure(`route delete local ${publishedSource} dev lo`)
  expect(await neighbour.read(host.address, 17_000)).toBe(publishedSource)
}, 300_000)

test('a node that cannot add its route opens no process to other machines', async () => {
  await using fnd = createNode(host)
  await launch(fnd, host, ...withoutNetAdmin, binary)
  const publish = (flags: string) => deploy(fnd, 'mirror', 'exec node server.js', flags)
  const refusal = await publish('--publish 17000:7000')
  expect(refusal).toMatch(/error: .*cannot publish port 17000: .*for a local one/)
  expect(await publish('--publish 127.0.0.1:17000:7000')).not.toContain('error:')
  expect(await host.read('127.0.0.1', 17_000)).toBe('127.0.0.1')
  expect(await run(fnd, 'fns update shop/mirror --publish 17000:7000')).toContain('for a local one')

  const advice = /ip (route add .* lo)/.exec(refusal)?.[1] ?? expect.unreachable()
  host.configure(advice)
  expect(await publish('--publish 17000:7000')).not.toContain('error:')
  expect(await neighbour.read(host.address, 17_000)).toBe(publishedSource)

  // A node that an earlier release has let publish is in the same state.
  host.configure(advice.replace('add', 'delete'))
  expect(await neighbour.read(host.address, 17_000, 3)).toBe('')
  expect(await run(fnd, 'status')).toContain('gets no clients of its published ports')
}, 300_000)
