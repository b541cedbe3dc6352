/** Metrics of the durable queue by function. Those past `fnsMax` share the label `other`. */
import type { AttemptEnd } from '../store/queue/commands.ts'
import { Buckets, type Series } from './series.ts'
import type { MetricName } from './table.ts'

export interface Backlog {
  readonly fnId: string
  readonly waiting: number
  readonly failed: number
  /** How long the first unfinished call has been due. */
  readonly overdueMs: number
}

interface Counts {
  readonly labels: { readonly fn_id: string }
  readonly waits: Buckets
  readonly attempts: Record<AttemptEnd['outcome'], number>
}

const fnsMax = 50
const waitBoundsMs = [10, 100, 1000, 10_000, 60_000, 600_000, 3_600_000]

export class QueueMetrics {
  readonly #counts = new Map<string, Counts>()
  readonly #refusals = new Map<string, number>()
  readonly #onFailed: ((fnId: string) => void) | undefined
  accepted = 0
  cancelled = 0

  /** `onFailed` observes the calls that fail for good. */
  constructor(onFailed?: (fnId: string) => void) {
    this.#onFailed = onFailed
  }

  recordAttempt(fnId: string, outcome: AttemptEnd['outcome'], waitedMs: number): void {
    const counts = this.#countsOf(
      this.#counts.has(fnId) || this.#counts.size < fnsMax ? fnId : 'other',
    )
    counts.attempts[outcome] += 1
    if (outcome === 'failed') this.#onFailed?.(fnId)
    counts.waits.observe(Math.max(0, waitedMs))
  }

  recordRefusal(reason: string): void {
    this.#refusals.set(reason, (this.#refusals.get(reason) ?? 0) + 1)
  }

  forget(fnId: string): void {
    this.#counts.delete(fnId)
  }

  /** `backlogs` returns the `max` longest queues. */
  series(backlogs: (max: number) => readonly Backlog[]): readonly Series[] {
    const gauge = (name: MetricName, read: (backlog: Backlog) => number): Series => ({
      name,
      samples: () =>
        backlogs(fnsMax).map(backlog => ({
          labels: { fn_id: backlog.fnId },
          value: read(backlog),
        })),
    })
    const counter = (name: MetricName, samples: Series['samples']): Series => ({
      name,
      samples,
    })
    const all = () => [...this.#counts.values()]
    const waitName = 'fnd_async_wait_seconds'
    return [
      gauge('fnd_async_fn_waiting', backlog => backlog.waiting),
      gauge('fnd_async_fn_failed', backlog => backlog.failed),
      gauge('fnd_async_oldest_seconds', backlog => backlog.overdueMs / 1000),
      counter('fnd_async_accepted_total', () => [{ value: this.accepted }]),
      counter('fnd_async_cancelled_total', () => [{ value: this.cancelled }]),
      counter('fnd_async_refused_total', () =>
        Array.from(this.#refusals, ([reason, value]) => ({ labels: { reason }, value })),
      ),
      counter('fnd_async_attempts_total', () =>
        all().flatMap(({ labels, attempts }) =>
          Object.entries(attempts).map(([outcome, value]) => ({
            labels: { ...labels, outcome },
            value,
          })),
        ),
      ),
      {
        name: waitName,
        samples: () =>
          all().flatMap(({ waits, labels }) => [...waits.samples(waitName, labels, 0.001)]),
      },
    ]
  }

  #countsOf(fnId: string): Counts {
    let counts = this.#counts.get(fnId)
    if (counts === undefined) {
      const attempts = { done: 0, failed: 0, retry: 0, lost: 0 }
      counts = { labels: { fn_id: fnId }, waits: new Buckets(waitBoundsMs), attempts }
      this.#counts.set(fnId, counts)
    }
    return counts
  }
}
