/** Runs test files with `bun test`. A skipped test counts as failed, and so does an empty file. */
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inOwnNetwork, runCommand } from './command.ts'
import { type Job, type Outcome, type Sharing, sumTimes } from './job.ts'
import { computingFiles, ownNetworkFiles, sandboxedFiles, sensitiveFiles } from './plan.ts'
import type { TestFiles } from './test-files.ts'
import { timeOf } from './times.ts'

const testTimeoutMs = 120_000

export interface TestOptions {
  /** The command that starts Bun, if not the runner's own. */
  readonly bun?: readonly string[]
  readonly isRandomized?: boolean
}

function countOf(report: string, attribute: string): number {
  const element = /<testsuites [^>]*>/.exec(report)?.[0] ?? ''
  return Number(new RegExp(`\\b${attribute}="(\\d+)"`).exec(element)?.[1] ?? 0)
}

async function runTests(files: readonly string[], options: TestOptions): Promise<Outcome> {
  const reportPath = join(tmpdir(), `fnd-test-${crypto.randomUUID()}.xml`)
  const { code, output, ...time } = await runCommand([
    ...(files.some(file => ownNetworkFiles.test(file)) ? inOwnNetwork : []),
    ...(options.bun ?? [process.execPath]),
    'test',
    ...files.map(file => `./${file}`),
    ...(options.isRandomized ? ['--randomize'] : []),
    ...(files.length > 1 ? ['--only-failures'] : []),
    `--timeout=${testTimeoutMs}`,
    '--reporter=junit',
    `--reporter-outfile=${reportPath}`,
  ])
  const report = existsSync(reportPath) ? readFileSync(reportPath, 'utf8') : ''
  rmSync(reportPath, { force: true })
  const skipped = countOf(report, 'skipped')
  const failed = countOf(report, 'failures') + skipped
  const reported = Array.from(report.matchAll(/ file="([^"]+)" tests="[1-9]/g), match => match[1])
  const unreported = files.filter(file => !reported.includes(file))
  const problems = [
    ...(skipped > 0 ? [`error: ${skipped} tests were skipped, which counts as a failure`] : []),
    ...unreported.map(file => `error: ${file} reported no test`),
    ...(code === 0 ? [] : [`exit code ${code} from ${files.join(' ')}`]),
  ]
  return {
    ...time,
    passed: Math.max(0, countOf(report, 'tests') - failed),
    // A crash, or an error outside of tests, has no failed test of its own.
    failed: failed === 0 && problems.length > 0 ? 1 : failed,
    output: [output, ...problems].join('\n'),
  }
}

function sharingOf(file: string): Sharing {
  if (sensitiveFiles.test(file)) return 'sensitive'
  return computingFiles.test(file) ? 'computing' : 'normal'
}

export function fileJob(file: string, options: TestOptions, name = file): Job {
  const run = () => runTests([file], options)
  return { name, sharing: sharingOf(file), expected: timeOf(name), run }
}

/** Runs files in one process, which loads the source once for all of them. */
export function batchJob(files: readonly string[], options: TestOptions): Job {
  return {
    name: files.length === 1 ? `${files[0]}` : `${files[0]} and ${files.length - 1} more`,
    sharing: 'normal',
    expected: sumTimes(files.map(timeOf)),
    run: () => runTests(files, options),
  }
}

export function systemJobs({ system, binary }: TestFiles, options: TestOptions): Job[] {
  const repeated = binary.filter(file => sandboxedFiles.test(file))
  return [
    ...system.map(file => fileJob(file, options)),
    ...repeated.map(file => fileJob(file, options, `${file} as root`)),
  ]
}
