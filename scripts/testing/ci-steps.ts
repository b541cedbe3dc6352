/** The steps of `.ci/run`. */
import { type Change, jobsConcerning, jobsWithin } from './changes.ts'
import { runCommand } from './command.ts'
import type { Job, Outcome, Sharing, Step } from './job.ts'
import { budgets, inEveryRun, partCount } from './plan.ts'
import { costOf, splitEvenly } from './schedule.ts'
import { sharedSuites } from './shared-suites.ts'
import { findTestFiles } from './test-files.ts'
import { fileJob, systemJobs } from './test-jobs.ts'
import { timeOf } from './times.ts'
import type { UnprivilegedCopy } from './unprivileged.ts'

/** A script that ends with its own `N passed, N failed` counts as that, and any other as one. */
async function runScript(command: readonly string[]): Promise<Outcome> {
  const { code, ...result } = await runCommand(command)
  const counts = [...result.output.matchAll(/^(\d+) passed, (\d+) failed$/gm)].at(-1)
  const failed = Math.max(Number(counts?.[2] ?? 0), code === 0 ? 0 : 1)
  return { ...result, passed: Number(counts?.[1] ?? 1 - failed), failed }
}

function script(name: string, sharing: Sharing = 'normal', prefix: readonly string[] = []): Job {
  const run = () => runScript([...prefix, ...name.split(' ')])
  return { name, sharing, expected: timeOf(name), run }
}

export interface Plan {
  readonly steps: readonly Step[]
  /** The slow tests of the changed folders for which the run has no time. */
  readonly postponed: readonly Job[]
}

/** `part` counts from 1. */
export function planCi(
  part: number | 'all',
  change: Change,
  { prefix, bun }: Pick<UnprivilegedCopy, 'prefix' | 'bun'>,
): Plan {
  const files = findTestFiles()
  const slow = [...systemJobs(files, {}), ...sharedSuites, script('npm run test:install')]
  const listed = Object.values(inEveryRun).flat()
  const rest = slow.filter(({ name }) => !listed.includes(name))
  const parts = splitEvenly(rest, partCount)
    .map((jobs, index) => ({
      name: `slow tests, part ${index + 1} of ${partCount}`,
      jobs,
      budgetSeconds: budgets.ci.rotating,
    }))
    .filter((_, index) => part === 'all' || part === index + 1)
  const inOtherParts = rest.filter(job => !parts.some(({ jobs }) => jobs.includes(job)))
  const concerned = jobsConcerning(change, inOtherParts)
  const partCost = rest.reduce((sum, job) => sum + costOf(job), 0) / partCount
  const changed = {
    name: 'slow tests of changed folders',
    jobs: jobsWithin(partCost, change, concerned),
    budgetSeconds: budgets.ci.rotating,
  }
  const steps = [
    {
      name: 'npm test',
      jobs: [script('npm test', 'alone', prefix)],
      budgetSeconds: budgets.quick.total,
    },
    {
      name: 'types and lint',
      jobs: [script('npm run types'), script('npm run lint')],
      budgetSeconds: budgets.ci.checks,
    },
    {
      name: 'binary tests',
      jobs: files.binary.map(file => fileJob(file, { bun })),
      budgetSeconds: budgets.ci.binary,
    },
    {
      name: 'slow tests of every run',
      jobs: slow.filter(({ name }) => listed.includes(name)),
      budgetSeconds: budgets.ci.everyRun,
    },
    ...parts,
    ...(changed.jobs.length > 0 ? [changed] : []),
  ]
  return { steps, postponed: concerned.filter(job => !changed.jobs.includes(job)) }
}
