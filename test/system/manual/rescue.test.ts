/** "Bringing files back" with a real PostgreSQL, whose indexes must agree with its tables. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImages } from '../docker/service-images.ts'
import { runSteps, storyMs } from '../story.ts'
import { Operator } from './operator.ts'
import { Section } from './section.ts'

const project = `name: shop
services:
  db:
    image: like-postgres:1
    pull: never
    named_volumes: ['rows:/var/lib/postgresql/data']
    tcp: [5432]
    start_timeout: 180
    config: { POSTGRES_PASSWORD: secret }
`
const page = new Section('topics/recovery.md', 'Bringing files back')
const resources = new AsyncDisposableStack()
let daemon: Daemon
let operator: Operator

beforeAll(async () => {
  daemon = resources.use(await Daemon.start({ bridge: true }))
  await makeServiceImages(daemon.docker, ['postgres'])
  const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }
  operator = resources.use(await Operator.prepare(env))
  // Containers outlive a node that is killed, and would keep its directory in use.
  resources.defer(() => daemon.stop())
  await operator.startCluster()
  operator.work.write({ 'shop/app.yaml': project })
  await operator.run(`DOCKER_HOST=${daemon.host} fnd deploy shop && fnd volumes move shop/db n2`)
}, 600_000)
afterAll(() => resources.disposeAsync(), 120_000)

async function docker(...args: string[]): Promise<string> {
  return (await promisify(execFile)('docker', ['-H', daemon.host, ...args])).stdout.trim()
}

const findContainer = () => docker('ps', '-q', '-f', 'volume=/var/lib/postgresql/data')

async function sql(...statements: string[]): Promise<string> {
  const psql = ['psql', 'postgres://postgres:secret@127.0.0.1', '-qAt', '-v', 'ON_ERROR_STOP=1']
  const run = async (all: string[]) =>
    docker('exec', await findContainer(), ...psql, ...all.flatMap(one => ['-c', one]))
  for (;;) {
    await until(() => run(['SELECT 1']).catch(() => undefined), 'PostgreSQL responds', 180_000)
    try {
      return await run(statements)
    } catch (error) {
      // Docker starts no command while a snapshot has frozen the container.
      if (!`${error} ${Object(error).stdout}`.includes('paused')) throw error
    }
  }
}

async function expectRows(count: number): Promise<void> {
  const counting = 'SELECT count(*) FROM orders WHERE id > 0'
  const counts = await sql(
    'SET enable_bitmapscan = off; SET enable_indexscan = off',
    counting,
    'SET enable_indexscan = on; SET enable_seqscan = off',
    counting,
    "SELECT bt_index_parent_check(indexrelid, true) FROM pg_index WHERE indrelid = 'orders'::regclass",
  )
  expect(counts).toBe(`${count}\n${count}`)
}

async function cutPowerOf(at: 1 | 2): Promise<void> {
  await operator.nodes[at].stop('SIGKILL')
  await docker('rm', '-f', await findContainer())
  await operator.statusShows(/volume-unavailable/)
}

/** The vacuum on the new home writes a visibility map, which is wrong for the old home's table. */
async function divergeAfterForcedMove(): Promise<void> {
  await sql(
    'CREATE EXTENSION amcheck',
    'CREATE TABLE orders (id int PRIMARY KEY) WITH (autovacuum_enabled = off)',
    'INSERT INTO orders SELECT generate_series(1, 100)',
  )
  await operator.run('fnd volumes snapshot shop/db')
  await sql('DELETE FROM orders WHERE id > 60', 'CHECKPOINT')
  await cutPowerOf(1)
  await operator.run('fnd volumes move shop/db n3 --force --yes')
  await sql(
    'INSERT INTO orders SELECT generate_series(1, 120) ON CONFLICT DO NOTHING',
    'VACUUM orders',
  )
  await operator.nodes[1].start()
}

async function rescueAndUndo(): Promise<void> {
  const output = await operator.rescueFilesLeftOn(operator.nodes[1])
  await expectRows(60)
  const [, previous = ''] = /fnd volumes restore shop\/db (\d+)/.exec(output) ?? []
  await operator.run(`${page.command('restore', { 'shop/web 12': `shop/db ${previous}` })} --yes`)
  await expectRows(120)
}

/** The copy goes through a node that is not the home. */
async function copyOverDatabase(): Promise<void> {
  const rows = `${operator.nodes[1].dataDir}/volumes/*/*/files/%3Arows`
  const output = await operator.run(`fnd volumes cp ${rows} shop/db:rows`)
  expect(output).toMatch(/replaced the PostgreSQL .* fnd volumes restore shop\/db \d+/)
  await expectRows(60)
}

async function rescueAfterJoiningAgain(): Promise<void> {
  const old = `${operator.nodes[2].dataDir}.old`
  await sql('INSERT INTO orders VALUES (1000)')
  await cutPowerOf(2)
  await operator.joinAgain(operator.nodes[2])
  await operator.statusShows(new RegExp(`fnd volumes rescue shop/db ${old}/volumes`))
  const command = page.block('rescue', { 'shop/web': 'shop/db', '<old dir>': old })
  operator.server = operator.nodes[2]
  await operator.run(command, { answer: 'no', exitCode: 2 })
  await operator.run(command, { answer: 'shop/db' })
  expect(await operator.volumes()).toMatchObject([{ node_name: 'n3' }])
  await expectRows(61)
}

test(
  'no way of bringing files back mixes two databases',
  () =>
    runSteps([divergeAfterForcedMove, rescueAndUndo, copyOverDatabase, rescueAfterJoiningAgain]),
  storyMs,
)
