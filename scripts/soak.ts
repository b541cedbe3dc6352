/**
 * `npm run soak -- --hours H` runs the simulation with new seeds on all cores. Failing seeds are
 * appended to test/sim/seeds.txt, so that every later test run replays them. It prints seeds and
 * steps per hour, and exits with 1 if a seed failed. SIGINT and SIGTERM stop it early, together
 * with its child processes.
 */
import { appendFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'

const root = join(import.meta.dir, '..')
const seedsPath = join(root, 'test/sim/seeds.txt')
const seedsPerProcess = 200

const { values } = parseArgs({
  options: {
    hours: { type: 'string', default: '1' },
    from: { type: 'string' },
    cores: { type: 'string', default: `${availableParallelism()}` },
  },
})

const startedMs = performance.now()
const endMs = startedMs + Number(values.hours) * 3_600_000
let next = Number(values.from ?? Math.floor(Math.random() * 2 ** 32))
let seeds = 0
let steps = 0
const failed: string[] = []
const shutdown = new AbortController()

function report(): void {
  const hours = (performance.now() - startedMs) / 3_600_000
  console.log(
    `${seeds} seeds, ${steps} steps, ${failed.length} failed; ${(seeds / hours).toFixed(0)} ` +
      `seeds/h, ${(steps / hours / 1e6).toFixed(0)}M steps/h`,
  )
}

/** Runs seeds in one short-lived process after another. */
async function runWorker(): Promise<void> {
  while (performance.now() < endMs) {
    const from = next
    next += seedsPerProcess
    const child = Bun.spawn(
      [
        process.execPath,
        'scripts/simulate.ts',
        '--from',
        `${from}`,
        '--count',
        `${seedsPerProcess}`,
      ],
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
    report()
  }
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
