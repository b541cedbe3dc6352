/**
 * Mutation testing: injects known bugs into a copy of the sources, one at a time, and reports
 * which tests fail. A bug that no test catches is a gap in the tests. Raft's bugs come from the
 * literature and from the issue trackers of etcd, openraft, hashicorp and others. A mutation
 * replaces text that must occur exactly once, so that it fails loudly when the code has changed.
 *
 * `npm run mutations` runs all of them, `npm run mutations -- --only 3,8` a selection. Both print a
 * summary table.
 */
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { copySources, mutate } from './mutation-copy.ts'
import { mutations, type Suite } from './mutation-list.ts'

const seedsMax = 600
const suiteMsMax = 15 * 60_000

interface Detection {
  /** Undefined if the simulation found a violation. */
  readonly failedSuite?: Suite
  readonly caughtBy: string
  readonly detail: string
}

const raftTests = ['paper', 'election', 'replication', 'reads', 'quorum', 'scenarios']

/** A suite must import the code that it tests, because the binary is not built from the copy. */
const commands: Readonly<Record<Suite, readonly string[]>> = {
  simulation: simulateFrom(1),
  queue: simulateFrom(2 ** 31 + 1),
  files: simulateFrom(2 ** 32 + 1),
  redis: simulateFrom(2 ** 33 + 1),
  control: simulateFrom(2 ** 34 + 1),
  members: runTests('test/cluster/members/members.test.ts'),
  raft: runTests(...raftTests.map(raftTestPath)),
  driver: runTests(raftTestPath('driver')),
  epoch: runTests('replication/epoch.test.ts', 'replication/inline-passes'),
  sessions: runTests('replication/sessions', 'replication/local-reads', 'replication/chains'),
  store: runTests(
    'test/store/log',
    'test/store/snapshot/recover',
    'log-model',
    'test/system/store/journal',
    'test/system/store/log-disk',
  ),
  install: runTests('test/store/snapshot', 'test/system/store/snapshot-install'),
  snapshots: runTests('test/volumes/changes.test.ts'),
  offsite: runTests('test/offsite/bucket.test.ts', 'test/offsite/retention.test.ts'),
  crash: runTests('store-crash', 'test/store/state/db', 'test/system/store/state-db'),
  adoption: runTests('./test/exec/docker/survivors.test.ts', './test/exec/docker/orphans.test.ts'),
  survivors: runTests('./test/node/survivors.test.ts'),
  writeBack: runTests('./test/store/redis-write-back.test.ts'),
  prune: runTests('./test/offsite/prune.test.ts'),
  udp: runTests('./test/system/network/udp.test.ts'),
  shortages: runTests('./test/network/shortages.test.ts'),
  rules: runTests('./test/api/volume-rules.test.ts', './test/deploy/rules.test.ts'),
}

/** With Bun's default timeout of 5 s, a slow test would seem to have caught the bug. */
function runTests(...filters: string[]): string[] {
  return ['test', '--timeout=120000', '--bail', ...filters]
}

function simulateFrom(seed: number, count = seedsMax): string[] {
  return ['scripts/simulate.ts', '--from', `${seed}`, '--count', `${count}`, '--until-failure']
}

function raftTestPath(name: string): string {
  return `test/raft/${name}.test.ts`
}

/** Resolves to undefined if no test of the suite failed. */
async function run(
  dir: string,
  suite: Suite,
  command = commands[suite],
): Promise<Detection | undefined> {
  const child = Bun.spawn([process.execPath, ...command], {
    cwd: dir,
    stdin: 'ignore',
    stdout: 'pipe',
    stderr: 'pipe',
    env: { ...process.env, NO_COLOR: '1' },
  })
  let isTimeout = false
  const timer = setTimeout(() => {
    isTimeout = true
    child.kill('SIGKILL')
  }, suiteMsMax)
  const [out, err, code] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
    child.exited,
  ])
  clearTimeout(timer)
  // On a slow machine, a simulation runs out of time before it runs out of seeds.
  const isSearchOver = isTimeout && command.includes('--until-failure')
  if (code === 0 || isSearchOver) return undefined
  const text = out + err
  const seedFailure = /after \d+ seeds: (seed \d+) (failed[^\n]*)/.exec(text)
  if (seedFailure !== null)
    return { caughtBy: `simulation, ${seedFailure[1]}`, detail: seedFailure[2] ?? '' }
  const testFailure = /^\(fail\) ([^\n]*)/m.exec(text)
  return {
    failedSuite: suite,
    caughtBy: suite,
    detail: testFailure?.[1] ?? `exit code ${code}: ${text.trim().slice(-200)}`,
  }
}

/** Tries the seed that seeds.txt has for a mutation, which saves the search for a rare one. */
async function runKnownSeed(dir: string, number: string): Promise<Detection | undefined> {
  const seeds = readFileSync(join(import.meta.dir, '../test/sim/seeds.txt'), 'utf8')
  const seed = new RegExp(`^(\\d+) finds mutation ${number}$`, 'm').exec(seeds)?.[1]
  if (seed === undefined) return undefined
  const found = await run(dir, 'simulation', simulateFrom(Number(seed), 1))
  if (found === undefined) console.log(`seed ${seed} no longer finds ${number}; update seeds.txt`)
  return found
}

const passingSuites = new Set<Suite>()

/** A suite that fails without the bug too has not caught it. */
async function checkPassesUnchanged(dir: string, { failedSuite }: Detection): Promise<void> {
  if (failedSuite === undefined || passingSuites.has(failedSuite)) return
  const failure = await run(dir, failedSuite)
  if (failure !== undefined) {
    throw new Error(`the suite ${failedSuite} fails without a mutation: ${failure.detail}`)
  }
  passingSuites.add(failedSuite)
}

async function main(): Promise<number> {
  const { values } = parseArgs({ options: { only: { type: 'string', default: '' } } })
  const only = values.only.split(',').filter(text => text !== '')
  const chosen = mutations.filter(({ number }) => only.length === 0 || only.includes(number))
  const dir = copySources()
  let survivors = 0
  const rows: string[] = []
  try {
    // Check that every mutation applies before spending hours on the first.
    for (const mutation of chosen) mutate(dir, mutation)()
    for (const mutation of chosen) {
      const restore = mutate(dir, mutation)
      let found = await runKnownSeed(dir, mutation.number)
      for (const suite of mutation.suites) found ??= await run(dir, suite)
      restore()
      if (found === undefined) survivors += 1
      else await checkPassesUnchanged(dir, found)
      const { number, name } = mutation
      const row = `${number.padStart(3)}  ${name.padEnd(52)}  ${found?.caughtBy ?? 'NOTHING'}`
      rows.push(row)
      console.log(`${row}\n       ${found?.detail.slice(0, 160) ?? ''}`)
    }
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
  console.log(`\n  n  ${'mutation'.padEnd(52)}  caught by\n${rows.join('\n')}`)
  console.log(`\n${chosen.length - survivors} of ${chosen.length} caught`)
  return survivors === 0 ? 0 : 1
}

process.exit(await main())
