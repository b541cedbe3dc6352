/** Compares the durable queue with RabbitMQ and bunqueue, and measures the cost of a backlog. */

import { readFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { type Figure, printFigures } from './figures.ts'
import { median, table } from './fnd.ts'
import { startBunqueue } from './queue/bunqueue.ts'
import { type FndSide, startFnd } from './queue/fnd.ts'
import { startRabbitMq } from './queue/rabbitmq.ts'
import { services } from './queue/services.ts'
import { measureShare } from './queue/share.ts'
import { drive, type Side } from './queue/side.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string' },
    seconds: { type: 'string' },
    clients: { type: 'string', default: '1,64,256' },
    parts: { type: 'string', default: 'cluster,distant,single,share,callers,backlog,services' },
  },
})
const rounds = Number(values.rounds ?? 3)
/** The JIT compilers need about this long for each new kind of load. */
const warmUpMs = 8000
const durationMs = Number(values.seconds ?? 3) * 1000

/** Runs both sides alternately after a warm-up. Returns the ratios of fnd's medians. */
async function compare(fnd: Side, other: Side, mode: 'kept' | 'run', clients: number) {
  const runs = [fnd, other].map(side => ({ side, rates: [] as number[], p99s: [] as number[] }))
  for (let round = 0; round <= rounds; round++) {
    for (const { side, rates, p99s } of runs) {
      const { perSecond, p99Ms } = await drive(
        side,
        mode,
        clients,
        round === 0 ? warmUpMs : durationMs,
      )
      if (round === 0) continue
      rates.push(perSecond)
      p99s.push(p99Ms)
    }
  }
  table([
    [`${mode}, ${clients} clients`, 'calls/s', 'p99 ms'],
    ...runs.map(({ side, rates, p99s }) => [side.name, median(rates), median(p99s)]),
  ])
  const ratio = (of: 'rates' | 'p99s') => median(runs[0]?.[of] ?? []) / median(runs[1]?.[of] ?? [])
  return { rate: ratio('rates'), p99: ratio('p99s') }
}

/**
 * Compares the first seconds of two new clusters, and returns the ratio of their rates. It then
 * goes on, because the whole path of a call takes longer than one warm-up to compile.
 */
async function compareNew(fnd: Side, other: Side): Promise<number> {
  const ours = await drive(fnd, 'run', 64, warmUpMs)
  const theirs = await drive(other, 'run', 64, warmUpMs)
  table([
    ['run, 64 clients, new cluster', 'calls/s', 'p99 ms'],
    [fnd.name, ours.perSecond, ours.p99Ms],
    [other.name, theirs.perSecond, theirs.p99Ms],
  ])
  for (const side of [fnd, other]) await drive(side, 'run', 64, warmUpMs)
  return ours.perSecond / theirs.perSecond
}

async function cluster(): Promise<Figure[]> {
  await using rabbit = await startRabbitMq()
  await using fnd = await startFnd(3)
  const unit = '× RabbitMQ'
  const atFirst = await compareNew(fnd, rabbit)
  const { rate: value } = await compare(fnd, rabbit, 'run', 64)
  const figures: Figure[] = [
    { name: 'accepted, run and recorded', value, unit, targetMin: 0.9 },
    { name: 'the same on a new cluster', value: atFirst, unit, targetMin: 0.6 },
  ]
  for (const clients of values.clients.split(',').filter(Boolean).map(Number)) {
    const { rate, p99 } = await compare(fnd, rabbit, 'kept', clients)
    figures.push({
      name: `accepted, ${clients} clients`,
      value: rate,
      unit,
      targetMin: clients === 1 ? 0.7 : 1,
    })
    figures.push({ name: `p99 until 202, ${clients} clients`, value: p99, unit, targetMax: 1.5 })
  }
  return figures
}

async function distant(): Promise<Figure[]> {
  const roundTripMs = 10
  await using rabbit = await startRabbitMq(roundTripMs)
  await using fnd = await startFnd(3, roundTripMs)
  console.log(`With a round trip of ${roundTripMs} ms between the nodes:`)
  await compareNew(fnd, rabbit)
  const figures: Figure[] = []
  for (const [name, mode, clients] of [
    ['accepted, run and recorded', 'run', 64],
    ['accepted, 64 clients', 'kept', 64],
  ] as const) {
    const { rate: value } = await compare(fnd, rabbit, mode, clients)
    figures.push({
      name: `${name}, ${roundTripMs} ms apart`,
      value,
      unit: '× RabbitMQ',
      targetMin: 0.7,
    })
  }
  return figures
}

