/** A rolling upgrade from the last release, while clients write to PostgreSQL on every node. */
import { expect, test } from 'bun:test'
import { announceUpgrade } from '../../../src/config/upgrade.ts'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import { cli, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { detach } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import { startDaemons } from '../docker/cluster.ts'
import { makeServiceImages } from '../docker/service-images.ts'
import { binaryOf, lastRelease } from './releases.ts'

const waitMs = 180_000
const files = {
  'app.yaml': `name: shop
functions:
  db:
    image: like-postgres:1
    pull: never
    volumes: [/var/lib/postgresql/data]
    tcp: [5432]
    start_timeout: 300
    config: { POSTGRES_PASSWORD: secret }
  sql:
    code: sql.js
    attempts: 100
    retry_delay: 100ms
    config: { DB: 'postgres://postgres:secret@\${tcp:db:5432}/postgres' }
`,
  'sql.js': `const sql = new Bun.SQL(process.env.DB, { max: 4, connectionTimeout: 5 })
export default {
  async fetch(request) {
    const text = (await request.text()).replace('CALL', request.headers.get('fn-call-id'))
    return Response.json((await sql.unsafe(text).values()).flat())
  },
}`,
}

const urlOf = (node: Fnd) => `${node.url}/t/shop/sql`

/** Undefined unless the statement was acknowledged. */
async function query(node: Fnd, body: string): Promise<string[] | undefined> {
  try {
    const response = await fetch(urlOf(node), { method: 'POST', body })
    return response.ok ? ((await response.json()) as string[]) : undefined
  } catch {
    return undefined
  }
}

/** The id of the call, or undefined if the node is down or has no leader. */
async function queue(node: Fnd, key: number): Promise<string | undefined> {
  const headers = { 'idempotency-key': `"order-${key}"` }
  const body = `INSERT INTO calls VALUES ('${key} CALL') ON CONFLICT DO NOTHING`
  const response = await detach(urlOf(node), body, headers).catch(() => undefined)
  if (response === undefined || response.status >= 500) return undefined
  const text = await response.text()
  expect(response.status, text).toBe(202)
  return JSON.parse(text).call_id
}

/** The step of the manual between two nodes. */
async function waitForHealth(node: Fnd): Promise<void> {
  const isHealthy = async () => (await cli(node, 'status')).code === 0
  await until(isHealthy, 'fnd status exits with 0', 60_000).catch(async cause => {
    throw new Error((await cli(node, 'status')).stdout, { cause })
  })
}

/** Two clients for each node, and what has been acknowledged to them. */
class Load implements AsyncDisposable {
  readonly rows: string[] = []
  readonly callIds = new Map<number, string>()
  readonly #nodes: readonly Fnd[]
  readonly #clients: Promise<unknown>
  readonly #counts = new Map<Fnd, { rows: number; calls: number }>()
  #isStopped = false
  #next = 0

  constructor(nodes: readonly Fnd[]) {
    this.#nodes = nodes
    const steps = nodes.flatMap(node => [() => this.#write(node), () => this.#queue(node)])
    this.#clients = Promise.all(steps.map(step => this.#repeat(step)))
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    for (; !this.#isStopped; await Bun.sleep(150)) await step()
  }

  #countsOf(node: Fnd) {
    return this.#counts.getOrInsert(node, { rows: 0, calls: 0 })
  }

  async #write(node: Fnd): Promise<void> {
    const row = String(this.#next++)
    if ((await query(node, `INSERT INTO orders VALUES ('${row}')`)) === undefined) return
    this.rows.push(row)
    this.#countsOf(node).rows += 1
  }

  /** Queues a new call, and repeats an earlier one, which another release may have accepted. */
  async #queue(node: Fnd): Promise<void> {
    const key = this.#next++
    const id = await queue(node, key)
    if (id === undefined) return
    this.callIds.set(key, id)
    this.#countsOf(node).calls += 1
    const [earlier, earlierId] = [...this.callIds][key % this.callIds.size] ?? [key, id]
    const repeated = await queue(node, earlier)
    if (repeated !== undefined) expect(repeated).toBe(earlierId)
  }

  async waitForProgress(): Promise<void> {
    this.#counts.clear()
    const isServed = () =>
      this.#nodes.every(node => Object.values(this.#countsOf(node)).every(count => count >= 15))
    await Promise.race([until(isServed, 'every node serves both clients', waitMs), this.#clients])
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true
    await this.#clients
  }
}

test('the database keeps running, no row is lost, and no call is queued twice', async () => {
  const released = await binaryOf(lastRelease)
  await using resources = new AsyncDisposableStack()
  const daemons = await startDaemons(resources, 3)
  for (const { docker } of daemons) await makeServiceImages(docker, ['postgres'])
  const envOf = (at: number) => ({
    DOCKER_HOST: daemons[at]?.host ?? 'none',
    FND_NETWORK_POOL_SIZE: '0',
    FND_ELECTION_TIMEOUT: '2s',
  })
  const cluster = resources.use(await LocalCluster.start(3, envOf, released))
  // The database's node is upgraded second, so that clients of each release reach each release.
  const home = cluster.node(1)
  // The container would outlive a node that is killed, and keep its directory in use.
  resources.defer(async () => void (await home.stop()))
  using work = new Workspace(home, files)
  expect(await work.start('deploy', { program: released }).ended).toStartWith('0 ')
  await work.ok('volumes move shop/db 2')
  const run = (text: string) => until(() => query(home, text), text, waitMs)
  for (const table of ['orders', 'calls'])
    await run(`CREATE TABLE IF NOT EXISTS ${table} (id text PRIMARY KEY)`)
  const readStart = () => run('SELECT pg_postmaster_start_time()::text')
  const started = await readStart()

  await using load = new Load(cluster.nodes)
  await load.waitForProgress()
  for (const [at, node] of cluster.nodes.entries()) {
    {
      using _ = announceUpgrade(node.pid)
      await cluster.restart(at)
    }
    await waitForHealth(node)
    await load.waitForProgress()
  }
  const isMigrated = async () =>
    (await home.api('GET', '/fnd/v1/status')).cluster.command_version === ownCommandVersion
  await until(isMigrated, 'the cluster is migrated', waitMs)
  await load.waitForProgress()
  await load[Symbol.asyncDispose]()

  expect(await readStart()).toEqual(started)
  const orders = new Set(await run('SELECT id FROM orders'))
  expect(load.rows.filter(row => !orders.has(row))).toEqual([])
  const isIdle = async () => (await work.json('calls --state unfinished')).length === 0
  await until(isIdle, 'all calls have run', waitMs)
  const calls = await run('SELECT id FROM calls')
  const acknowledged = calls.filter(row => load.callIds.has(Number.parseInt(row, 10)))
  expect(acknowledged.sort()).toEqual([...load.callIds].map(call => call.join(' ')).sort())
  await cluster.waitUntilConverged()
}, 900_000)
