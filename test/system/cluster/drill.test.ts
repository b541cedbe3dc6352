/** A restore drill: the copy must not run the original's queued calls and schedules. */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { cli, clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary, type Deployed, Fnd } from '../../e2e/fnd.ts'
import { detach } from '../../e2e/queued.ts'
import { until } from '../../until.ts'

setDefaultTimeout(180_000)

/** The bodies that the function was called with. */
const ran: string[] = []
const backedUp = { ...Promise.withResolvers<void>(), isDone: false }
const recorder = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  fetch: async request => {
    const body = await request.text()
    if (backedUp.isDone) ran.push(body)
    // The calls of the original stay unfinished, so that they are in its backup.
    else await backedUp.promise
    return new Response()
  },
})
const original = new Fnd()
const backup = join(original.dir, 'fnd.backup')
let job: Deployed

const enqueue = (node: Fnd, body: string) => detach(`${node.url}/invoke/${job.id}`, body)

async function restore(node: Fnd, file: string, ...flags: string[]): Promise<string> {
  return Bun.$`${binary} restore ${file} --data ${node.dataDir} ${flags}`.text()
}

beforeAll(async () => {
  await original.start()
  const source = `export default async input =>
    (await fetch('${recorder.url}', { method: 'POST', body: String(input) })).text()`
  const settings = { 'schedule.tick': { cron: '* * * * * *', body: 'tick' } }
  job = await original.deploy('job', { source })
  for (const body of ['a', 'b']) await enqueue(original, body)
  await cli(original, 'backup', `${backup}.early`)
  await original.create('timer', await original.upload({ source }), { settings })
  expect(await cli(original, 'backup', backup)).toMatchObject({ code: 0 })
  await original.stop('SIGKILL')
  backedUp.isDone = true
  backedUp.resolve()
})

afterAll(async () => {
  await original[Symbol.asyncDispose]()
  await recorder.stop(true)
})

test('without --paused, restore lists the pending work, which then runs', async () => {
  await using copy = new Fnd()
  ran.length = 0
  await using early = new Fnd()
  expect(await restore(early, `${backup}.early`)).toContain('2 queued calls and 0 schedules will')
  expect(await restore(copy, backup)).toMatch(/\d+ queued calls and 1 schedule will run/)
  await copy.start()
  await until(
    () => ['a', 'b', 'tick'].every(one => ran.includes(one)),
    'all pending work has run',
    clusterTimeoutMs,
  )
  expect((await cli(copy, 'calls', 'resume')).stdout).toContain('were not paused')
})

test('with --paused nothing runs until resumed, across elections and restarts', async () => {
  await using cluster = await LocalCluster.prepare(3)
  ran.length = 0
  const output = await restore(cluster.node(0), backup, '--paused')
  expect(output).toContain('until you run: fnd calls resume')
  for (const node of cluster.nodes) await node.start()
  await cluster.waitUntilHealthy()
  const joined = cluster.node(2)
  expect((await enqueue(joined, 'c')).status).toBe(202)
  const route = { path: '/old', image: (await joined.api('GET', `/v2/fns/${job.id}`)).image }
  await joined.api('POST', '/v1/apps/v1/routes', { route: { ...route, type: 'async' } })
  expect((await fetch(`${joined.url}/r/v1/old`, { method: 'POST', body: 'v1' })).status).toBe(202)
  for (const at of [0, 2]) await cluster.restart(at)
  const { node_id: id } = await joined.api('GET', '/fnd/v1/status')
  expect(await cli(joined, 'nodes', 'transfer', String(id))).toMatchObject({ code: 0 })
  await Bun.sleep(2500)
  await fetch(`${joined.url}/invoke/${job.id}`, { method: 'POST', body: 'sync' })
  expect(ran).toEqual(['sync'])
  const paused = await cli(cluster.node(1), 'status')
  expect(paused.code).toBe(6)
  expect(paused.stdout).toMatch(/schedules are paused.*\n.*fnd calls resume/)

  expect((await cli(cluster.node(1), 'calls', 'resume')).stdout).toContain('are resumed')
  const all = ['a', 'b', 'c', 'v1', 'tick']
  await until(
    () => all.every(one => ran.includes(one)),
    'all pending work has run',
    clusterTimeoutMs,
  )
  await cluster.restart(0)
  await cluster.waitUntilConverged()
  expect((await cli(cluster.node(0), 'status')).stdout).not.toContain('paused')
})

test('a paused cluster gives no task to IronFunctions workers', async () => {
  await using copy = new Fnd()
  await restore(copy, backup, '--paused')
  await copy.start()
  const annotations = {
    'fnd.io/dialect': 'iron',
    'fnd.io/format': 'default',
    'fnd.io/max-running': 1,
  }
  const fields = { app_id: job.appId, name: 'task', image: 'localhost/task:1', annotations }
  const { id } = await copy.api('POST', '/v2/fns', fields)
  for (const body of ['first', 'second']) {
    const headers = { 'fn-invoke-type': 'detached' }
    await fetch(`${copy.url}/invoke/${id}`, { method: 'POST', body, headers })
  }
  expect(await copy.api('GET', '/tasks')).toBeNull()
  await cli(copy, 'calls', 'resume')
  expect(await copy.api('GET', '/tasks')).toMatchObject({ payload: 'second' })
})
