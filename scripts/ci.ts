/** The program behind `.ci/run`. It needs root, and ends with the line `N passed, N failed`. */
import { join } from 'node:path'
import { Command, Option } from 'commander'
import { version } from '../package.json' with { type: 'json' }
import { prepareSystem } from './system-packages.ts'
import type { Change } from './testing/changes.ts'
import { planCi, type Scope, scopeOf } from './testing/ci-steps.ts'
import { root } from './testing/command.ts'
import { readChange } from './testing/git.ts'
import type { Counts, Job, Step } from './testing/job.ts'
import { budgets, partCount } from './testing/plan.ts'
import { type PassedJob, Progress } from './testing/progress.ts'
import { buildBinary, exitWithCounts, runSteps } from './testing/runner.ts'
import { hasSharedSuites, sharedSuites } from './testing/shared-suites.ts'
import { findTestFiles, matchesAny } from './testing/test-files.ts'
import { recordTime } from './testing/times.ts'
import { UnprivilegedCopy } from './testing/unprivileged.ts'

interface Flags {
  readonly all?: boolean
  readonly resume?: boolean
  readonly part?: string
  readonly since?: string
  readonly list?: boolean
  readonly record?: boolean
}

const program = new Command('.ci/run')
  .description('Runs npm test, types, lint, the tests of the changes, and a part of the others.')
  .argument('[words...]', 'run only the jobs, of any part, whose name contains one of these')
  .option('--all', 'run every part of the binary and slow tests')
  .addOption(
    new Option('--resume', 'continue an --all that failed or was stopped').implies({ all: true }),
  )
  .addOption(
    new Option('--part <number>', 'run this part instead of the one that the commit chooses')
      .choices(Array.from({ length: partCount }, (_, index) => `${index + 1}`))
      .conflicts('all'),
  )
  .option('--since <commit>', 'choose the tests for the changes since this commit')
  .addOption(new Option('--list', 'print the jobs instead of running them').conflicts('resume'))
  .option('--record', 'write the times of the jobs that pass into test/times.txt')
  .parse()
const flags = program.opts<Flags>()
const words = program.args
const postponedNamesMax = 40

function keepJobs(steps: readonly Step[], isKept: (job: Job) => boolean): Step[] {
  return steps.map(step => ({ ...step, jobs: step.jobs.filter(isKept) }))
}

function chooseScope(change: Change): Scope {
  if (flags.part !== undefined) return Number(flags.part)
  return flags.all || words.length > 0 ? 'all' : scopeOf(change)
}

function printScope(scope: Scope, { commit, paths, isComplete }: Change): void {
  if (scope === 'all') return
  const files = `${paths.length} ${isComplete ? 'changed' : 'recently changed'} files`
  const rest = scope === 'documents' ? 'which are all documents' : `and part ${scope} of the rest`
  console.log(`Testing ${commit}: ${files}, ${rest}.`)
}

/** As in the release check, results outlast later commits, but not the version. */
function openProgress(): Progress | undefined {
  if (!flags.all || words.length > 0) return undefined
  const progress = new Progress(join(root, 'dist/ci', `${version}.json`))
  if (!flags.resume) progress.clear()
  return progress
}

function printPostponed(postponed: readonly Job[]): void {
  if (postponed.length === 0) return
  const names = postponed.map(({ name }) => `'${name}'`).join(' ')
  const args = postponed.length > postponedNamesMax ? '--all' : names
  console.log(`There was no time for ${postponed.length} tests of the changes.`)
  console.log(`Run them with: .ci/run ${args}`)
}

function printLeftOut(missing: readonly Job[], earlier: readonly PassedJob[]): void {
  for (const { name } of missing) console.log(`skip  ${name}: there is no ../shared`)
  for (const [commit, jobs] of Map.groupBy(earlier, job => job.commit)) {
    console.log(`${jobs.length} jobs had passed at ${commit}, and were not repeated.`)
  }
}

async function main(): Promise<Counts> {
  const change = readChange(root, flags.since)
  const { commit } = change
  const scope = chooseScope(change)
  const copy = new UnprivilegedCopy()
  const { steps, postponed } = planCi(scope, change, findTestFiles(), copy)
  const chosen = keepJobs(steps, ({ name }) => matchesAny(name, words))
  const jobs = chosen.flatMap(step => step.jobs)
  const unmatched = words.find(word => !jobs.some(({ name }) => matchesAny(name, [word])))
  if (unmatched !== undefined) {
    const hint = `List them with .ci/run --all --list, or try: npm test -- ${unmatched}`
    throw new Error(`No job matches ${unmatched}. ${hint}`)
  }
  if (flags.list) {
    for (const step of chosen) for (const job of step.jobs) console.log(`${step.name}: ${job.name}`)
    process.exit(0)
  }
  const missing = hasSharedSuites ? [] : jobs.filter(job => sharedSuites.includes(job))
  if (missing.length === jobs.length) throw new Error('These jobs need the folder ../shared.')
  printScope(scope, change)

  const problem = await prepareSystem()
  if (problem !== undefined) throw new Error(problem)
  await buildBinary()
  await copy.fill()

  const progress = openProgress()
  const earlier = jobs.flatMap(({ name }) => progress?.get(name, commit) ?? [])
  const due = keepJobs(chosen, job => !missing.includes(job) && !progress?.get(job.name, commit))
  const { passed, failed } = await runSteps(due, {
    budgetSeconds: scope === 'all' ? undefined : budgets.ci,
    onPassed({ name }, outcome) {
      progress?.add(name, { passed: outcome.passed, commit })
      if (flags.record) recordTime(name, outcome)
    },
  })
  if (failed === 0) progress?.clear()
  printPostponed(postponed)
  printLeftOut(missing, earlier)
  return { passed: earlier.reduce((sum, job) => sum + job.passed, passed), failed }
}

await exitWithCounts(main)
