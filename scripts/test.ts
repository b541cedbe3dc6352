/**
 * Runs one tier of the tests, each file in a process of its own, and ends with the line
 * `N passed, N failed`. A skipped test counts as failed, and so does a file without tests.
 *
 *   npm test               the build and every test outside test/system
 *   npm run test:system    the build and test/system, which needs root and system packages
 *
 * Arguments select the files whose path contains one of them. `--only-tests` leaves out the
 * build. `--jobs N` sets how many files run at once; without it, idle cores get more files.
 */

import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { Glob, type Subprocess } from 'bun'
import { prepareSystem } from './system-packages.ts'
import { filesOfTier, type Jobs, nextFile } from './test-schedule.ts'

const root = join(import.meta.dir, '..')
const bun = process.execPath
const fileTimeoutMs = 15 * 60_000
const testTimeoutMs = 120_000
const idlePeriodMs = 400

/**
 * Chromium aborts its requests whenever another test adds a network interface, and the apps of the
 * recipes must not reach the internet. The recipe for a domain boots a machine without a network.
 */
const ownNetworkFolders = /^test\/system\/(console\/|clients\/|recipes\/(?!domain))/
const inOwnNetwork = ['unshare', '--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh']

interface Outcome {
  readonly name: string
  readonly passed: number
  readonly failed: number
  readonly output: string
  readonly ms: number
  readonly cpuMs: number
}

interface RunResult extends Pick<Outcome, 'output' | 'ms' | 'cpuMs'> {
  readonly code: number
  readonly isTimeout: boolean
}

const running = new Set<Subprocess>()

async function run(command: readonly string[]): Promise<RunResult> {
  const startedMs = performance.now()
  const child = Bun.spawn([...command], {
    cwd: root,
    stdin: 'ignore',
    stdout: 'pipe',
    stderr: 'pipe',
    env: { ...process.env, NO_COLOR: '1', npm_config_update_notifier: 'false' },
  })
  running.add(child)
  let isTimeout = false
  const timer = setTimeout(() => {
    isTimeout = true
    child.kill('SIGKILL')
  }, fileTimeoutMs)
  const chunks: Uint8Array[] = []
  const collect = async (stream: ReadableStream<Uint8Array>) => {
    for await (const chunk of stream) chunks.push(chunk)
  }
  const closed = Promise.all([collect(child.stdout), collect(child.stderr)])
  const code = await child.exited
  clearTimeout(timer)
  // A process that a test left behind may hold the pipes open; it is not waited for.
  await Promise.race([closed, Bun.sleep(2000)])
  running.delete(child)
  return {
    code,
    isTimeout,
    output: Buffer.concat(chunks).toString().trim(),
    ms: performance.now() - startedMs,
    cpuMs: Number(child.resourceUsage()?.cpuTime.total ?? 0) / 1000,
  }
}

function countOf(report: string, attribute: string): number {
  const element = /<testsuites [^>]*>/.exec(report)?.[0] ?? ''
  return Number(new RegExp(`\\b${attribute}="(\\d+)"`).exec(element)?.[1] ?? 0)
}

async function runFile(name: string, reportsDir: string): Promise<Outcome> {
  const reportPath = join(reportsDir, `${name.replaceAll('/', '-')}.xml`)
  const { code, output, isTimeout, ms, cpuMs } = await run([
    ...(ownNetworkFolders.test(name) ? inOwnNetwork : []),
    bun,
    'test',
    `./${name}`,
    `--timeout=${testTimeoutMs}`,
    '--reporter=junit',
    `--reporter-outfile=${reportPath}`,
  ])
  const report = existsSync(reportPath) ? readFileSync(reportPath, 'utf8') : ''
  const total = countOf(report, 'tests')
  const skipped = countOf(report, 'skipped')
  const failed = countOf(report, 'failures') + skipped
  const notes: string[] = []
  if (isTimeout) notes.push(`${name} was killed after ${fileTimeoutMs / 1000} s`)
  if (skipped > 0) notes.push(`${name} skipped ${skipped} tests; that counts as a failure`)
  if (total === 0) notes.push(`${name} ran no test`)
  if (code !== 0) notes.push(`exit code ${code}`)
  // A crash, or an error outside of tests, has an exit code but no failed test of its own.
  const isBroken = code !== 0 || total === 0
  return {
    name,
    passed: Math.max(0, total - failed),
    failed: failed === 0 && isBroken ? 1 : failed,
    output: [output, ...notes].join('\n'),
    ms,
    cpuMs,
  }
}

