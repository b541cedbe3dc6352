/**
 * Follows the guide's page on containers, on three nodes with a daemon each. Its stack then goes
 * through a drain, a crash and a restored backup while orders keep arriving.
 */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { bareEnv } from '../../cli/run-cli.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { examplesOf } from '../../e2e/project.ts'
import { until } from '../../until.ts'
import { ShellBlocks } from '../shell-blocks.ts'
import { runSteps, storyMs } from '../story.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImages } from './service-images.ts'

const waitMs = 150_000
setDefaultTimeout(2 * waitMs)

const page = 'docs/guide/containers.md'
const blocks = new ShellBlocks([page])
const resources = new AsyncDisposableStack()
const daemons: Daemon[] = []
const acknowledged: string[] = []
let cluster: LocalCluster
let work: Workspace

const daemonAt = (at: number) => daemons[at] as Daemon
const envOf = (at: number) => ({
  FND_NAME: `n${at}`,
  DOCKER_HOST: daemonAt(at).host,
  FND_NETWORK_POOL_SIZE: '0',
})

beforeAll(async () => {
  while (daemons.length < 3) daemons.push(resources.use(await Daemon.start({ bridge: true })))
  const { docker } = daemonAt(0)
  await makeServiceImages(docker, ['bun', 'postgres'])
  await docker.getImage('like-bun:1').tag({ repo: 'oven/bun', tag: '1' })
  await docker.getImage('like-postgres:1').tag({ repo: 'postgres', tag: '17' })
  cluster = resources.use(await LocalCluster.start(3, envOf))
  // Containers outlive a node that is killed, and would keep its directory in use.
  resources.defer(async () => void (await Promise.all(daemons.map(one => one.stop()))))
  work = resources.use(new Workspace(cluster.node(0), Object.fromEntries(examplesOf(page))))
  // The manual names the default port.
  work.write({ '.curlrc': `connect-to = ":8080:${new URL(cluster.node(0).url).host}"\n` })
  mkdirSync(join(work.dir, 'bin'))
  symlinkSync(binary, join(work.dir, 'bin/fnd'))
})

afterAll(() => resources.disposeAsync())

async function follow(heading: string): Promise<string> {
  const PATH = `${work.dir}/bin:${process.env.PATH}`
  const own = { PATH, HOME: work.dir, DOCKER_HOST: daemonAt(0).host }
  const env = bareEnv({ server: cluster.node(0), env: own })
  const script = `exec 2>&1\n${blocks.take(heading)}`
  const child = Bun.spawn(['bash', '-euc', script], { cwd: work.dir, env })
  const output = await child.stdout.text()
  expect(await child.exited, output).toBe(0)
  return output
}

/** A request may fail while the database is away. */
function visit(node: Fnd, init: RequestInit = {}): Promise<string> {
  const signal = AbortSignal.timeout(10_000)
  return work.get(`${node.url}/t/store/web`, { ...init, signal }).catch(String)
}

async function order(node: Fnd): Promise<boolean> {
  const item = crypto.randomUUID()
  const isOrdered = (await visit(node, { method: 'POST', body: item })) === 'ordered'
  if (isOrdered) acknowledged.push(item)
  return isOrdered
}

async function expectAllShipped(node: Fnd): Promise<void> {
  await until(() => order(node), 'an order is accepted', waitMs)
  let rows: { item: string; shipped: boolean }[] = []
  const areShipped = async () => {
    const text = await visit(node)
    rows = text.startsWith('[') ? JSON.parse(text) : []
    return rows.length > 0 && rows.every(row => row.shipped)
  }
  await until(areShipped, 'the worker ships all orders', waitMs)
  expect(acknowledged.filter(item => !rows.some(row => row.item === item))).toEqual([])
}

async function whileOrdering(node: Fnd, event: () => Promise<unknown>): Promise<void> {
  await until(() => order(node), 'an order is accepted', waitMs)
  let isOver = false
  const keepOrdering = async () => {
    while (!isOver) await order(node).then(() => Bun.sleep(100))
  }
  const happening = event().finally(() => {
    isOver = true
  })
  await Promise.all([happening, keepOrdering()])
  await expectAllShipped(node)
}

/** Waits until exactly one container has the volume, and returns it with its node's position. */
function findDatabase(): Promise<{ at: number; id: string }> {
  const filters = { volume: ['/var/lib/postgresql/data'] }
  const find = async () => {
    const lists = await Promise.all(daemons.map(one => one.docker.listContainers({ filters })))
    const found = lists.flatMap((list, at) => list.map(({ Id: id }) => ({ at, id })))
    return found.length === 1 ? found[0] : undefined
  }
  return until(find, 'one database runs', waitMs)
}

/** The project deploys, and every node takes orders. */
async function deployProject(): Promise<void> {
  expect(await follow('Deploy it')).toContain('"item":"tea"')
  acknowledged.push('tea')
  for (const node of cluster.nodes) await expectAllShipped(node)
}

/** A redeploy sends one layer, and leaves the database running. */
async function redeployWeb(): Promise<void> {
  const before = await findDatabase()
  await whileOrdering(cluster.node(1), async () => {
    expect(await follow('Change it')).toContain(': 0.0 MB were new')
  })
  const isNew = async () => (await work.ok('logs store/web')).includes('the store is open')
  await until(isNew, 'the new version logs', waitMs)
  expect(await findDatabase()).toEqual(before)
}

/** A drain of the database's node loses no order. */
async function drainDatabaseNode(): Promise<void> {
  const { at } = await findDatabase()
  await whileOrdering(cluster.node((at + 1) % 3), () => work.ok(`nodes drain n${at}`))
  expect((await findDatabase()).at).not.toBe(at)
  await work.ok(`nodes undrain n${at}`)
}

/** A crash of the database and its node loses no order. */
async function crashDatabaseNode(): Promise<void> {
  const { at, id } = await findDatabase()
  await whileOrdering(cluster.node((at + 1) % 3), async () => {
    await cluster.node(at).stop('SIGKILL')
    await daemonAt(at).docker.getContainer(id).remove({ force: true })
    await cluster.node(at).start()
    await cluster.waitUntilHealthy()
  })
}

/** A backup restores the stack on a machine without its images. */
async function restoreBackup(): Promise<void> {
  await follow('Back it up')
  expect(blocks.remaining).toEqual([])
  await Promise.all(cluster.nodes.map(node => node.stop('SIGKILL')))
  await Promise.all(daemons.map(one => one.stop()))
  daemons[0] = resources.use(await Daemon.start({ bridge: true }))
  await using restored = new Fnd(envOf(0))
  await work.ok(`restore store.backup --data ${restored.dataDir}`)
  await restored.start()
  await expectAllShipped(restored).finally(() => restored.stop())
}

test(
  'the stack keeps every order through a redeploy, a drain, a crash and a restore',
  async () => {
    await runSteps([
      deployProject,
      redeployWeb,
      drainDatabaseNode,
      crashDatabaseNode,
      restoreBackup,
    ])
  },
  storyMs,
)
