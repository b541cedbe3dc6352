/**
 * Queued calls from many clients while nodes, leaders included, are killed, partitioned and paused.
 */

import { randomFrom } from '../../../random.ts'
import { until } from '../../../until.ts'
import type { Cluster, Member } from '../member.ts'
import { faults } from './faults.ts'
import { uploadSource } from './functions.ts'
import { Jobs } from './jobs.ts'
import { CallRecorder } from './recorder.ts'
import type { Loss } from './verdict.ts'

/** Reports the client's name for the call, and the id that fnd gave it. */
const source = `export default {
  async fetch(request) {
    book.write((await request.text()).trim() + ' ' + request.headers.get('fn-call-id') + '\\n')
    await Bun.sleep(Math.random() * 20)
    return new Response('done')
  }
}`
const clients = 32
const faultNames = ['killed', 'cut off', 'paused']
/** One call in this many has a body large enough to be stored as a file. */
const longEvery = 200

export interface QueueRoundsOptions {
  /** Clients continue until this many calls are accepted and this many rounds have passed. */
  readonly calls: number
  readonly rounds: number
  /** Maximum calls per second. */
  readonly rate: number
  readonly seed: number
  readonly log: (line: string) => void
}

export async function runQueueRounds(cluster: Cluster, options: QueueRoundsOptions) {
  const { first, members } = cluster
  const random = randomFrom(options.seed)
  const anyMember = () => members[Math.floor(random() * members.length)] as Member
  using recorder = new CallRecorder(cluster.machines.clientAddress)
  const app = await first.api('POST', '/v2/apps', { name: 'q', config: { BOOK: recorder.address } })
  const image = await uploadSource(first, source)
  const fn = await first.api('POST', '/v2/fns', {
    app_id: app.id,
    name: 'job',
    image,
    annotations: { 'fnd.io/concurrency': 20 },
  })
  using jobs = new Jobs(cluster)
  await jobs.deploy()
  await cluster.waitUntilConverged()
  const losses: Loss[] = []
  const accepted = new Set<string>()
  let count = 0
  let isStopped = false
  const submit = (fnId: string, name: number, body: string, headers = {}) =>
    until(() => offer(anyMember(), fnId, name, body, headers), `call ${name} is accepted`, 90_000)
  const client = async () => {
    while (!isStopped) {
      const pause = Bun.sleep((clients * 1000) / options.rate)
      const name = ++count
      const body = String(name).padEnd(name % longEvery === 0 ? 100_000 : 0)
      accepted.add(`${name} ${await submit(fn.id, name, body)}`)
      await pause
    }
  }
  const nemesis = async () => {
    for (let round = 0; round < options.rounds || accepted.size < options.calls; round++) {
      await Bun.sleep(1500)
      // The last jobs finish during the last fault, so that they add no time.
      if (round + 1 >= options.rounds && accepted.size >= options.calls) jobs.stop()
      const name = faultNames[round % faultNames.length] ?? ''
      const victim = round % 2 === 0 ? await cluster.waitForLeader() : anyMember()
      const fromMs = Date.now()
      // Every fourth fault lasts long enough for the leader to reassign the node's calls.
      await faults[name]?.({
        cluster,
        victim,
        losses: [],
        random: round % 4 === 1 ? () => 4 : random,
      })
      await cluster.waitUntilHealthy()
      losses.push({ address: victim.machine.address, fromMs, toMs: Date.now() })
      options.log(`${victim.name} ${name}: ${accepted.size} accepted, ${recorder.starts.size} ran`)
    }
  }
  await Promise.all([
    nemesis().finally(() => {
      isStopped = true
      jobs.stop()
    }),
    jobs.run(submit),
    ...Array.from({ length: clients }, client),
  ])
  await cluster.waitUntilHealthy()
  for (let left = Number.POSITIVE_INFINITY; left > 0;) {
    const before = left
    await until(async () => {
      await Bun.sleep(1000)
      left = await gauge(first, 'fnd_async_waiting')
      return left < before
    }, `fewer than ${before} calls are left`)
    options.log(`${left} left`)
  }
  await cluster.waitUntilConverged()
  const { failedCrashers, ...jobFaults } = await jobs.judge(losses)
  return {
    accepted: accepted.size,
    repeated: [...recorder.starts.values()].filter(runs => runs.length > 1).length,
    faults: {
      neverRan: [...accepted].filter(call => !recorder.starts.has(call)).length,
      ranUnderAnotherId: [...recorder.starts.keys()].filter(call => !accepted.has(call)).length,
      failed: (await gauge(first, 'fnd_async_failed')) - failedCrashers,
      ...jobFaults,
    },
  }
}

/** Returns the call's id, or undefined if the call must be submitted again. */
async function offer(
  { url }: Member,
  fnId: string,
  name: number,
  body: string,
  headers: object,
): Promise<string | undefined> {
  const response = await fetch(`${url}/invoke/${fnId}`, {
    method: 'POST',
    headers: { 'fn-invoke-type': 'detached', 'idempotency-key': String(name), ...headers },
    body,
    signal: AbortSignal.timeout(1000),
  }).catch(() => undefined)
  const text = await response?.text().catch(() => '')
  if (response === undefined || response.status === 503) return undefined
  if (response.status !== 202) throw new Error(`call ${name}: ${response.status} ${text}`)
  return response.headers.get('fn-call-id') ?? ''
}

async function gauge({ url, token }: Member, name: string): Promise<number> {
  const headers = { authorization: `Bearer ${token}` }
  const text = await (await fetch(`${url}/metrics`, { headers })).text()
  return Number(new RegExp(`^${name} (\\d+)$`, 'm').exec(text)?.[1])
}
