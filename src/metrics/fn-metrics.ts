/**
 * Metrics of each function. The runner looks a `FnMetrics` up once per function and keeps it; each
 * of its methods writes a few numbers and allocates nothing. The size of a scrape is bounded:
 * functions beyond the limit share counters and histograms, labelled `other`.
 */
import { Buckets, type Row, type Sample, type SeriesRegistry } from './series.ts'
import type { MetricName } from './table.ts'

export interface FnLabels {
  readonly appId: string
  readonly appName: string
  readonly fnId: string
  readonly fnName: string
}

/** The outcome of a call that got a slot. */
export type CallMetricOutcome = 'completed' | 'canceled' | 'timeout' | 'error'
/** The outcome of a call that never got a slot. */
export type WaitOutcome = 'canceled' | 'busy' | 'error' | 'moved'

/** From a hot call on a fast machine to the longest timeout that Fn allows. */
const boundsMs = [
  0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 60_000,
  300_000,
]

/** The series that are labelled by name: how long the phases of calls took, and failures. */
interface Times {
  readonly names: { readonly app: string; readonly fn: string }
  readonly waitMs: Buckets
  readonly startMs: Buckets
  readonly runMs: Buckets
  failures: number
  rateLimited: number
}

function timesOf(app: string, fn: string): Times {
  return {
    names: { app, fn },
    waitMs: new Buckets(boundsMs),
    startMs: new Buckets(boundsMs),
    runMs: new Buckets(boundsMs),
    failures: 0,
    rateLimited: 0,
  }
}

export class FnMetrics {
  readonly ids: { readonly app_id: string; readonly fn_id: string }
  readonly waitMs: Buckets
  readonly startMs: Buckets
  readonly runMs: Buckets
  readonly #times: Times
  calls = 0
  waiting = 0
  running = 0
  completed = 0
  canceled = 0
  timeouts = 0
  errors = 0
  busy = 0
  moved = 0

  constructor(labels: FnLabels, times: Times = timesOf(labels.appName, labels.fnName)) {
    this.ids = { app_id: labels.appId, fn_id: labels.fnId }
    this.waitMs = times.waitMs
    this.startMs = times.startMs
    this.runMs = times.runMs
    this.#times = times
  }

  /** A call was an error by the history's definition, which includes the function's own 5xx. */
  failed(): void {
    this.#times.failures += 1
  }

  rateLimited(calls: number): void {
    this.#times.rateLimited += calls
  }

  /** A call arrived and waits for a slot. `start` or `leave` follows. */
  queued(): void {
    this.calls += 1
    this.waiting += 1
  }

  /** The call got a slot. `done` follows. */
  start(): void {
    this.waiting -= 1
    this.running += 1
  }

  /** Undoes `start`. */
  requeue(): void {
    this.waiting += 1
    this.running -= 1
  }

  /** The call got no slot on this node. `waitMs` is undefined if its wait has not ended. */
  leave(waitMs: number | undefined, outcome: WaitOutcome): void {
    this.waiting -= 1
    if (waitMs !== undefined) this.waitMs.observe(waitMs)
    if (outcome === 'busy') this.busy += 1
    else if (outcome === 'moved') this.moved += 1
    else if (outcome === 'canceled') this.canceled += 1
    else this.errors += 1
  }

  /** `startMs` is 0 when the call found a running instance: only cold starts are observed. */
  done(waitMs: number, startMs: number, runMs: number, outcome: CallMetricOutcome): void {
    this.running -= 1
    this.waitMs.observe(waitMs)
    if (startMs > 0) this.startMs.observe(startMs)
    this.runMs.observe(runMs)
    if (outcome === 'completed') this.completed += 1
    else if (outcome === 'error') this.errors += 1
    else if (outcome === 'timeout') this.timeouts += 1
    else this.canceled += 1
  }
}

const other = { appId: 'other', appName: 'other', fnId: 'other', fnName: 'other' }
/** Samples of the histograms of a function, and the length of one without the function's names. */
const timeSamples = 3 * (boundsMs.length + 3) + 2
const timeSampleBytes = 60

