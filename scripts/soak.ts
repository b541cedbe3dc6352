/**
 * `npm run soak -- --hours H` runs the simulation and the parsers' random tests with new seeds on
 * all cores; `--only simulation` or `--only parsers` selects one. The simulation's failing seeds
 * are appended to test/sim/seeds.txt, so that every later test run replays them. It prints seeds
 * and steps per hour, and exits with 1 if a seed failed. SIGINT and SIGTERM stop it early, together
 * with its child processes.
 */
import { appendFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'

const root = join(import.meta.dir, '..')
const seedsPath = join(root, 'test/sim/seeds.txt')
const seedsPerProcess = 200
const parserTests = ['./test/http/differential.test.ts', './test/properties.test.ts']
const parserRounds = 10

const { values } = parseArgs({
  options: {
    hours: { type: 'string', default: '1' },
    from: { type: 'string' },
    only: { type: 'string' },
    cores: { type: 'string', default: `${availableParallelism()}` },
  },
})

if (![undefined, 'simulation', 'parsers'].includes(values.only)) {
  console.error('--only must be simulation or parsers')
  process.exit(2)
}

const startedMs = performance.now()
const endMs = startedMs + Number(values.hours) * 3_600_000
let next = Number(values.from ?? Math.floor(Math.random() * 2 ** 32))
let seeds = 0
let steps = 0
let parserRuns = 0
const failed: string[] = []
const shutdown = new AbortController()

function report(): void {
  const hours = (performance.now() - startedMs) / 3_600_000
  console.log(
    `${seeds} seeds, ${steps} steps, ${parserRuns} parser runs, ${failed.length} failed; ` +
      `${(seeds / hours).toFixed(0)} seeds/h, ${(steps / hours / 1e6).toFixed(0)}M steps/h`,
  )
}

/** Runs seeds in one short-lived process after another. */
async function runWorker(): Promise<void> {
  while (performance.now() < endMs) {
    const from = next
    next += seedsPerProcess
    if (values.only !== 'parsers') await simulate(from)
    if (values.only !== 'simulation') await testParsers(from)
    report()
  }
}

async function testParsers(seed: number): Promise<void> {
  const env = { FND_SEED: `${seed}`, FND_ROUNDS: `${parserRounds}` }
  const child = Bun.spawn([process.execPath, 'test', '--timeout=600000', ...parserTests], {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'ignore', 'pipe'],
    signal: shutdown.signal,
  })
  const [output, code] = await Promise.all([child.stderr.text(), child.exited])
  parserRuns += 1
  if (code === 0) return
  console.log(output)
  const replay = `FND_SEED=${seed} FND_ROUNDS=${parserRounds} npm test -- differential properties`
  failed.push(`a parser failed; replay it with: ${replay}`)
}

async function simulate(from: number): Promise<void> {
  const child = Bun.spawn(
    [process.execPath, 'scripts/simulate.ts', '--from', `${from}`, '--count', `${seedsPerProcess}`],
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
  seeds += seedsPerProcess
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
