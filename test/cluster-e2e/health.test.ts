import { expect, test } from 'bun:test'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { countedProject, responsesDuring, untilCounts } from './counted-service.ts'
import { LocalCluster } from './local-cluster.ts'

const waitMs = 60_000

/** Stands in for a database. Without a status, it does not respond. */
function openDatabase() {
  const state: { status: number | undefined } = { status: 200 }
  const server = Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    idleTimeout: 0,
    fetch: () =>
      state.status ? new Response('', { status: state.status }) : new Promise(() => {}),
  })
  const fields = `health_path: /up, health_interval: 1, health_timeout: 2, start_timeout: 5, stop_timeout: 1, config: { REVISION: a, DATABASE: '${server.url}' }`
  return { state, fields, [Symbol.dispose]: () => void server.stop(true) }
}

function untilState(work: Workspace, text: RegExp): Promise<boolean> {
  const isMet = async (): Promise<boolean> => text.test((await work.run('status')).stdout)
  return until(isMet, `the status matches ${text}`, waitMs)
}

async function countInLogs(work: Workspace, text: string): Promise<number> {
  return (await work.ok('logs shop/web')).split(text).length - 1
}

test('instances that all fail keep serving, and one that fails alone is replaced', async () => {
  using database = openDatabase()
  await using cluster = await LocalCluster.start(3)
  const { nodes } = cluster
  using work = new Workspace(cluster.node(0), countedProject(`instances: 2, ${database.fields}`))
  await work.ok('deploy')
  const healthy = await responsesDuring(work, nodes, () => Bun.sleep(2000))
  expect(healthy).toHaveLength(2)

  database.state.status = 503
  const during = await responsesDuring(work, nodes, async () => {
    await untilState(work, /is unhealthy since .*status 503.*its 2 instances keep serving/)
    // Both nodes have then seen a spare fail, and have started the next.
    await until(async () => (await countInLogs(work, '@started')) >= 6, 'spares start', waitMs)
    expect(await countInLogs(work, '@started')).toBe(6)
    await untilState(work, /is unhealthy since/)
  })
  expect(during).toEqual(healthy)
  expect(await countInLogs(work, 'replacing the instance')).toBe(0)

  database.state.status = 200
  await untilState(work, /shop\/web: 2 of 2 instances on 2 nodes\n/)
  await untilCounts(nodes, [0, 1, 1])
  const replaced = await countInLogs(work, 'replacing the instance')
  const sick = await work.get('/t/shop/web/sick')
  const isReplaced = async (): Promise<boolean> =>
    (await countInLogs(work, 'replacing the instance')) > replaced
  await until(isReplaced, 'the sick instance is replaced', waitMs)
  await untilState(work, /shop\/web: 2 of 2 instances on 2 nodes\n/)
  expect(await responsesDuring(work, nodes, () => Bun.sleep(2000))).not.toContain(sick)
}, 200_000)

test('a service with a volume is restarted only if it hangs', async () => {
  using database = openDatabase()
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, countedProject(`volumes: [data], ${database.fields}`))
  await work.ok('deploy')
  const first = await work.get('/t/shop/web')
  for (const status of [503, undefined]) {
    database.state.status = status
    await untilState(work, /is unhealthy since .*its instance keeps serving/)
    expect(await work.get('/t/shop/web')).toBe(first)
    database.state.status = 200
    await untilState(work, /services +1 up/)
  }
  expect(await countInLogs(work, '@started')).toBe(1)
  await work.get('/t/shop/web/hang')
  await until(async () => (await countInLogs(work, '@started')) === 2, 'it restarts', waitMs)
  expect(await work.get('/t/shop/web')).toMatch(/^a \w+$/)
}, 120_000)
