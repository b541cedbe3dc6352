/**
 * Runs `pgbench` in one container against PostgreSQL in another, under fnd and under plain Docker.
 * Both sides use one daemon and one image, and alternate within each round.
 *
 * npm run bench -- direct [--rounds N] [--seconds S]
 */
import { parseArgs } from 'node:util'
import { Workspace } from '../test/deploy/workspace.ts'
import { Fnd } from '../test/e2e/fnd.ts'
import { Daemon } from '../test/system/docker/daemon.ts'
import { makeServiceImage } from '../test/system/docker/service-images.ts'
import { until } from '../test/until.ts'
import { type Figure, printFigures } from './figures.ts'
import { median } from './fnd.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '2' },
  },
})

const loads = {
  'small reads, 1 client': '-S -c 1',
  'small reads, 8 clients': '-S -c 8',
  'results of 1 MB': '-f /large.sql',
  'a new connection for each query': '-S -C',
}
const compose = `name: shop
services:
  db: { image: 'pg:1', volumes: ['rows:/var/lib/postgresql/data'] }
  client: { image: 'pg:1', command: sleep 99999, depends_on: [db], stop_grace_period: 1s }
volumes: { rows: {} }
`

await using daemon = await Daemon.start({ bridge: true })
const docker = async (...words: string[]): Promise<string> =>
  (await Bun.$`docker -H ${daemon.host} ${words}`.text()).trim()
const env = 'ENV POSTGRES_PASSWORD=secret PGPASSWORD=secret PGUSER=postgres PGHOST=db'
await makeServiceImage(daemon.docker, 'postgres', 'pg:1', [env], {
  '/large.sql': "SELECT repeat('x', 1000) FROM generate_series(1, 1000)",
})
await using fnd = await Fnd.start({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' })
// Containers would outlive a server that is killed.
await using _stop = { [Symbol.asyncDispose]: async () => void (await fnd.stop()) }
using user = new Workspace(fnd, { 'compose.yaml': compose })
await user.ok('deploy compose.yaml')
const listed = await daemon.docker.listContainers()
const own = listed.find(({ Command }) => Command.includes('sleep 99999'))?.Id ?? ''

const plainDb = await daemon.docker.getContainer(await docker('run', '-d', 'pg:1')).inspect()
const host = `db:${plainDb.NetworkSettings.Networks.bridge?.IPAddress}`
const plain = await docker('run', '-d', '--add-host', host, 'pg:1', 'sleep', '99999')

const pgbench = (client: string, flags: string): Promise<string> =>
  docker('exec', client, 'sh', '-c', `pgbench ${flags}`)
for (const client of [own, plain]) {
  const fill = () => pgbench(client, '-iq -s 2 && echo filled').catch(() => undefined)
  await until(fill, 'the database is filled', 60_000)
}

async function rateOf(client: string, flags: string): Promise<number> {
  const report = await pgbench(client, `-n -T ${values.seconds} ${flags}`)
  return Number(/^tps = ([\d.]+)/m.exec(report)?.[1])
}

const figures: Figure[] = []
for (const [name, flags] of Object.entries(loads)) {
  const rates: number[] = []
  const ratios: number[] = []
  for (let round = 0; round < Number(values.rounds); round++) {
    const rate = await rateOf(own, flags)
    rates.push(rate)
    ratios.push(rate / (await rateOf(plain, flags)))
  }
  figures.push(
    { name, value: median(rates), unit: 'queries/s' },
    { name, value: median(ratios), unit: 'of plain Docker', targetMin: 0.85 },
  )
}
printFigures(figures)