function print({ name, passed, failed, output, ms, cpuMs }: Outcome): void {
  const time = `${(ms / 1000).toFixed(1)} s (${(cpuMs / 1000).toFixed(1)} s CPU)`
  if (failed === 0) console.log(`ok    ${name}: ${passed} passed, ${time}`)
  else console.log(`\nFAIL  ${name}: ${passed} passed, ${failed} failed, ${time}\n${output}\n`)
}

/** The failed assertions, repeated at the end of a long log. */
function reasonsIn(output: string): string {
  const lines = output.match(/^(\(fail\)|error:|Expected|Received|[+-] ).*/gm) ?? []
  return lines.slice(0, 12).join('\n')
}

/** Calls `onIdle` after each period in which more than a fifth of a core had nothing to do. */
function watchIdleTime(onIdle: () => void): Disposable {
  const sample = () => ({
    atMs: performance.now(),
    idleMs: cpus().reduce((sum, { times }) => sum + times.idle, 0),
  })
  // A container sees cores that it cannot use.
  const otherCores = cpus().length - availableParallelism()
  let before = sample()
  return setInterval(() => {
    const now = sample()
    const idleCores = (now.idleMs - before.idleMs) / (now.atMs - before.atMs)
    before = now
    if (idleCores - otherCores > 1 / 5) onIdle()
  }, idlePeriodMs)
}

async function runFiles(
  files: readonly string[],
  reportsDir: string,
  jobs: Jobs,
): Promise<Outcome[]> {
  const outcomes: Outcome[] = []
  const waiting = new Set(files)
  const started = new Set<string>()
  const finished = Promise.withResolvers<Outcome[]>()
  const startMore = (isMachineIdle = false): void => {
    const file = nextFile([...waiting], [...started], jobs, isMachineIdle)
    if (file === undefined) return
    waiting.delete(file)
    started.add(file)
    runFile(file, reportsDir).then(finish, finished.reject)
    startMore()
  }
  const finish = (outcome: Outcome): void => {
    print(outcome)
    outcomes.push(outcome)
    started.delete(outcome.name)
    if (outcomes.length === files.length) finished.resolve(outcomes)
    else startMore()
  }
  using _watch = watchIdleTime(() => startMore(true))
  startMore()
  return await finished.promise
}

function testFiles(filters: readonly string[], isSystem: boolean): string[] {
  const all = [...new Glob('test/**/*.test.ts').scanSync({ cwd: root })]
  return filesOfTier(all, isSystem).filter(
    path => filters.length === 0 || filters.some(filter => path.includes(filter)),
  )
}

async function main(): Promise<Pick<Outcome, 'passed' | 'failed'>> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      'only-tests': { type: 'boolean', default: false },
      system: { type: 'boolean', default: false },
      jobs: { type: 'string' },
    },
  })
  const files = testFiles(positionals, values.system)
  // Most tests wait for the processes that they start. System tests are heavier.
  const jobsDefault = values.system ? 3 : Math.min(availableParallelism() + 2, 8)
  const usual = Number(values.jobs ?? jobsDefault)
  const jobs = { usual, max: values.jobs === undefined ? usual + 2 : usual }
  const problem =
    (files.length === 0 && 'No test file matches. Files in test/system need test:system.') ||
    (!(usual >= 1) && '--jobs must be a positive number.') ||
    (values.system && (await prepareSystem()))
  if (problem) {
    console.log(problem)
    return { passed: 0, failed: 1 }
  }
  if (!values['only-tests']) {
    const { code, output } = await run([bun, 'build.ts'])
    console.log(output)
    if (code !== 0) return { passed: 0, failed: 1 }
  }
  const reportsDir = mkdtempSync(join(tmpdir(), 'fnd-test-'))
  const outcomes = await runFiles(files, reportsDir, jobs)
  rmSync(reportsDir, { recursive: true, force: true })
  for (const { name, output, failed } of outcomes) {
    if (failed > 0) console.log(`\nFailed: ${name}\n${reasonsIn(output)}`)
  }
  return {
    passed: outcomes.reduce((sum, { passed }) => sum + passed, 0),
    failed: outcomes.reduce((sum, { failed }) => sum + failed, 0),
  }
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.on(signal, () => {
    for (const child of running) child.kill('SIGKILL')
    process.exit(130)
  })
}
const { passed, failed } = await main()
console.log(`${passed} passed, ${failed} failed`)
process.exit(failed === 0 ? 0 : 1)
