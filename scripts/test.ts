/** The program behind `npm test`. It ends with the line `N passed, N failed`. */
import { Command, Option } from 'commander'
import { prepareSystem } from './system-packages.ts'
import type { Counts, Step } from './testing/job.ts'
import { budgets, unbatchedFiles } from './testing/plan.ts'
import { buildBinary, exitWithCounts, runSteps } from './testing/runner.ts'
import { batchesOf, type Slots } from './testing/schedule.ts'
import { findTestFiles, loadsApi, type TestFiles } from './testing/test-files.ts'
import { batchJob, fileJob, systemJobs } from './testing/test-jobs.ts'
import { recordTime, timeOf } from './testing/times.ts'

interface Flags {
  readonly binary?: boolean
  readonly system?: boolean
  readonly onlyTests?: boolean
  readonly jobs?: string
  readonly randomize?: boolean
  readonly record?: boolean
}

const program = new Command('npm test --')
  .description('Builds fnd, and runs the source tests and a smoke test of the binary.')
  .argument('[words...]', 'run the source and binary tests whose path contains one of these')
  .addOption(new Option('--binary', 'run the binary tests instead').conflicts('system'))
  .option('--system', 'run the system tests instead, which need root')
  .option('--only-tests', 'leave out the build')
  .option('--jobs <number>', 'how many processes run at once (default: enough to fill the cores)')
  .option('--randomize', 'run the tests of each process in a random order')
  .option('--record', 'run each file in its own process, and write its time into test/times.txt')
  .parse()
const flags = program.opts<Flags>()
const words = program.args

function stepsOf(files: TestFiles): Step[] {
  const options = { isRandomized: flags.randomize === true }
  const binary = { name: 'binary tests', jobs: files.binary.map(file => fileJob(file, options)) }
  if (flags.system) return [{ name: 'system tests', jobs: systemJobs(files, options) }]
  if (flags.binary) return [binary]
  const single = files.source.filter(file => flags.record || unbatchedFiles.includes(file))
  const others = files.source.filter(file => !single.includes(file))
  const groups = [...Map.groupBy(others, loadsApi).values()]
  const batches = [...single.map(file => [file]), ...groups.flatMap(one => batchesOf(one, timeOf))]
  return [
    { name: 'source tests', jobs: batches.map(batch => batchJob(batch, options)) },
    { name: 'smoke test', jobs: files.smoke.map(file => fileJob(file, options)) },
    ...(words.length > 0 ? [binary] : []),
  ]
}

function fixedSlots(text: string): Slots {
  const count = Number(text)
  if (!(count >= 1)) throw new Error('--jobs must be a positive number.')
  return { usual: count, whileIdle: count, total: count }
}

async function main(): Promise<Counts> {
  const slots = flags.jobs === undefined ? undefined : fixedSlots(flags.jobs)
  const hasNoJobs = (word: string) => stepsOf(findTestFiles([word])).every(s => s.jobs.length === 0)
  const unmatched = words.find(hasNoJobs)
  if (unmatched !== undefined) {
    const hint = 'npm run test:system runs the files in test/system, and npm test all others.'
    throw new Error(`No test file of this command matches ${unmatched}. ${hint}`)
  }
  const problem = flags.system ? await prepareSystem() : undefined
  if (problem !== undefined) throw new Error(problem)
  const files = findTestFiles(words)
  const needsBinary = flags.system || files.binary.length + files.smoke.length > 0
  if (needsBinary && !flags.onlyTests) await buildBinary()
  return runSteps(stepsOf(files), {
    slots,
    budgetSeconds: flags.system || flags.binary || words.length > 0 ? undefined : budgets.quick,
    onPassed({ name }, outcome) {
      if (flags.record) recordTime(name, outcome)
    },
  })
}

await exitWithCounts(main)
