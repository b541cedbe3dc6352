/**
 * Runs `pgbench -S` through a private port and through nginx's stream proxy, to one PostgreSQL.
 * The other node is in a network namespace. From there, fnd is compared with one nginx beside the
 * database, and with an nginx on each node: with TLS between them, which does the same job, and
 * without, which shows what the second relay costs.
 *
 * npm run bench -- ports [--rounds N] [--seconds S] [--clients 1,8]
 */
import { parseArgs } from 'node:util'
import { sessionPids } from '../src/exec/process/proc.ts'
import { listeningPorts } from '../src/exec/process/sockets/listeners.ts'
import { findPostmasters } from '../src/exec/readiness/postgres.ts'
import { Workspace } from '../test/deploy/workspace.ts'
import { binary, Fnd } from '../test/e2e/fnd.ts'
import { freePort } from '../test/launcher.ts'
import { deployPostgres, urlOf } from '../test/ports/postgres.ts'
import { makeMachine } from '../test/system/cluster/other-machine.ts'
import { until } from '../test/until.ts'
import { type Figure, printFigures } from './figures.ts'
import { median } from './fnd.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '1' },
    clients: { type: 'string', default: '1,8' },
  },
})

using resources = new DisposableStack()
const machine = resources.adopt(makeMachine(), one => one.remove())
const onOther = ['nsenter', `--net=/run/netns/${machine.name}`]
const peerAddress = `${machine.ourAddress}:${await freePort()}`
await using home = new Fnd({ FND_PEER_LISTEN: peerAddress, FND_ADVERTISE: peerAddress })
await home.start()
using user = new Workspace(home)
const address = await deployPostgres(home, user)
await Bun.$`pgbench -i ${urlOf(address)}`.quiet()

await using other = new Fnd({
  FND_ADVERTISE: `${machine.theirAddress}:8081`,
  FND_PEER_LISTEN: `${machine.theirAddress}:8081`,
  FND_JOIN: peerAddress,
  FND_JOIN_TOKEN: (await user.json('token')).token,
})
other.launch([...onOther, binary, 'serve'])

const proxy = `${machine.ourAddress}:${await freePort()}`
const [direct] = listeningPorts(findPostmasters(sessionPids(home.pid)))
const tlsProxy = `${machine.ourAddress}:${await freePort()}`
const tlsChain = '127.0.0.1:5432'
const plainChain = '127.0.0.1:5433'
await Bun.$`openssl req -x509 -newkey ed25519 -nodes -subj /CN=db -keyout key -out cert`
  .cwd(user.dir)
  .quiet()
await using proxies = new AsyncDisposableStack()

function startNginx(prefix: readonly string[], name: string, ...servers: string[]): void {
  user.write({
    [name]: `load_module /usr/lib/nginx/modules/ngx_stream_module.so;
      daemon off; pid ${name}.pid; worker_processes auto; events {}
      stream { ${servers.map(server => `server { ${server} }`).join('\n')} }`,
  })
  proxies.use(Bun.spawn([...prefix, 'nginx', '-e', 'stderr', '-p', user.dir, '-c', name]))
}

startNginx(
  [],
  'home',
  `listen ${proxy}; listen ${tlsProxy} ssl; ssl_certificate cert; ssl_certificate_key key;
  proxy_pass 127.0.0.1:${direct};`,
)
startNginx(
  onOther,
  'other',
  `listen ${tlsChain}; proxy_ssl on; proxy_pass ${tlsProxy};`,
  `listen ${plainChain}; proxy_pass ${proxy};`,
)
const baselineNames = new Map([
  [proxy, 'one nginx'],
  [plainChain, 'two nginx'],
  [tlsChain, 'two nginx with TLS'],
])
for (const one of [address, ...baselineNames.keys()]) {
  const probe = () => Bun.$`${onOther} pg_isready -d ${urlOf(one)}`.quiet().nothrow()
  await until(async () => (await probe()).exitCode === 0, `${one} responds`)
}

async function rateOf(prefix: readonly string[], to: string, clients: string): Promise<number> {
  const flags = ['-S', '-n', '-c', clients, '-T', values.seconds]
  const report = await Bun.$`${prefix} pgbench ${flags} ${urlOf(to)}`.text()
  return Number(/^tps = ([\d.]+)/m.exec(report)?.[1])
}

const figures: Figure[] = []
const places = [
  { where: 'same node', prefix: ['env'], baselines: [proxy], sameJob: proxy },
  { where: 'other node', prefix: onOther, baselines: [...baselineNames.keys()], sameJob: tlsChain },
]
for (const { where, prefix, baselines, sameJob } of places) {
  // This warms up the JIT compiler.
  for (let round = 0; round < 3; round++) await rateOf(prefix, address, '8')
  for (const clients of values.clients.split(',')) {
    const rates = new Map([address, ...baselines].map(to => [to, [] as number[]]))
    for (let round = 0; round < Number(values.rounds); round++) {
      for (const [to, list] of rates) list.push(await rateOf(prefix, to, clients))
    }
    const name = `${where}, clients: ${clients}`
    const own = median(rates.get(address) ?? [])
    figures.push({ name, value: own, unit: 'queries/s' })
    for (const to of baselines) {
      const unit = `of ${baselineNames.get(to)}`
      const target = to === sameJob && { targetMin: 0.7 }
      figures.push({ name, value: own / median(rates.get(to) ?? []), unit, ...target })
    }
  }
}
printFigures(figures)
