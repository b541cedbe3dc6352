/** On three nodes with PostgreSQL and uploads, two commands undo a release that drops a column. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage, makeServiceImages } from '../docker/service-images.ts'
import { Operator } from '../manual/operator.ts'
import { Section } from '../manual/section.ts'
import { storyMs } from '../story.ts'

const database = 'postgres://postgres:secret@db:5432/postgres'
/** Stores an upload and then its row, and responds with all that it has. */
const server = `import fs from 'node:fs'
const columns = process.env.COLUMNS
Bun.serve({ port: 8080, async fetch(request) {
  const { pathname, search } = new URL(request.url)
  if (!pathname.endsWith('orders')) return new Response('up')
  await using sql = new Bun.SQL('${database}', { max: 1 })
  const name = search.slice(1)
  if (name) {
    fs.writeFileSync('/uploads/' + name, 'picture')
    const values = columns.split(',').map(column => "'" + column + '-' + name + "'")
    await sql.unsafe('INSERT INTO orders (' + columns + ') VALUES (' + values + ')')
  }
  const rows = await sql.unsafe('SELECT * FROM orders ORDER BY id').values()
  return new Response([columns, rows.join(' '), fs.readdirSync('/uploads').sort()].join(' | '))
} })
process.on('SIGTERM', () => process.exit())`

const composeWith = (columns: string, migration: string) => `name: shop
services:
  db:
    image: like-postgres:1
    pull_policy: never
    environment: { POSTGRES_PASSWORD: secret }
    volumes: ['rows:/var/lib/postgresql/data']
    healthcheck:
      test: [CMD, psql, 'postgres://postgres:secret@127.0.0.1', -c, SELECT 1]
      interval: 2s
      retries: 90
  migrate:
    image: like-postgres:1
    pull_policy: never
    entrypoint: [psql, '${database}', -c, '${migration}']
    depends_on: { db: { condition: service_healthy } }
  check:
    image: like-postgres:1
    pull_policy: never
    entrypoint: [psql, '${database}', -c, 'SELECT ${columns} FROM orders']
    depends_on: { migrate: { condition: service_completed_successfully } }
  app:
    image: shop:1
    pull_policy: never
    environment: { COLUMNS: '${columns}' }
    ports: ['8080']
    volumes: ['uploads:/uploads']
    depends_on: { check: { condition: service_completed_successfully } }
volumes: { rows: , uploads: }
`
const page = new Section('topics/volumes.md', 'Undoing a migration')
const resources = new AsyncDisposableStack()
let daemon: Daemon
let operator: Operator

beforeAll(async () => {
  daemon = resources.use(await Daemon.start({ bridge: true }))
  await makeServiceImages(daemon.docker, ['postgres'])
  await makeServiceImage(daemon.docker, 'bun', 'shop:1', ['CMD ["bun", "/app.js"]'], {
    '/app.js': server,
  })
  operator = resources.use(
    await Operator.prepare({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }),
  )
  // Containers outlive a node that is killed, and would keep its directory in use.
  resources.defer(() => daemon.stop())
  await operator.startCluster()
}, 600_000)
afterAll(() => resources.disposeAsync(), 120_000)

function deploy(columns: string, migration: string): Promise<string> {
  operator.work.write({ 'shop/compose.yaml': composeWith(columns, migration) })
  return operator.run(`DOCKER_HOST=${daemon.host} fnd deploy shop/compose.yaml`)
}

const order = (name = '') => operator.work.get(`/t/shop/app/orders?${name}`)

test(
  'only what came after the snapshots is lost, and even that can be brought back',
  async () => {
    await deploy('id,address', 'CREATE TABLE orders (id text PRIMARY KEY, address text)')
    await operator.run('fnd volumes move shop/db n2; fnd volumes move shop/app n3')
    await until(async () => (await order()).includes('|'), 'the app reaches its database', 120_000)
    await order('a')
    const before = 'id,address | id-a,address-a id-b,address-b | a,b'
    expect(await order('b')).toBe(before)

    const deployed = await deploy('id', 'ALTER TABLE orders DROP COLUMN address')
    expect(deployed.match(/snapshot \d+ of shop\/(app|db)/g)).toHaveLength(2)
    expect(await order('c')).toBe('id | id-a id-b id-c | a,b,c')

    const rolledBack = await operator.run(page.command('fnd rollback'))
    const damaged = 'id,address | id-a id-b id-c | a,b,c'
    expect(await order()).toBe(damaged)
    const restore = page.command('--before-deploy', { 7: '2' })
    expect(rolledBack).toContain(`${restore}\n`)
    await operator.run(restore, { answer: 'no', exitCode: 2 })
    const restored = await operator.run(restore, { answer: 'shop' })
    expect(await order()).toBe(before)

    await operator.run(/to undo this, run: (.*)/.exec(restored)?.[1] ?? '', { answer: 'shop' })
    expect(await order()).toBe(damaged)
  },
  storyMs,
)
