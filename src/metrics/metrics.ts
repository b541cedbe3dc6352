/**
 * All metrics of a node. Counting is negligible (see `FnMetrics`), but a scrape costs time in
 * proportion to the number of series, and any local process may ask. So concurrent scrapes share
 * one result, which is cached long enough that scraping takes at most a tenth of the time.
 */

import { SingleFlight } from '../base/serial.ts'
import type { Clock } from '../base/time/clock.ts'
import { ApiMetrics, type RouteMetrics } from './api-metrics.ts'
import { type FnLabels, type FnMetrics, FnMetricsTable, registerFnMetrics } from './fn-metrics.ts'
import { registerNodeMetrics } from './node-metrics.ts'
import { eventLoopLagS, registerProcessMetrics } from './process-metrics.ts'
import { registerRecorder } from './raft-metrics.ts'
import { RaftRecorder } from './raft-recorder.ts'
import { type Series, SeriesRegistry } from './series.ts'
import type { MetricSources, PoolStats } from './sources.ts'

export interface MetricsOptions {
  readonly clock: Clock
  readonly version: string
  readonly commit: string
  /** Functions with series of their own; those above share one. */
  readonly fnsMax?: number
}

/** With these a scrape stays below 1 MB, whatever the functions are called. */
const fnsMaxDefault = 250
const timesBytesMax = 500_000
const cacheFactor = 9
/** A scrape during which the machine stalled must not leave the metrics stale for minutes. */
const cacheMsMax = 2000

export class Metrics {
  readonly #clock: Clock
  readonly #registry = new SeriesRegistry()
  readonly #fns: FnMetricsTable
  readonly #api = new ApiMetrics()
  /** Observes this node's Raft member. */
  readonly raft: RaftRecorder
  #lagS = 0
  /** The pool's figures for the current scrape. */
  #pool: PoolStats | undefined
  readonly #scraping = new SingleFlight(() => this.#format())
  #text = ''
  /** `#text` is reused until this time. */
  #freshUntilMs = Number.NEGATIVE_INFINITY

  constructor(options: MetricsOptions) {
    this.#clock = options.clock
    this.#fns = new FnMetricsTable({ fnsMax: options.fnsMax ?? fnsMaxDefault, timesBytesMax })
    registerFnMetrics(this.#registry, this.#fns)
    this.#api.register(this.#registry)
    this.raft = new RaftRecorder(options.clock)
    registerRecorder(this.#registry, this.raft)
    registerProcessMetrics(this.#registry)
    const { version, commit } = options
    this.#registry.add({
      name: 'fnd_build_info',
      samples: () => [{ value: 1, labels: { version, commit } }],
    })
    this.#registry.add({
      name: 'fnd_event_loop_lag_seconds',
      samples: () => [{ value: this.#lagS }],
    })
  }

  get contentType(): string {
    return this.#registry.contentType
  }

  /** Registers the metrics read from other components. Call it once, after they are built. */
  watch(sources: MetricSources): void {
    const { pool } = sources
    const read = pool === undefined ? {} : { pool: () => (this.#pool ??= pool()) }
    registerNodeMetrics(this.#registry, { ...sources, ...read })
  }

  add(series: Series): void {
    this.#registry.add(series)
  }

  /** Callers keep the result, rather than look it up for each call. */
  fn(labels: FnLabels): FnMetrics {
    return this.#fns.of(labels)
  }

  /** Removes the series of a deleted function. */
  forgetFn(fnId: string): void {
    this.#fns.forget(fnId)
  }

  /** Callers keep the result. `path` is a route's template. */
  route(method: string, path: string): RouteMetrics {
    return this.#api.route(method, path)
  }

  /** Returns all metrics in Prometheus' text exposition format. */
  async scrape(): Promise<string> {
    if (this.#clock.monotonicMs() < this.#freshUntilMs) return this.#text
    return this.#scraping.run()
  }

  async #format(): Promise<string> {
    this.#lagS = await eventLoopLagS()
    const startMs = this.#clock.monotonicMs()
    this.#pool = undefined
    this.#text = await this.#registry.text()
    const endMs = this.#clock.monotonicMs()
    this.#freshUntilMs = endMs + Math.min(cacheMsMax, (endMs - startMs) * cacheFactor)
    return this.#text
  }
}
