/** What the scheduler starts: a test file, a batch of files, a check or an outside suite. */

export interface Counts {
  readonly passed: number
  readonly failed: number
}

export interface Time {
  readonly seconds: number
  readonly cpuSeconds: number
}

export interface Outcome extends Counts, Time {
  /** It is printed only after a failure. */
  readonly output: string
  /** Replaces the number of tests in the job's line. */
  readonly summary?: string
}

/**
 * What may run beside a job:
 *
 * - `alone`: nothing, because the job fills the machine itself.
 * - `sensitive`: one `computing` job. It injects faults against real timeouts, or measures.
 * - `computing`: anything. It uses one core, and starts no server.
 * - `normal`: other `normal` and `computing` jobs.
 */
export type Sharing = 'alone' | 'sensitive' | 'computing' | 'normal'

export interface Job {
  /** The key in the table of times, in the lists of `plan.ts`, and in the results of a run. */
  readonly name: string
  readonly sharing: Sharing
  readonly expected: Time
  run(): Promise<Outcome>
}

/** Jobs whose time is reported together. */
export interface Step {
  readonly name: string
  readonly jobs: readonly Job[]
}

export function sumCounts(all: readonly Counts[]): Counts {
  return {
    passed: all.reduce((sum, { passed }) => sum + passed, 0),
    failed: all.reduce((sum, { failed }) => sum + failed, 0),
  }
}

export function sumTimes(all: readonly Time[]): Time {
  return {
    seconds: all.reduce((sum, { seconds }) => sum + seconds, 0),
    cpuSeconds: all.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0),
  }
}
