/** Runs the jobs of all steps with one scheduler, and prints their results and times. */
import { availableParallelism, cpus } from 'node:os'
import { isRunningCommand, runCommand } from './command.ts'
import { adoptOrphans, stopDescendants } from './descendants.ts'
import { type Counts, type Job, type Outcome, type Step, sumCounts } from './job.ts'
import { formatFailure, formatOutcome, formatSteps, type StepReport } from './report.ts'
import { inStartOrder, loadOf, nextJob, type Slots, slotsFor } from './schedule.ts'

const idlePeriodMs = 400

export interface RunOptions {
  readonly slots?: Slots | undefined
  readonly budgetSeconds?: number | undefined
  onPassed(job: Job, outcome: Outcome): void
}

interface Finished extends Outcome {
  readonly job: Job
  /** Jobs that run together divide that time by their load, so the shares add up to the run. */
  readonly shareSeconds: number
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

async function runJobs(jobs: readonly Job[], options: RunOptions): Promise<Finished[]> {
  const slots = options.slots ?? slotsFor(availableParallelism())
  const waiting = new Set(inStartOrder(jobs))
  /** Each running job, with its share of the time so far. */
  const running = new Map<Job, number>()
  const finished: Finished[] = []
  const done = Promise.withResolvers<Finished[]>()
  let dividedUntilMs = performance.now()

  const divideTime = (): void => {
    const seconds = (performance.now() - dividedUntilMs) / 1000
    dividedUntilMs = performance.now()
    const load = running.keys().reduce((sum, job) => sum + loadOf(job), 0)
    for (const [job, share] of running) running.set(job, share + (seconds * loadOf(job)) / load)
  }
  const run = async (job: Job): Promise<void> => {
    divideTime()
    waiting.delete(job)
    running.set(job, 0)
    const outcome = await job.run()
    divideTime()
    finished.push({ ...outcome, job, shareSeconds: running.get(job) ?? 0 })
    running.delete(job)
    console.log(formatOutcome(job.name, outcome))
    if (outcome.failed === 0) options.onPassed(job, outcome)
    startMore()
  }
  const startMore = (isCoreIdle = false): void => {
    if (finished.length === jobs.length) return done.resolve(finished)
    const job = nextJob([...waiting], [...running.keys()], slots, isCoreIdle)
    if (job === undefined) return
    run(job).catch(done.reject)
    startMore()
  }

  using _watch = watchIdleTime(() => startMore(true))
  startMore()
  return await done.promise
}

export async function runSteps(steps: readonly Step[], options: RunOptions): Promise<Counts> {
  const setup = { name: 'setup and build', passed: 0, failed: 0, seconds: process.uptime() }
  const jobs = steps.flatMap(step => step.jobs)
  adoptOrphans(isRunningCommand)
  const finished = await runJobs(jobs, options)
  const reportOf = (step: Step): StepReport => {
    const own = finished.filter(({ job }) => step.jobs.includes(job))
    const seconds = own.reduce((sum, { shareSeconds }) => sum + shareSeconds, 0)
    return { name: step.name, ...sumCounts(own), seconds }
  }
  for (const outcome of finished) {
    if (outcome.failed > 0) console.log(formatFailure(outcome.job.name, outcome))
  }
  const counts = sumCounts(finished)
  const table = formatSteps([
    setup,
    ...steps.filter(step => step.jobs.length > 0).map(reportOf),
    { name: 'total', ...counts, seconds: process.uptime(), budgetSeconds: options.budgetSeconds },
  ])
  console.log(`\n${table}\n`)
  return counts
}

export async function buildBinary(): Promise<void> {
  const { code, output } = await runCommand([process.execPath, 'build.ts'])
  console.log(output)
  if (code !== 0) throw new Error('The build failed.')
}

/**
 * Ends the process with the line `N passed, N failed`, also if `main` throws. Whatever the jobs
 * have started is stopped at the exit, also after SIGINT or SIGTERM.
 */
export async function exitWithCounts(main: () => Promise<Counts>): Promise<never> {
  process.on('exit', stopDescendants)
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => process.exit(130))
  const { passed, failed } = await main().catch((error: Error) => {
    console.log(error.message)
    return { passed: 0, failed: 1 }
  })
  console.log(`${passed} passed, ${failed} failed`)
  process.exit(failed === 0 ? 0 : 1)
}
