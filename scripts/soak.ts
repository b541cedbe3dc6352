/**
 * `npm run soak -- --hours H` runs the simulation, the parsers' random tests, the admin API's model
 * test and the fault injection with new seeds on all cores; `--only` selects one. The simulation's
 * failing seeds are appended to test/sim/seeds.txt, so that every later test run replays them. It
 * prints seeds and steps per hour, and exits with 1 if a seed failed. SIGINT and SIGTERM stop it
 * early, together with its child processes.
 */
import { appendFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { controlSeeds, fileSeeds, queueSeeds, redisSeeds } from '../test/sim/sim.ts'

const root = join(import.meta.dir, '..')
const seedsPath = join(root, 'test/sim/seeds.txt')
const seedsPerProcess = 50
/** The range of a seed decides what runs beside Raft. */
const seedRanges = [0, queueSeeds, fileSeeds, redisSeeds]
/** Seeds of the control plane take several times as long. */
const controlSeedsPerProcess = 20
const randomTests = {
  parsers: [
    'test/http/differential.test.ts',
    'test/http/http2/random.test.ts',
    'test/properties.test.ts',
  ],
  models: [
    'test/cluster/members/autopilot-model.test.ts',
    'test/exec/pool/fairness.test.ts',
    'test/offsite/bucket.test.ts',
    'test/offsite/retention.test.ts',
    'test/redis/replication/inline-passes.test.ts',
    'test/rollout/sim.test.ts',
    'test/store/log/journal-sectors.test.ts',
    'test/store/log/journal.test.ts',
    'test/store/queue/crash.test.ts',
    'test/store/state/apply-model.test.ts',
    'test/store/state/transition.test.ts',
    'test/store/state/versions.test.ts',
    'test/system/long/balancer-model.test.ts',
    'test/system/long/log-model.test.ts',
    'test/system/long/pool-model.test.ts',
    'test/system/long/queue-model.test.ts',
    'test/system/long/scale-model.test.ts',
    'test/system/long/store-crash.test.ts',
    'test/volumes/changes.test.ts',
  ],
  admin: [
    'test/cluster-e2e/admin-model.test.ts',
    'test/deploy/rules.test.ts',
    'test/system/long/fuzz-api.test.ts',
    'test/system/cluster/uptime.test.ts',
  ],
  crashes: ['test/system/cluster/recover.test.ts', 'test/system/store/queue-install.test.ts'],
  injection: ['test/system/injection/injection.test.ts'],
}
const testRounds = 10

const { values } = parseArgs({
  options: {
    hours: { type: 'string', default: '1' },
    from: { type: 'string' },
    only: { type: 'string' },
    cores: { type: 'string', default: `${availableParallelism()}` },
  },
})

if (![undefined, 'simulation', 'control', ...Object.keys(randomTests)].includes(values.only)) {
  console.error('--only must be simulation, control, parsers, models, admin, crashes or injection')
  process.exit(2)
}

const isChosen = (name: string) => (values.only ?? name) === name
if (['admin', 'crashes', 'injection'].some(isChosen))
  await Bun.$`${process.execPath} build.ts`.cwd(root)

const startedMs = performance.now()
const endMs = startedMs + Number(values.hours) * 3_600_000
let next = Number(values.from ?? Math.floor(Math.random() * queueSeeds))
let seeds = 0
let steps = 0
let testRuns = 0
const failed: string[] = []
const shutdown = new AbortController()

function report(): void {
  const hours = (performance.now() - startedMs) / 3_600_000
  console.log(
    `${seeds} seeds, ${steps} steps, ${testRuns} test runs, ${failed.length} failed; ` +
      `${(seeds / hours).toFixed(0)} seeds/h, ${(steps / hours / 1e6).toFixed(0)}M steps/h`,
  )
}

/** Runs seeds in one short-lived process after another. */
async function runWorker(): Promise<void> {
  while (performance.now() < endMs) {
    const from = next
    next += seedsPerProcess
    if (isChosen('simulation')) {
      for (const first of seedRanges) await simulate(first + from, seedsPerProcess)
    }
    if (isChosen('control')) await simulate(controlSeeds + from, controlSeedsPerProcess)
    for (const [name, files] of Object.entries(randomTests)) {
      if (isChosen(name)) await runTests(files, from)
    }
    report()
  }
}

async function runTests(files: readonly string[], seed: number): Promise<void> {
  const env = { FND_SEED: `${seed}`, FND_ROUNDS: `${testRounds}` }
  const paths = files.map(file => `./${file}`)
  const child = Bun.spawn([process.execPath, 'test', '--timeout=600000', ...paths], {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'ignore', 'pipe'],
    signal: shutdown.signal,
  })
  const [output, code] = await Promise.all([child.stderr.text(), child.exited])
  testRuns += 1
  if (code === 0) return
  console.log(output)
  const replay = `FND_SEED=${seed} FND_ROUNDS=${testRounds} npm test -- ${files.join(' ')}`
  failed.push(`a random test failed; replay it with: ${replay}`)
}

async function simulate(from: number, length: number): Promise<void> {
  const child = Bun.spawn(
    [process.execPath, 'scripts/simulate.ts', '--from', `${from}`, '--count', `${length}`],
    { cwd: root, stdin: 'ignore', stdout: 'pipe', stderr: 'inherit', signal: shutdown.signal },
  )
  const text = await new Response(child.stdout).text()
  await child.exited
  for (const [line, seed, how] of text.matchAll(/^seed (\d+) failed at [\d.]+ ms: (.*)$/gm)) {
    console.log(line)
    failed.push(line)
    appendFileSync(seedsPath, `${seed} ${how}\n`)
  }
  const count = /, (\d+) steps,/.exec(text)?.[1]
  // A process that exits before printing its summary line has crashed.
  if (count === undefined) failed.push(`the run from seed ${from} exited with ${child.exitCode}`)
  seeds += length
  steps += Number(count ?? 0)
}

for (const [signal, exitCode] of [
  ['SIGINT', 130],
  ['SIGTERM', 143],
] as const) {
  process.on(signal, () => {
    shutdown.abort()
    report()
    process.exit(exitCode)
  })
}
console.log(`running seeds from ${next} for ${values.hours} h`)
await Promise.all(Array.from({ length: Number(values.cores) }, runWorker))
console.log(failed.join('\n'))
process.exit(failed.length === 0 ? 0 : 1)
