/** A Procfile's release command and workers on three nodes, through the command line. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { isAlive } from '../../processes.ts'
import { until } from '../../until.ts'
import { runSteps, storyMs } from '../story.ts'

/** Stands for the app's database. It records migrations, and holds them while `gate` is closed. */
const migrations: string[] = []
/** Every migration so far. A version starts only after its own. */
const applied: string[] = []
let gate: Promise<void> | undefined
const database = Bun.serve({
  port: 0,
  hostname: '127.0.0.1',
  idleTimeout: 0,
  async fetch(request) {
    if (request.method === 'GET') return new Response(applied.join())
    const migration = await request.text()
    migrations.push(migration)
    applied.push(migration)
    await gate
    return new Response()
  },
})

const files = {
  'shop/Procfile': 'web: node web.mjs\nrelease: node migrate.mjs\nworker: sh worker.sh\n',
  'shop/web.mjs': `import { createServer } from 'node:http'
    const { DB, WORD, PORT } = process.env
    if (!(await (await fetch(DB)).text()).includes(WORD + ' ')) process.exit(1)
    createServer((_, response) => response.end(WORD)).listen(PORT)`,
  'shop/migrate.mjs': `const { DB, WORD, TOKEN = 'none' } = process.env
    console.log('migrating to ' + WORD)
    await fetch(DB, { method: 'POST', body: WORD + ' ' + TOKEN })
    console.log('migrated to ' + WORD)
    process.exit(WORD === 'bad' ? 3 : 0)`,
  'shop/worker.sh': `trap 'echo "$FND_PROCESS finished $WORD"; exit' TERM
    echo "$FND_PROCESS works on $WORD with $TOKEN"
    sleep 1000 & wait`,
  'jobs/Procfile': 'crash: echo giving up; exit 7\n',
}

let cluster: LocalCluster
let work: Workspace
const deploy = (word: string) =>
  `deploy shop --memory 256 --config DB=${database.url} --config WORD=${word}`

beforeAll(async () => {
  cluster = await LocalCluster.start(3, { FND_MAX_TOTAL_MEMORY_BYTES: '2GiB' })
  work = new Workspace(cluster.node(1), files)
}, 180_000)
afterAll(async () => {
  await cluster[Symbol.asyncDispose]()
  work[Symbol.dispose]()
  await database.stop(true)
})

interface Process {
  readonly name: string
  readonly node: number
  readonly state: string
  readonly pid: number
}

/** Waits until exactly `count` workers exist, all of them running and accepted by `isWanted`. */
async function workers(count: number, isWanted = (_: Process) => true): Promise<Process[]> {
  const node = cluster.node(1)
  const { items } = await node.api('GET', '/fnd/v1/fns?consistency=local')
  const { id } = items.find((fn: { name: string }) => fn.name === 'shop')
  return until(async () => {
    const { process_types: types } = await node.api('GET', `/fnd/v1/fns/${id}?consistency=local`)
    const all: Process[] = types?.[0].processes ?? []
    return all.length === count && all.every(one => one.state === 'running' && isWanted(one)) && all
  }, `${count} workers run`)
}

/** Deploys from a new directory, so that no file of another test decides what runs. */
async function deployWorkers(word: string, count: number): Promise<void> {
  const project = `name: shop\nprocesses: { worker: ${count} }\n`
  using own = new Workspace(cluster.node(1), { ...files, 'shop/func.yaml': project })
  await own.ok(deploy(word))
  await workers(count)
}

/** Polls, because a command leaves out the nodes that respond late. */
const printed = (line: string, text: string) =>
  until(async () => (await work.ok(line)).includes(text), `fnd ${line} prints ${text}`)

const logged = (text: string, fn = 'shop/shop') => printed(`logs ${fn} -n 1000`, text)

const warned = (code: string, isWanted = true) =>
  until(
    async () => {
      const { cluster: status } = await cluster.node(1).api('GET', '/fnd/v1/status')
      return status.warnings.some((one: { code: string }) => one.code === code) === isWanted
    },
    `the warning ${code} ${isWanted ? 'appears' : 'ends'}`,
  )

/** Release runs once, before the check, and its failure changes nothing. */
async function releaseOnce(): Promise<void> {
  const first = await work.run(deploy('one'))
  expect(first, first.stderr).toMatchObject({ code: 0 })
  expect(first.stderr).toContain('release of shop: node migrate.mjs\n  migrating to one\n')
  expect(first.stdout).toContain('processes: worker=1')
  await work.ok('secrets set shop TOKEN=s3cret')
  const failure = await work.fails(`${deploy('bad')} --no-check`)
  expect(failure).toMatch(/migrated to bad\n.*nothing was deployed: exit code 3/)
  expect((await work.json('fns show shop/shop')).config.WORD).toBe('one')
  expect(await work.fails(`${deploy('x')} --host localhost.localdomain`)).toContain('own host name')
  expect(migrations).toEqual(['one none', 'bad s3cret'])
}

/** A second deploy waits for a release whose client has gone. */
async function waitForAbandonedRelease(): Promise<void> {
  migrations.length = 0
  const open = Promise.withResolvers<void>()
  gate = open.promise
  const abandoned = work.start(deploy('lost'), { server: cluster.node(0) })
  await until(() => migrations.length === 1, 'the first release runs')
  await abandoned.interrupt('SIGKILL')
  const second = work.start(deploy('two'), { server: cluster.node(2) })
  await second.prints('waiting for another deploy')
  expect(migrations).toEqual(['lost s3cret'])
  gate = undefined
  open.resolve()
  expect(await second.ended).toStartWith('0 ')
  expect(migrations).toEqual(['lost s3cret', 'two s3cret'])
  await logged('migrated to lost')
  await cluster.waitUntilConverged()
  expect(await work.get('/t/shop/shop')).toBe('two')
}