async function single(): Promise<Figure[]> {
  await using bunqueue = await startBunqueue()
  await using fnd = await startFnd(1)
  const { rate: value } = await compare(fnd, bunqueue, 'run', 64)
  return [{ name: 'the same on one node', value, unit: '× bunqueue', targetMin: 0.8 }]
}

async function callerP99(fnd: FndSide, pace: { rate?: number }): Promise<number> {
  const p99s: number[] = []
  for (let round = 0; round <= rounds; round++) p99s.push(await fnd.visit({ durationMs, ...pace }))
  return median(p99s.slice(1))
}

/** Queued calls a second, while `work` runs. */
async function drainRate(fnd: FndSide, work: () => Promise<unknown>): Promise<number> {
  const [before, fromMs] = [await fnd.waiting(), performance.now()]
  await work()
  const left = await fnd.waiting()
  if (left === 0) throw new Error('the backlog was used up before the end of the run')
  if (left === before) throw new Error(`none of the ${left} waiting calls has run`)
  return ((before - left) * 1000) / (performance.now() - fromMs)
}

async function fillBacklog(fnd: FndSide, count: number): Promise<void> {
  const dueMs = Date.now() + count / 12
  await fnd.fill(count, dueMs)
  await Bun.sleep(Math.max(0, dueMs - Date.now()))
}

/** Its defaults give the p99 of each side 4,000 calls. */
function share(): Promise<Figure[]> {
  return measureShare(Number(values.rounds ?? 5), Number(values.seconds ?? 8) * 1000)
}

async function callers(): Promise<Figure[]> {
  const figures: Figure[] = []
  for (const [name, pace] of [
    ['32 callers', {}],
    ['1,000 calls/s', { rate: 1000 }],
  ] as const) {
    await using fnd = await startFnd(3)
    const withoutMs = await callerP99(fnd, pace)
    await fillBacklog(fnd, 100_000)
    let withMs = 0
    const perSecond = await drainRate(fnd, async () => {
      withMs = await callerP99(fnd, pace)
    })
    table([
      ['', 'p99 ms', 'with a queue', 'queued calls/s'],
      [name, withoutMs, withMs, perSecond],
    ])
    figures.push({
      name: `p99 at ${name} beside a queue`,
      value: withMs / withoutMs,
      unit: '× without',
      targetMax: 3,
    })
  }
  return figures
}

async function backlog(): Promise<Figure[]> {
  await using fnd = await startFnd(1)
  const { leader } = fnd
  const restingMb = async (restMs: number) => {
    await Bun.sleep(restMs)
    return (
      Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${leader.pid}/status`, 'utf8'))?.[1]) /
      1024
    )
  }
  const restartS = async () => {
    await leader.kill()
    const fromMs = performance.now()
    leader.spawn()
    await leader.waitUntilHealthy()
    return (performance.now() - fromMs) / 1000
  }
  const [emptyS, emptyMb] = [await restartS(), await restingMb(5000)]
  await fnd.fill(1_000_000, Date.now() + 86_400_000)
  const [filledMb, fullS, fullMb] = [
    await restingMb(20_000),
    await restartS(),
    await restingMb(5000),
  ]
  if ((await fnd.waiting()) !== 1_000_000) throw new Error('calls were lost')
  return [
    {
      name: 'memory with 1,000,000 waiting',
      value: filledMb - emptyMb,
      unit: 'MB more',
      targetMax: 64,
    },
    { name: 'the same after a restart', value: fullMb - emptyMb, unit: 'MB more', targetMax: 64 },
    { name: 'start with them, after SIGKILL', value: fullS - emptyS, unit: 's more', targetMax: 2 },
  ]
}

const figures: Figure[] = []
for (const part of [cluster, distant, single, share, callers, backlog, services]) {
  if (values.parts.split(',').includes(part.name)) figures.push(...(await part()))
}
printFigures(figures)
