/**
 * Measures what a backlog costs 100 visitors a second, and what they cost the queue. This build and
 * 0.6.0 take turns. The queue of the waiting side is paused, so that it leaves the cores alone.
 */
import { binaryOf, releaseOf } from '../../test/system/upgrade/releases.ts'
import { type Figure, quantile } from '../figures.ts'
import { median, table } from '../fnd.ts'
import { type FndSide, startFnd } from './fnd.ts'

const visitsPerSecond = 100
/** After a pause, the queue needs a moment to reach its rate. */
const resumeMs = 500
const aloneMs = 2000
/** The queue takes about a second to slow down for visitors. Each load adds a warm-up of 0.5 s. */
const adaptMs = 500
const warmUpsMs = 1000
const warmUpTurnMs = 2000
/** Until the rate has been measured, the backlog is made for this one. */
const firstPerSecond = 8000
/** A turn's backlog would last this many turns at the highest rate so far. */
const reserve = 1.5

interface Turn {
  /** Queued calls a second. */
  readonly alone: number
  readonly beside: number
  readonly latenciesMs: readonly number[]
}

interface Build {
  readonly name: string
  readonly fnd: FndSide
  readonly turns: Turn[]
  perSecondMax: number
}

/** Queued calls a second, while `work` runs. */
async function rateDuring(fnd: FndSide, work: () => Promise<unknown>): Promise<number> {
  const [before, fromMs] = [await fnd.waiting(), performance.now()]
  await work()
  return ((before - (await fnd.waiting())) * 1000) / (performance.now() - fromMs)
}

/** Starts and ends with a paused queue. A turn that uses its backlog up is repeated with more. */
async function takeTurn(build: Build, durationMs: number): Promise<Turn> {
  const { fnd } = build
  const turnMs = resumeMs + aloneMs + adaptMs + warmUpsMs + durationMs
  const wanted = (reserve * build.perSecondMax * turnMs) / 1000
  await fnd.fill(wanted - (await fnd.waiting()), Date.now())
  await fnd.control('resume')
  await Bun.sleep(resumeMs)
  const alone = await rateDuring(fnd, () => Bun.sleep(aloneMs))
  await fnd.visit({ rate: visitsPerSecond, durationMs: adaptMs })
  const latenciesMs: number[] = []
  const onLatency = (ms: number): void => void latenciesMs.push(ms)
  const beside = await rateDuring(fnd, () =>
    fnd.visit({ rate: visitsPerSecond, durationMs, onLatency }),
  )
  const isUsedUp = (await fnd.waiting()) === 0
  await fnd.control('pause')
  build.perSecondMax = Math.max(alone, beside, build.perSecondMax * (isUsedUp ? 2 : 1))
  if (isUsedUp) return takeTurn(build, durationMs)
  if (alone === 0) throw new Error(`${build.name} has run none of its waiting calls`)
  return { alone, beside, latenciesMs }
}

function summaryOf({ name, turns }: Build) {
  const latenciesMs = turns.flatMap(turn => turn.latenciesMs)
  const p99Ms = quantile(latenciesMs, 0.99)
  const rates = [median(turns.map(turn => turn.alone)), median(turns.map(turn => turn.beside))]
  return {
    p99Ms,
    kept: median(turns.map(({ alone, beside }) => beside / alone)),
    row: [name, ...rates, latenciesMs.length, median(latenciesMs), p99Ms],
  }
}

export async function measureShare(rounds: number, durationMs: number): Promise<Figure[]> {
  // The release check holds visitors to the release that has protected them best.
  const oldProgram = await binaryOf(releaseOf('b939a12'))
  await using ownFnd = await startFnd(3)
  await using oldFnd = await startFnd(3, 0, oldProgram)
  const own: Build = { name: 'fnd', fnd: ownFnd, turns: [], perSecondMax: firstPerSecond }
  const old: Build = { name: 'fnd 0.6.0', fnd: oldFnd, turns: [], perSecondMax: firstPerSecond }
  for (const build of [own, old]) {
    await build.fnd.control('pause')
    // This turn warms up the JIT compilers.
    await takeTurn(build, Math.min(durationMs, warmUpTurnMs))
  }
  for (let round = 0; round < rounds; round++) {
    for (const build of [own, old]) build.turns.push(await takeTurn(build, durationMs))
  }
  const [now, then] = [summaryOf(own), summaryOf(old)]
  table([
    ['3 nodes', 'queued calls/s', 'beside 100 calls/s', 'those calls', 'p50 ms', 'p99 ms'],
    now.row,
    then.row,
  ])
  for (const { name, turns } of [own, old]) {
    const p99s = turns.map(({ latenciesMs }) => quantile(latenciesMs, 0.99).toFixed(1))
    console.log(`p99 of each round, ${name}: ${p99s.join(' ')}`)
  }
  return [
    {
      name: 'p99 of 100 calls/s beside a backlog',
      value: now.p99Ms / then.p99Ms,
      unit: '× 0.6.0',
      targetMax: 1.3,
    },
    { name: 'queued calls/s beside 100 calls/s', value: now.kept, unit: '× alone', targetMin: 0.3 },
  ]
}
