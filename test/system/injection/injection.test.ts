/**
 * A bug anywhere outside Raft and storage costs only the work that met it. For each subsystem of a
 * real node, seeded choices of a method throw at their Nth call while one app is at work.
 */
import { expect, test } from 'bun:test'
import { enqueue, stateOf, waitForResult } from '../../e2e/queued.ts'
import { rounds } from '../../seed.ts'
import { temporaryDir } from '../../store/sample.ts'
import { until } from '../../until.ts'
import { shareSetup } from '../shared-setup.ts'
import { runSteps, storyMs } from '../story.ts'
import { subsystemOf, subsystems, type Workload, workloads } from './subsystems.ts'
import { type Resources, Target } from './target.ts'

/** `npm run soak -- --only injection` tries other seeds. */
const seed = Number(process.env.FND_SEED ?? 1)
const rankOf = (text: string) => Bun.hash.xxHash32(text, seed)
let target: Target
/** How often each workload calls each method. */
const calls = new Map<Workload, Record<string, number>>()
let bystanderPid: number | undefined
let before: Resources

const setup = shareSetup(async resources => {
  const dir = resources.use(temporaryDir())
  target = resources.use(await Target.start(dir.path))
  await target.work()
  for (const workload of workloads) {
    await target.inject()
    expect([workload, await target.work(workload)]).toEqual([workload, 0])
    calls.set(workload, (await target.inject()).counts)
  }
  bystanderPid = await target.bystanderPid()
  expect(bystanderPid).toBeNumber()
  await target.stopVictim()
  before = await until(async () => {
    const seen = await target.resources()
    return seen.pool.instances === 1 && seen.processes === 2 && seen.containers === 0 && seen
  }, 'only the instance of the other app and its init are left')
})

async function expectNothingLeft(): Promise<void> {
  await target.stopVictim()
  let seen = before
  const isBack = async () => {
    seen = await target.resources()
    seen = { ...seen, descriptors: Math.max(seen.descriptors, before.descriptors) }
    return Bun.deepEquals(seen, before)
  }
  await until(isBack, 'all is released', 30_000).catch(() => expect(seen).toEqual(before))
}

test.each(Object.keys(subsystems))(
  `a throw in %s leaves no trace (FND_SEED=${seed})`,
  async name => {
    const workload = workloads.find(one => one === name) ?? 'functions'
    const counts = calls.get(workload) ?? {}
    const methods = Object.keys(counts)
      .filter(method => subsystemOf(method.slice(0, method.indexOf(':'))) === name)
      .sort((a, b) => rankOf(a) - rankOf(b))
    expect(methods.length).toBeGreaterThan(2)
    // Timing decides how often some methods run, so not every fault is reached.
    for (let at = 0, thrown = 0; thrown < rounds; at++) {
      const method = methods[at % methods.length] as string
      const nth = 1 + (rankOf(`${at} ${method}`) % Math.min(counts[method] ?? 1, 30))
      // The soak shows only stderr.
      console.error(`throwing at call ${nth} of ${method}`)
      await target.inject({ method, nth })
      await target.work(workload)
      if ((await target.inject()).stack !== '') thrown += 1
      await until(
        async () => (await target.bystanderPid()) === bystanderPid,
        'it is the same',
        9000,
      )
      await expectNothingLeft()
    }
    await until(async () => (await target.work(workload)) === 0, 'the victim works again')
  },
  120_000 * rounds,
)

// These run at the end of a turn, where no caller would learn of a failure.
test.each([
  ['http/server/http1.ts:Http1Connection.writePending', 5],
  ['cluster/link/transport.ts:Link.write', 12],
])('no request hangs after a throw in %s', async (method, nthMax) => {
  for (let nth = 1; nth <= nthMax; nth++) {
    await target.inject({ method, nth })
    await target.work()
    expect((await target.inject()).stack).toContain(method)
  }
  await expectNothingLeft()
  await until(async () => (await target.work()) === 0, 'the victim works again')
})

test('a service whose process cannot be tracked is stopped', async () => {
  await target.inject({ method: 'exec/service/records.ts:ServiceRecords.follow', nth: 1 })
  await target.work('services')
  expect((await target.inject()).stack).not.toBe('')
  await expectNothingLeft()
})

test('a throw in the wait for an init leaves no process', async () => {
  await until(async () => {
    await (await fetch(target.victim.url)).text()
    return (await target.resources()).pool.instances === 2
  }, 'the victim has an instance on this node')
  await target.inject({ method: 'exec/process/child.ts:Reaper.wait', nth: 1 })
  await expectNothingLeft()
  expect((await target.inject()).stack).toContain('killInit')
})

/** A queued call runs after a throw at any step of its admission. */
async function throwInAdmission(): Promise<void> {
  const { node, victim } = target
  await target.drainOther()
  let nth = 0
  do {
    await target.inject({ method: 'exec/invocations.ts:Invocations.sizeOf', nth: ++nth })
    expect((await waitForResult(node, await enqueue(victim.url))).state).toBe('done')
  } while ((await target.inject()).stack !== '')
  expect(nth).toBeGreaterThan(3)
}

/** The faults are logged, counted and shown by the status. */
async function reportFaults(): Promise<void> {
  await target.drainOther()
  await target.inject({ method: 'exec/pool/pool.ts:Pool.acquire', nth: 'all' })
  for (let count = 0; count < 6; count++) expect((await fetch(target.victim.url)).status).toBe(500)
  await target.inject()
  const logged = '"operation":"call","app":"victim"'
  await until(() => target.node.logText().includes(logged), 'the fault is logged')
  expect(await target.node.currentMetric('fnd_internal_errors_total')).toBeGreaterThan(5)
  const { cluster } = await target.node.api('GET', '/fnd/v1/status')
  expect(JSON.stringify(cluster.warnings)).toContain('call of the app victim failed')
}

/** A call whose result cannot be applied waits, and is not lost. */
async function throwInResult(): Promise<void> {
  const { node, victim } = target
  // The other node would apply the result, and so stop holding the call.
  await target.drainOther()
  await target.inject({ method: 'store/queue/transaction.ts:QueueTransaction.finish', nth: 'all' })
  const call = await enqueue(victim.url)
  const waiting = await until(async () => {
    const seen = await stateOf(node, call)
    return seen.attempts.length > 0 && seen
  }, 'its attempt is recorded')
  expect(waiting.attempts[0]?.error).toBe('internal server error')
  expect(node.logText()).toContain('"command":"queue.end","isRejected":true')
  expect(await target.bystanderPid()).toBe(bystanderPid)
  await target.inject()
  expect((await waitForResult(node, call)).state).toBe('done')
}

/** A throw inside Raft stops the node, which says what to do. */
async function throwInRaft(): Promise<void> {
  await target.inject({ method: 'raft/core/core.ts:RaftCore.advance', nth: 1 })
  await target.node.request('POST', '/v2/apps', { name: 'last' }).catch(() => undefined)
  expect(await target.node.process.exited).toBe(1)
  expect(target.node.logText()).toMatch(/injected into raft.*invariant of Raft.*start fnd again/)
}

test(
  'a node that runs all calls survives and reports faults, until one is in Raft',
  async () => {
    setup.discardAfterTest()
    await runSteps([throwInAdmission, reportFaults, throwInResult, throwInRaft])
  },
  storyMs,
)
