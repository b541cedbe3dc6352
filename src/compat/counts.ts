/** Counts calls as IronFunctions and fnlb did: for `/stats`, `/1/lb/stats` and the metric lines. */
import type { ErrorCode } from '../base/errors.ts'
import type { ActiveCall } from '../exec/calls/active-call.ts'
import type { CallOutcome } from '../exec/calls/call.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { CallObserver } from '../exec/observers.ts'
import type { Throughput } from './fnlb/throughput.ts'
import type { MetricLines } from './metric-lines.ts'

/** Passes every event on to `next`. */
export class LegacyCounts implements CallObserver {
  readonly stats = { Queue: 0, Running: 0, Complete: 0 }
  readonly throughput: Throughput
  readonly #next: CallObserver
  readonly #lines: MetricLines | undefined

  constructor(next: CallObserver, throughput: Throughput, lines: MetricLines | undefined) {
    this.#next = next
    this.throughput = throughput
    this.#lines = lines
  }

  queued(spec: FnSpec): void {
    this.stats.Queue += 1
    this.#next.queued(spec)
  }

  placed(call: ActiveCall): void {
    this.stats.Queue -= 1
    this.stats.Running += 1
    this.#next.placed(call)
  }

  recalled(call: ActiveCall): void {
    this.stats.Queue += 1
    this.stats.Running -= 1
    this.#next.recalled?.(call)
  }

  refused(call: ActiveCall, code: ErrorCode): void {
    this.stats.Queue -= 1
    this.#lines?.logRejected(call, code)
    this.#next.refused(call, code)
  }

  released(call: ActiveCall, end: CallOutcome): void {
    this.stats.Running -= 1
    this.stats.Complete += 1
    const { queueMs, startMs, runMs } = call.phases(0)
    const endedMs = call.arrivedMs + queueMs + startMs + runMs
    this.throughput.count(call.spec.fnId, call.waitMs(0), endedMs)
    this.#lines?.logFinished(call, end === 200)
    this.#next.released(call, end)
  }
}