export interface FnMetricsLimits {
  /** Functions with counters of their own. */
  readonly fnsMax: number
  /** Limit on the scrape text of all per-function histograms. */
  readonly timesBytesMax: number
}

export class FnMetricsTable {
  readonly #limits: FnMetricsLimits
  readonly #fns = new Map<string, FnMetrics>()
  /** By function. */
  readonly #times = new Map<string, { readonly times: Times; readonly bytes: number }>()
  readonly #otherTimes = timesOf('other', 'other')
  #timesBytes = 0
  #other: FnMetrics | undefined

  constructor(limits: FnMetricsLimits) {
    this.#limits = limits
  }

  of(labels: FnLabels): FnMetrics {
    const known = this.#fns.get(labels.fnId)
    if (known !== undefined) return known
    if (this.#fns.size >= this.#limits.fnsMax) {
      this.#other ??= new FnMetrics(other, this.#otherTimes)
      return this.#other
    }
    const metrics = new FnMetrics(labels, this.#timesFor(labels))
    this.#fns.set(labels.fnId, metrics)
    return metrics
  }

  /** Removes a deleted function's series. Calls that still run are no longer counted. */
  forget(fnId: string): void {
    this.#fns.delete(fnId)
    this.#timesBytes -= this.#times.get(fnId)?.bytes ?? 0
    this.#times.delete(fnId)
  }

  *all(): Generator<FnMetrics> {
    yield* this.#fns.values()
    if (this.#other !== undefined) yield this.#other
  }

  *times(): Generator<Times> {
    for (const { times } of this.#times.values()) yield times
    yield this.#otherTimes
  }

  #timesFor({ fnId, appName, fnName }: FnLabels): Times {
    const nameBytes = Buffer.byteLength(appName) + Buffer.byteLength(fnName)
    const bytes = timeSamples * (timeSampleBytes + nameBytes)
    if (this.#timesBytes + bytes > this.#limits.timesBytesMax) return this.#otherTimes
    const times = timesOf(appName, fnName)
    this.#timesBytes += bytes
    this.#times.set(fnId, { times, bytes })
    return times
  }
}

const counts: readonly Row<FnMetrics>[] = [
  ['fn_queued', fn => fn.waiting],
  ['fn_calls', fn => fn.calls],
  ['fn_running', fn => fn.running],
  ['fn_completed', fn => fn.completed],
  ['fn_canceled', fn => fn.canceled],
  ['fn_timeouts', fn => fn.timeouts],
  ['fn_errors', fn => fn.errors],
  ['fn_server_busy', fn => fn.busy],
  ['fnd_calls_moved', fn => fn.moved],
]

const histograms: readonly (readonly [MetricName, (times: Times) => Buckets])[] = [
  ['fnd_call_wait_seconds', fn => fn.waitMs],
  ['fnd_call_start_seconds', fn => fn.startMs],
  ['fnd_call_run_seconds', fn => fn.runMs],
]

export function registerFnMetrics(registry: SeriesRegistry, table: FnMetricsTable): void {
  for (const [name, count] of counts) {
    registry.add({
      name,
      *samples(): Generator<Sample> {
        for (const fn of table.all()) yield { value: count(fn), sharedLabels: fn.ids }
      },
    })
  }
  registry.add({
    name: 'fnd_call_errors_total',
    *samples(): Generator<Sample> {
      for (const { failures, waitMs, names } of table.times()) {
        if (failures + waitMs.count > 0) yield { value: failures, sharedLabels: names }
      }
    },
  })
  registry.add({
    name: 'fnd_rate_limited_total',
    *samples(): Generator<Sample> {
      for (const { rateLimited, names } of table.times()) {
        if (rateLimited > 0) yield { value: rateLimited, sharedLabels: names }
      }
    },
  })
  for (const [name, buckets] of histograms) {
    registry.add({
      name,
      *samples(): Generator<Sample> {
        for (const times of table.times()) {
          const observed = buckets(times)
          if (observed.count > 0) yield* observed.samples(name, times.names, 0.001)
        }
      },
    })
  }
}