/** Another node shows an abandoned release, and aborts it. */
async function abortRelease(): Promise<void> {
  gate = new Promise(() => {})
  using elsewhere = new Workspace(cluster.node(2), files)
  const stuck = elsewhere.start(`${deploy('stuck')} --name shop`)
  await until(() => migrations.includes('stuck s3cret'), 'the release runs', 60_000)
  await stuck.interrupt()
  await warned('release-running')
  await work.ok('abort shop')
  await warned('release-running', false)
  gate = undefined
}

/** A release that takes too long is stopped. */
async function timeOutRelease(): Promise<void> {
  gate = new Promise(() => {})
  expect(await work.fails(`${deploy('slow')} --release-timeout 1`)).toContain('more than 1 s')
  gate = undefined
}

/** A project runs release for a canary, but not without a change or in a rollback. */
async function releaseCanary(): Promise<void> {
  migrations.length = 0
  work.write({ 'shop/func.yaml': 'name: shop\nprocesses: { worker: 2 }\n' })
  await work.ok(`diff shop --config WORD=three`)
  await work.ok(`${deploy('three')} --traffic 10`)
  await workers(2)
  await logged('worker.2 works on two with s3cret')
  await work.ok(deploy('three'))
  await work.ok(deploy('three'))
  await logged('worker.2 works on three')
  await work.ok('rollback shop/shop')
  await logged('worker.2 finished three')
  expect(migrations).toEqual(['three s3cret', 'three s3cret'])
}

/** Workers are spread, scaled, restarted, and replaced after a change. */
async function scaleWorkers(): Promise<void> {
  await deployWorkers('four', 2)
  await work.ok('secrets set shop TOKEN=other')
  await logged('worker.1 works on four with other')
  await logged('worker.2 works on four with other')
  const before = await workers(2)
  await work.ok('fns scale shop/shop worker=3')
  const all = await workers(3)
  expect(all.slice(0, 2)).toEqual(before)
  expect(new Set(all.map(one => one.node)).size).toBe(3)
  await printed('fns show shop/shop', 'worker, 3 of 3 running: sh worker.sh')

  const { pid } = all[0] as Process
  process.kill(pid, 'SIGKILL')
  await workers(3, one => one.pid !== pid)
  await logged('worker.1 ended with SIGKILL')
  expect(await work.fails('fns scale shop/shop wroker=1')).toContain('it has: worker')
  await work.ok('fns scale shop/shop worker=0')
  await workers(0)
  await until(() => !all.some(one => isAlive(one.pid)), 'the workers have exited')
}

test('a service without web has no trigger, and status warns of its problems', async () => {
  expect(await work.json('deploy jobs --no-check')).toMatchObject({
    url: null,
    processes: { crash: 1 },
  })
  await warned('process-crashing')
  await logged('giving up', 'jobs/jobs')
  await printed('fns show jobs/jobs', 'last after exit code 7')
  await work.ok('fns update jobs/jobs --processes crash=1,other=1')
  await warned('process-unknown')
  await work.ok('fns rm jobs/jobs')
  work.write({ 'jobs/package.json': '{"engines": {"node": ">=999"}}' })
  const onNode = 'deploy jobs --no-check --runtime node'
  expect(await work.fails(onNode)).toContain('it needs Node >=999')
  // The restore of a backup may bring a service for which no node has a Node.
  await work.ok('apps update jobs --annotation fnd.io/restoring=true')
  await work.ok(onNode)
  await work.ok('apps update jobs --annotation fnd.io/restoring=')
  await warned('process-unplaced')
  await work.ok('fns rm jobs/jobs')
  await warned('process-unplaced', false)
})

test("release and workers reach the app's Redis", async () => {
  const count = 'redis-cli -u $REDIS_URL incr n'
  work.write({
    'counts/Procfile': `release: ${count}\nworker: echo counted $(${count}); sleep 1000`,
  })
  await work.ok('apps create counts')
  await work.ok('redis enable counts')
  await work.ok('deploy counts --memory 64')
  await logged('counted 2', 'counts/counts')
  await work.ok('fns rm counts/counts')
})

/** Workers leave a drained node, and a frozen one until it returns. */
async function moveWorkers(): Promise<void> {
  await work.ok('fns scale shop/shop worker=3')
  const spread = await workers(3)
  const idOf = async (at: number) => (await cluster.node(at).api('GET', '/fnd/v1/status')).node_id
  const [first, last] = [await idOf(0), await idOf(2)]
  const leaving = spread.filter(one => one.node === last).map(one => one.pid)
  expect(leaving).not.toEqual([])
  await work.ok(`nodes drain ${last}`)
  expect(leaving.filter(isAlive)).toEqual([])
  const before = await workers(3, one => one.node !== last)
  const stranded = before.filter(one => one.node === first)
  expect(stranded).not.toEqual([])

  cluster.node(0).process.kill('SIGSTOP')
  const after = await workers(3, one => one.node !== first)
  cluster.node(0).process.kill('SIGCONT')
  const pids = [...stranded, ...after].map(one => one.pid)
  await until(() => pids.filter(isAlive).length === 3, 'the doubles have stopped')
  expect((await workers(3)).map(one => one.name)).toEqual(['worker.1', 'worker.2', 'worker.3'])
  await cluster.waitUntilConverged()
  await work.ok(`nodes undrain ${last}`)
  await cluster.waitUntilHealthy()
}

test(
  "an app's releases and workers go through deploys, changes and the loss of nodes",
  async () => {
    await runSteps([
      releaseOnce,
      waitForAbandonedRelease,
      abortRelease,
      timeOutRelease,
      releaseCanary,
      scaleWorkers,
      moveWorkers,
    ])
  },
  storyMs,
)
