/** The steps of `.ci/run`. */
import { type Change, changesOnlyDocuments, jobsConcerning, jobsWithin } from './changes.ts'
import { runCommand } from './command.ts'
import type { Job, Outcome, Sharing, Step } from './job.ts'
import { budgets, inEveryRun, partCount } from './plan.ts'
import { splitEvenly } from './schedule.ts'
import { sharedSuites } from './shared-suites.ts'
import { inputsOf, type TestFiles } from './test-files.ts'
import { batchJob, fileJob, systemJobs } from './test-jobs.ts'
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
  /** The tests of the changes for which the run has no time. */
  readonly postponed: readonly Job[]
}

/** A part of the rotation, counted from 1, all parts, or only the tests of the changed pages. */
export type Scope = number | 'all' | 'documents'

export function scopeOf(change: Change): Scope {
  if (changesOnlyDocuments(change)) return 'documents'
  return (Number.parseInt(change.commit, 16) % partCount) + 1
}

/** The source tests that name a page are quick, and some of them read every page. */
function documentStep({ source }: TestFiles, bun: readonly string[]): Step {
  const files = source.filter(file => inputsOf(file).pages.length > 0)
  return { name: 'tests of documents', jobs: [batchJob(files, { bun })] }
}

function codeSteps(part: number | 'all', tests: readonly Job[], prefix: readonly string[]): Step[] {
  const listed = Object.values(inEveryRun).flat()
  const rotating = tests.filter(({ name }) => !listed.includes(name))
  const parts = splitEvenly(rotating, partCount)
    .map((jobs, index) => ({ name: `rotation, part ${index + 1} of ${partCount}`, jobs }))
    .filter((_, index) => part === 'all' || part === index + 1)
  return [
    { name: 'npm test', jobs: [script('npm test', 'alone', prefix)] },
    { name: 'types and lint', jobs: [script('npm run types'), script('npm run lint')] },
    { name: 'tests of every run', jobs: tests.filter(({ name }) => listed.includes(name)) },
    ...parts,
  ]
}

export function planCi(
  scope: Scope,
  change: Change,
  files: TestFiles,
  { prefix, bun }: Pick<UnprivilegedCopy, 'prefix' | 'bun'>,
): Plan {
  const tests = [
    ...files.binary.map(file => fileJob(file, { bun })),
    ...systemJobs(files, {}),
    ...sharedSuites,
    script('npm run test:install'),
  ]
  const steps = scope === 'documents' ? [documentStep(files, bun)] : codeSteps(scope, tests, prefix)
  const fixed = steps.flatMap(step => step.jobs)
  const others = tests.filter(job => !fixed.includes(job))
  const wanted = jobsConcerning(change, others, ({ name }) => inputsOf(name))
  const jobs = jobsWithin(budgets.ciJobs, fixed, wanted)
  return {
    steps: [...steps, { name: 'tests of the changes', jobs }],
    postponed: wanted.filter(job => !jobs.includes(job)),
  }
}
