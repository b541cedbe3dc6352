/**
 * Sends TCP through a published port and through nginx's stream proxy, to the same servers:
 * queries to PostgreSQL, and downloads and short connections to an HTTP server. It then floods the
 * port with connections, and measures the calls of another app. At last it floods the leader of
 * three nodes, and counts the elections.
 *
 * npm run bench -- published [--rounds N] [--seconds S]
 */
import { readFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { sessionPids } from '../src/exec/process/proc.ts'
import { listeningPorts } from '../src/exec/process/sockets/listeners.ts'
import { findPostmasters } from '../src/exec/readiness/postgres.ts'
import { LocalCluster } from '../test/cluster-e2e/local-cluster.ts'
import { Workspace } from '../test/deploy/workspace.ts'
import { Fnd } from '../test/e2e/fnd.ts'
import { freePort } from '../test/launcher.ts'
import { deployPostgres, urlOf } from '../test/ports/postgres.ts'
import { until } from '../test/until.ts'
import { type Figure, printFigures, quantile } from './figures.ts'
import { median } from './fnd.ts'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, seconds: { type: 'string', default: '2' } },
})

const newAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`
const db = { fnd: await newAddress(), nginx: await newAddress() }
const web = { fnd: await newAddress(), nginx: await newAddress() }

await using node = await Fnd.start()
using user = new Workspace(node, {
  'files/Procfile': 'web: bun files.js',
  'files/files.js': `const large = Buffer.alloc(2 ** 20)
    const routes = { '/': new Response('hello'), '/large': new Response(large) }
    Bun.serve({ port: 9000, routes })`,
  'other.ts': `export default () => 'hello'`,
})
await deployPostgres(node, user)
await user.ok(`fns update shop/db --publish ${db.fnd}:5432`)
await user.ok(`deploy files --app shop --publish ${web.fnd}:9000`)
await user.ok('deploy other.ts --app other')

const pids = sessionPids(node.pid)
const isFiles = (pid: number) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('files.js')
const [dbPort] = listeningPorts(findPostmasters(pids))
const [webPort] = listeningPorts(pids.filter(isFiles))
user.write({
  'nginx.conf': `load_module /usr/lib/nginx/modules/ngx_stream_module.so;
    daemon off; pid nginx.pid; worker_processes auto; events {}
    stream {
      server { listen ${db.nginx}; proxy_pass 127.0.0.1:${dbPort}; }
      server { listen ${web.nginx}; proxy_pass 127.0.0.1:${webPort}; }
    }`,
})
await using _nginx = Bun.spawn(['nginx', '-e', 'stderr', '-p', user.dir, '-c', 'nginx.conf'])
const probe = () => Bun.$`pg_isready -d ${urlOf(db.nginx)}`.quiet().nothrow()
await until(async () => (await probe()).exitCode === 0, 'nginx responds')
await Bun.$`pgbench -i ${urlOf(db.nginx)}`.quiet()

type Side = 'fnd' | 'nginx'

async function query(side: Side, clients: number): Promise<number> {
  const report =
    await Bun.$`pgbench -S -n -c ${clients} -T ${values.seconds} ${urlOf(db[side])}`.text()
  return Number(/^tps = ([\d.]+)/m.exec(report)?.[1])
}

async function request(side: Side, path: string, ...flags: string[]): Promise<number> {
  const report =
    await Bun.$`wrk -t 1 -d ${values.seconds} ${flags} http://${web[side]}${path}`.text()
  return Number(/^Requests\/sec: +([\d.]+)/m.exec(report)?.[1])
}

const connect = (side: Side, clients: string) =>
  request(side, '/', '-c', clients, '-H', 'Connection: close')

const loads: readonly [name: string, unit: string, run: (side: Side) => Promise<number>][] = [
  ['queries, 1 client', 'queries/s', side => query(side, 1)],
  ['queries, 8 clients', 'queries/s', side => query(side, 8)],
  ['downloads, 4 clients', 'MiB/s', side => request(side, '/large', '-c', '4')],
  ['new connections, 16 clients', 'connections/s', side => connect(side, '16')],
]

const figures: Figure[] = []
for (const [name, unit, run] of loads) {
  // This warms up the JIT compiler.
  await run('fnd')
  const rounds: Record<Side, number>[] = []
  for (let round = 0; round < Number(values.rounds); round++)
    rounds.push({ fnd: await run('fnd'), nginx: await run('nginx') })
  const ratio = median(rounds.map(({ fnd, nginx }) => fnd / nginx))
  figures.push({ name, value: median(rounds.map(({ fnd }) => fnd)), unit })
  figures.push({ name, value: ratio, unit: 'of nginx', targetMin: 0.7 })
}

async function timeCallsDuring(load: Promise<unknown>): Promise<number> {
  const timesMs: number[] = []
  while (Bun.peek.status(load) === 'pending') {
    const startMs = performance.now()
    await user.get('/t/other/other')
    timesMs.push(performance.now() - startMs)
  }
  await load
  return quantile(timesMs, 0.99)
}

await user.get('/t/other/other')
for (const [name, load] of [
  ["another app's calls", () => Bun.sleep(Number(values.seconds) * 1000)],
  ['the same during a flood of connections', () => connect('fnd', '1000')],
] as const) {
  const value = await timeCallsDuring(load())
  figures.push({ name, value, unit: 'ms at p99', isLowerBetter: true })
}

/** The nodes share this machine, so the first one, which leads, gets the port. */
async function countElectionsDuringFlood(): Promise<number> {
  await using cluster = await LocalCluster.prepare(3)
  const leader = cluster.node(0)
  const address = await newAddress()
  await leader.start()
  using operator = new Workspace(leader)
  await operator.ok(`deploy ${user.dir}/files --app shop --publish ${address}:9000`)
  for (const other of cluster.nodes.slice(1)) await other.start()
  await cluster.waitUntilHealthy()
  const before = await leader.metric('fnd_raft_term')
  await Bun.$`wrk -t 2 -c 2000 -d 20 -H ${'Connection: close'} http://${address}/`.quiet()
  return (await leader.metric('fnd_raft_term')) - before
}

const value = await countElectionsDuringFlood()
figures.push({ name: 'elections in a flood of 20 s', value, unit: '', targetMax: 0 })
printFigures(figures)
