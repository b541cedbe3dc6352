/** The old server and the one that was restored from it. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { statSync } from 'node:fs'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { sharedFnd } from '../../e2e/fnd.ts'
import { shared } from '../../shared.ts'
import { until } from '../../until.ts'
import { Receiver } from '../../webhook/receiver.ts'
import { runSteps, storyMs } from '../story.ts'
import { Site, serverEnv, untilWarns, withLogin } from './site.ts'
import { S3Store } from './store.ts'

setDefaultTimeout(240_000)

const node = sharedFnd(serverEnv)
const store = shared(await S3Store.start())
let site: Site
let runs = 0
const counter = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => Response.json(++runs) })

beforeAll(async () => {
  site = new Site(node, store)
  site.write({ 'bill.js': `export default () => fetch('${counter.url}')` })
  const { fn_id: id } = await site.json('deploy bill.js --app shop')
  const annotations = { 'fnd.io/schedule.often': { cron: '* * * * * *' } }
  await node.api('PUT', `/v2/fns/${id}`, { annotations })
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  await site.save()
})

afterAll(async () => {
  site[Symbol.dispose]()
  await counter.stop(true)
})

/** The copy is gone afterwards, so only the old server can run the schedule. */
async function replace(): Promise<void> {
  await using server = await site.restore()
  await site.ok(`offsite enable ${site.bucket}`, { ...withLogin, server })
}

async function untilScheduleRuns(): Promise<void> {
  const before = runs
  await until(() => runs >= before + 2, 'the schedule runs', 60_000)
}

async function untilStatusBegins(pattern: RegExp): Promise<void> {
  const matches = async () => pattern.test((await site.run('status')).stdout.split('\n')[0] ?? '')
  await until(matches, `the status begins with ${pattern}`, 60_000)
}

/** A mistaken drill stops no running server, even if that then crashes. */
async function replaceRunningServer(): Promise<void> {
  await replace()
  // The server records every five seconds that it is running.
  const replacedMs = Date.now()
  const heartbeat = `${node.dataDir}/offsite-heartbeat`
  const recordedMs = () => statSync(heartbeat, { throwIfNoEntry: false })?.mtimeMs ?? 0
  await until(() => recordedMs() > replacedMs + 1000, 'it has run since the takeover')
  await node.stop('SIGKILL')
  await node.start()
  await untilStatusBegins(/was replaced.*run twice/)
  await untilScheduleRuns()
  const refusal = await site.fails(`offsite enable ${site.bucket}`, withLogin)
  expect(refusal).toContain('Only if it was a drill')
  await site.ok(`offsite enable ${site.bucket} --take-over`, withLogin)
  await site.save()
  expect(await site.ok('status')).not.toContain('replaced')
  await site.ok('offsite release --yes')
  await untilWarns(node)
}

/** A store that is down at the start only delays the schedule. */
async function startWithoutStore(): Promise<void> {
  await node.stop()
  store.inject = () => 'hang'
  await node.start()
  await untilScheduleRuns()
  await node.stop()
  store.inject = undefined
}

/** A server that was down runs no job until an operator decides, and says so. */
async function replaceStoppedServer(): Promise<void> {
  await using receiver = new Receiver()
  await node.start()
  await site.ok(`webhook set ${receiver.url}`)
  await node.stop('SIGKILL')
  await replace()
  const before = runs
  await node.start()
  await untilStatusBegins(/was replaced.*are held/)
  await site.ok('call shop/bill --async')
  await node.stop()
  await node.start()
  await until(() => receiver.events.includes('+cluster-replaced'), 'the webhook is told', 120_000)
  expect(receiver.events[0]).toBe('+cluster-replaced')
  expect(runs).toBe(before)

  expect(await site.json('calls resume')).toEqual({ was_paused: true })
  await untilScheduleRuns()
  await untilStatusBegins(/was replaced.*While both run/)
}

test(
  'a replaced server holds its jobs only if it was down at the takeover',
  async () => {
    await runSteps([replaceRunningServer, startWithoutStore, replaceStoppedServer])
    await node.stop()
  },
  storyMs,
)

test('a cluster is held if all nodes were down, and not if only its leader was', async () => {
  await using ownStore = await S3Store.start()
  await using cluster = await LocalCluster.start(3, serverEnv)
  using user = new Site(cluster.node(0), ownStore)
  const statusMatches = (pattern: RegExp) =>
    until(async () => pattern.test((await user.run('status')).stdout), `${pattern}`, 60_000)
  const takeOver = async (): Promise<void> => {
    await using server = await user.restore()
    await user.ok(`offsite enable ${user.bucket}`, { ...withLogin, server })
  }
  await user.ok(`offsite enable ${user.bucket}`, withLogin)
  await user.save()

  await cluster.node(2).stop()
  await takeOver()
  await cluster.node(2).start()
  await until(async () => (await user.run('nodes transfer 3')).code === 0, 'node 3 leads', 60_000)
  await user.fails('offsite run')
  await statusMatches(/was replaced.*While both run/)

  await user.ok(`offsite enable ${user.bucket} --take-over`, withLogin)
  await user.save()
  await Promise.all(cluster.nodes.map(one => one.stop()))
  await takeOver()
  await Promise.all(cluster.nodes.map(one => one.start()))
  await statusMatches(/was replaced.*are held/)
})
