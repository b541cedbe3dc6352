/** Decides from the recorded times which files share a process, and when each job starts. Pure. */
import type { Job, Sharing, Time } from './job.ts'

export interface Slots {
  /** How many jobs run at once, without those that mostly wait. */
  readonly usual: number
  /** How many of them may run while a core is idle. */
  readonly whileIdle: number
  /** How many may run with those that mostly wait. */
  readonly total: number
}

export function slotsFor(cores: number): Slots {
  const usual = Math.min(cores + 1, 8)
  return { usual, whileIdle: usual + 3, total: usual + 5 }
}

/** The cores that a job keeps busy on average. */
export function loadOf({ expected }: Job): number {
  return expected.cpuSeconds / expected.seconds
}

function mostlyWaits(job: Job): boolean {
  return loadOf(job) < 0.08
}

/**
 * Jobs that need the machine come first, while it is still empty. After that the longest come
 * first, so that none is left running alone at the end.
 */
export function inStartOrder(jobs: readonly Job[]): Job[] {
  const ranks: Record<Sharing, number> = { alone: 0, sensitive: 1, computing: 2, normal: 2 }
  return jobs.toSorted(
    (a, b) => ranks[a.sharing] - ranks[b.sharing] || b.expected.seconds - a.expected.seconds,
  )
}

function canRunTogether(jobs: readonly Job[]): boolean {
  const has = (sharing: Sharing) => jobs.some(job => job.sharing === sharing)
  if (jobs.length === 1) return true
  if (has('alone')) return false
  return !has('sensitive') || (jobs.length === 2 && has('computing'))
}

/** Returns the job that may start now, if there is one. `waiting` is in start order. */
export function nextJob(
  waiting: readonly Job[],
  running: readonly Job[],
  slots: Slots,
  isCoreIdle: boolean,
): Job | undefined {
  const busy = running.filter(job => !mostlyWaits(job))
  const isFull = busy.length >= (isCoreIdle ? slots.whileIdle : slots.usual)
  if (isFull || running.length >= slots.total) return undefined
  return waiting.find(job => canRunTogether([...running, job]))
}

/**
 * A process needs two seconds of CPU time to load a whole node, so there are few of them.
 * Each recorded time includes that loading, so a batch takes little more than half of this.
 */
const batchSeconds = 150

/** Groups neighbouring files, which load much the same modules. A long file stays alone. */
export function batchesOf(files: readonly string[], timeOf: (file: string) => Time): string[][] {
  const isLong = (file: string) => timeOf(file).seconds > batchSeconds / 2
  const batches = files.filter(isLong).map(file => [file])
  let secondsLeft = 0
  for (const file of files.filter(file => !isLong(file)).sort()) {
    if (secondsLeft <= 0) {
      batches.push([])
      secondsLeft = batchSeconds
    }
    batches.at(-1)?.push(file)
    secondsLeft -= timeOf(file).seconds
  }
  return batches
}

function needsMachine({ sharing }: Job): boolean {
  return sharing === 'alone' || sharing === 'sensitive'
}

/** Estimates by how many seconds a job lengthens a run on two cores. */
function costOf(job: Job): number {
  const { seconds, cpuSeconds } = job.expected
  return needsMachine(job) ? seconds : Math.max(cpuSeconds / 2, seconds / slotsFor(2).whileIdle)
}

/** Estimates how long a run takes on two cores. Even a job that mostly waits must end in it. */
export function secondsOf(jobs: readonly Job[]): number {
  const total = (some: readonly Job[]): number => some.reduce((sum, job) => sum + costOf(job), 0)
  const others = jobs.filter(job => !needsMachine(job))
  const durations = others.map(({ expected }) => expected.seconds)
  return total(jobs.filter(needsMachine)) + Math.max(total(others), ...durations)
}

/** Splits jobs into parts that take about equally long. */
export function splitEvenly(jobs: readonly Job[], count: number): Job[][] {
  const parts = Array.from({ length: count }, () => ({ cost: 0, jobs: [] as Job[] }))
  for (const job of jobs.toSorted((a, b) => costOf(b) - costOf(a))) {
    const shortest = parts.reduce((best, part) => (part.cost < best.cost ? part : best))
    shortest.jobs.push(job)
    shortest.cost += costOf(job)
  }
  return parts.map(part => part.jobs)
}
