/**
 * Runs the cluster simulation with fixed seeds, with seeds that once failed, and with those of the
 * commit for a limited time. A failure prints how to replay it.
 */
import { afterAll, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { seed as commitSeed } from '../../seed.ts'
import { runSeed } from '../../sim/run-seed.ts'
import { controlSeeds, fileSeeds, queueSeeds, redisSeeds, type SimResult } from '../../sim/sim.ts'
import { allCommands } from '../../store/sample.ts'
import { runSteps, storyMs } from '../story.ts'

// Unlike most test files, this one runs long enough to repay early compilation.
Bun.unsafe.setJITPolicy(1)

const seedsPerKind = 20
/** More seeds of Raft and the state run, up to this one, while a required event is too rare. */
const seedMax = 100
const commitSeedsMs = 10_000
/** Seeds of the control plane take about a second each. */
const controlSeedCount = 16

/** Each of these events must occur at least this often in the fixed seeds. */
const requiredEvents: Readonly<Record<string, number>> = {
  'answers: read': 100,
  'answers: swap': 100,
  'answers: unknown': 100,
  'answers: write': 100,
  'autopilot: change': 30,
  'autopilot: node is leaving': 5,
  'autopilot: transfer': 3,
  'branch: a journal write during another': 100,
  'branch: append rejected': 100,
  'branch: applied entries lost': 50,
  'branch: applied while the log was being written': 100,
  'branch: applied while the state was being flushed': 20,
  'branch: conflicting entries replaced': 10,
  'branch: damage of a record imagined and found': 100,
  'branch: damage of a sector imagined and found': 100,
  'branch: election tells a commit': 3,
  'branch: end imagined': 100,
  'branch: entries of earlier terms sent': 100,
  'branch: heartbeat confirms reads': 100,
  'branch: install repeated by a start': 1,
  'branch: joint configuration': 20,
  'branch: journal begun anew in the same file': 100,
  'branch: journal flushed by a start': 50,
  'branch: journal home at a start': 50,
  'branch: journal home at an end': 10,
  'branch: journal turned': 100,
  'branch: journal write of many sectors': 100,
  'branch: leader gave up its term': 20,
  'branch: leader': 100,
  'branch: leadership handed over': 50,
  'branch: log begun anew': 20,
  'branch: log truncated': 100,
  'branch: lost voter replaced': 3,
  'branch: pre-vote rejected': 50,
  'branch: probe waits': 50,
  'branch: progress probe': 50,
  'branch: progress replicate': 100,
  'branch: progress snapshot': 20,
  'branch: queue ahead of the state at a start': 5,
  'branch: queue behind the state at a start': 5,
  'branch: queue installed': 10,
  'branch: read asked of the leader': 100,
  'branch: read before the first commit of the term': 3,
  'branch: removed node retired': 20,
  'branch: second snapshot refused': 3,
  'branch: simple configuration': 50,
  'branch: snapshot installed': 20,
  'branch: snapshot resumed': 20,
  'branch: state flushed': 100,
  'branch: state settled': 100,
  'branch: vote by transfer': 50,
  'branch: vote rejected': 50,
  'branch: waited for an index': 50,
  'branch: window of appends full': 20,
  'branch: write forwarded': 100,
  'branch: write went home at once': 100,
  'fault: a journal write failed': 5,
  'fault: a transaction failed': 1,
  'fault: blackout': 5,
  'fault: crash during a journal write': 5,
  'fault: crash during a transaction': 1,
  'fault: damaged record found': 1,
  'fault: damaged sector found': 1,
  'fault: disk full': 5,
  'fault: disk lost': 5,
  'fault: fatal': 5,
  'fault: flapping': 5,
  'fault: frame changed on its way': 100,
  'fault: kill': 20,
  'fault: link clogged': 20,
  'fault: message doubled': 100,
  'fault: message into a cut link': 100,
  'fault: message lost': 100,
  'fault: message of long ago': 100,
  'fault: no room for a transaction': 5,
  'fault: no room for a write': 5,
  'fault: no room for the journal at a start': 1,
  'fault: no room to apply': 5,
  'fault: no room to settle': 5,
  'fault: partition, bridge': 5,
  'fault: partition, halves': 5,
  'fault: partition, leader': 5,
  'fault: partition, links': 5,
  'fault: partition, one way': 5,
  'fault: partition, one': 5,
  'fault: pause': 20,
  'fault: power': 20,
  'fault: queue of a link full': 20,
  'fault: slow write': 20,
  'fault: snapshot given up': 2,
  'fault: stop': 20,
  'fault: torn write found': 2,
  'fault: transaction dropped by a crash': 5,
  'fault: transaction kept by a crash': 5,
  'fault: write found whole that was not acknowledged': 10,
  'files: change allowed': 20,
  'files: change copying': 20,
  'files: copied by the leader': 5,
  'files: referenced': 100,
  'heal: a majority': 5,
  'heal: all': 50,
  'queue: end ok': 100,
  'queue: token refused': 20,
  'queue: end stale': 20,
  'fault: Redis connection broken': 100,
  'fault: Redis thread died': 2,
  'fault: leader stranded': 3,
  'redis: EXEC aborted': 10,
  'redis: EXEC ran': 100,
  'redis: behind the state at a start': 10,
  'redis: epoch': 50,
  'redis: half written at a start': 3,
  'redis: batch continued': 50,
  'redis: inline passes adopted': 50,
  'redis: history linearizable': 10,
  'redis: installed': 10,
  'redis: long request': 20,
  'redis: call behind another': 100,
  'redis: local read among five voters or more': 100,
  'redis: local read on a learner': 10,
  'redis: read after a deadline': 10,
}

const counts = new Map<string, number>()
let seeds = 0
let steps = 0

function run(seed: number): SimResult {
  const result = runSeed(seed)
  seeds += 1
  steps += result.steps
  return result
}

function runCounted(seed: number): void {
  for (const [name, count] of run(seed).counts) counts.set(name, (counts.get(name) ?? 0) + count)
}

function rareEvents(): string[] {
  const rare = Object.entries(requiredEvents).filter(([name, min]) => (counts.get(name) ?? 0) < min)
  return rare.map(([name, min]) => `${name}: ${counts.get(name) ?? 0} of ${min}`)
}

const startedMs = performance.now()

/** Seeds that once failed pass. */
function runFailedSeeds(): void {
  const text = readFileSync(join(import.meta.dir, '../../sim/seeds.txt'), 'utf8')
  const found = text.split('\n').flatMap(line => /^\d+/.exec(line)?.[0] ?? [])
  expect(found.length).toBeGreaterThan(0)
  for (const seed of found) runCounted(Number(seed))
}

/** The fixed seeds keep every invariant, and cover the important events. */
function runFixedSeeds(): void {
  for (const first of [0, queueSeeds, fileSeeds, redisSeeds]) {
    for (let at = 1; at <= seedsPerKind; at++) runCounted(first + at)
  }
  for (let seed = seedsPerKind + 1; seed <= seedMax && rareEvents().length > 0; seed++) {
    runCounted(seed)
  }
  expect(rareEvents()).toEqual([])
}

test(
  'the fixed seeds and those that once failed pass, and cover the important events',
  async () => {
    await runSteps([runFailedSeeds, runFixedSeeds])
  },
  storyMs,
)

test('the seeds of this commit pass', () => {
  const endMs = performance.now() + commitSeedsMs
  for (let seed = commitSeed; performance.now() < endMs; seed++) {
    run(seed)
    run(seed < queueSeeds ? seed + queueSeeds : seed - queueSeeds)
    run(seed + fileSeeds)
    run(seed + redisSeeds)
  }
}, 600_000)

test('the control plane keeps its invariants with every kind of command, and replays', () => {
  const runFrom = (first: number): SimResult[] =>
    Array.from({ length: controlSeedCount }, (_, at) => run(controlSeeds + first + at))
  const fixed = runFrom(1)
  const seedsWith = (event: string) =>
    fixed.filter(({ counts }) => counts.has(`control: ${event}`)).length
  for (const event of ['volume moved', 'volume failed over'])
    expect(seedsWith(event), event).toBeGreaterThan(1)
  // No cluster has the version that `cluster.note` needs.
  const types = allCommands.map(({ type }) => type).filter(type => type !== 'cluster.note')
  const required = [
    ...types.map(type => `committed ${type}`),
    'error outcome-unknown',
    'error upgrade-pending',
    'outcome secrets-key-replaced',
    'change of members, allowed',
    'worker placed',
  ]
  const missing = (): string[] => required.filter(event => seedsWith(event) === 0)
  // Any change to a timer changes which seeds reach the rare events.
  while (fixed.length < 24 && missing().length > 0) fixed.push(run(controlSeeds + fixed.length + 1))
  expect(missing()).toEqual([])
  expect(fixed[0]?.traceHash).toBe(run(controlSeeds + 1).traceHash)
  runFrom(commitSeed)
}, 600_000)

afterAll(() => {
  const seconds = (performance.now() - startedMs) / 1000
  console.log(
    `${seeds} seeds, ${steps} steps in ${seconds.toFixed(0)} s: ` +
      `${((seeds / seconds) * 3600).toFixed(0)} seeds/h, ${(((steps / seconds) * 3600) / 1e6).toFixed(0)}M steps/h`,
  )
})
