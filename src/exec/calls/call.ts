/**
 * The states of one call: queued → running → done.
 *
 * `queued` waits for a slot; `running` has one, and its request went, or may have gone, to the
 * function; `done` is final and reached exactly once. A call that never gets a slot stays queued,
 * and one that is recalled before the function began it is queued again.
 * Pure: times are arguments and outcomes are return values.
 */
import { assert, type ErrorCode } from '../../base/errors.ts'

export type CallState = 'queued' | 'running' | 'done'

/**
 * The outcome of a running call: the status of the FDK's response (not that of the user's code),
 * or the reason why there was no complete response. Plain values, so that calls allocate nothing.
 */
export type CallOutcome =
  | number
  /** The socket closed or failed before, or after, the response head was complete. */
  | 'closed-before-head'
  | 'closed-in-body'
  | 'timed-out'
  | 'client-gone'
  /** Bytes that are not an HTTP response. */
  | 'garbage'
  | 'head-too-large'
  | 'body-too-large'

/** Durations for `Server-Timing`. */
export interface Phases {
  /** Time spent waiting for a slot, excluding `startMs`. */
  readonly queueMs: number
  /** Time spent waiting for the instance to start. */
  readonly startMs: number
  readonly runMs: number
  /** Time in transit, for a call that ran on another node. */
  readonly wayMs?: number
}

export class CallTimeline {
  readonly arrivedMs: number
  /** How long the call had already waited on arrival: in the durable queue, or on other nodes. */
  readonly earlierWaitMs: number
  /** The part of the queueing time in which the call's instance was starting. */
  #coldMs = 0
  /** Both times are negative until the call reaches that state. */
  #placedMs = -1
  #doneMs = -1

  constructor(arrivedMs: number, earlierWaitMs = 0) {
    this.arrivedMs = arrivedMs
    this.earlierWaitMs = earlierWaitMs
  }

  get state(): CallState {
    if (this.#placedMs < 0) return 'queued'
    return this.#doneMs < 0 ? 'running' : 'done'
  }

  /** The call got a slot. `startedMs` and `readyMs` are those of its instance's start. */
  run(nowMs: number, startedMs: number, readyMs: number): void {
    assert(this.#placedMs < 0, 'a call runs once')
    this.#placedMs = nowMs
    this.#coldMs = Math.max(0, Math.min(nowMs, readyMs) - Math.max(this.arrivedMs, startedMs))
  }

  requeue(): void {
    assert(this.state === 'running', 'only a running call is recalled')
    this.#placedMs = -1
  }

  finish(nowMs: number): void {
    assert(this.#placedMs >= 0, 'only a running call finishes')
    assert(this.#doneMs < 0, 'a call finishes once')
    this.#doneMs = nowMs
  }

  /**
   * The wait that every figure reports: from when the call could have run until it got a slot,
   * wherever it waited. It shows a lack of machines, so it leaves out the instance's cold start and
   * the waits that the owner asked for (`queue/ready-times.ts`). `nowMs` is used without a slot.
   */
  waitMs(nowMs: number): number {
    const untilMs = this.#placedMs < 0 ? nowMs : this.#placedMs - this.#coldMs
    return this.earlierWaitMs + Math.max(0, untilMs - this.arrivedMs)
  }

  /** The phases add up to the call's total time, until now or until it finished. */
  phases(nowMs: number): Phases {
    if (this.#placedMs < 0) return { queueMs: nowMs - this.arrivedMs, startMs: 0, runMs: 0 }
    return {
      queueMs: this.#placedMs - this.arrivedMs - this.#coldMs,
      startMs: this.#coldMs,
      runMs: (this.#doneMs < 0 ? nowMs : this.#doneMs) - this.#placedMs,
    }
  }
}

/** Maps an outcome to Fn's error. Undefined if the function's response goes to the caller. */
export function codeOf(outcome: CallOutcome): ErrorCode | undefined {
  switch (outcome) {
    case 'closed-before-head':
    case 'closed-in-body':
      return 'function-died'
    case 'timed-out':
      return 'call-timeout'
    case 'client-gone':
      return 'client-gone'
    case 'garbage':
      return 'function-response-invalid'
    case 'head-too-large':
      return 'function-headers-too-large'
    case 'body-too-large':
      return 'function-body-too-large'
    default:
      return codeOfStatus(outcome)
  }
}

/** The FDK contract: 200 handled, 502 the function failed, 504 it timed out, others are invalid. */
function codeOfStatus(status: number): ErrorCode | undefined {
  if (status === 200) return undefined
  if (status === 502) return 'function-failed'
  return status === 504 ? 'call-timeout' : 'function-response-invalid'
}

/**
 * Decides whether the instance may take another call. An FDK that responds within its contract is
 * healthy, even if it reports a failure or a timeout. If fnd could not follow an abandoned
 * call to its end, the instance may still be busy with it: it is stopped if it takes one call at a
 * time, and otherwise keeps serving.
 * The same holds for a stream that is cut off at the time limit, since the instance did respond.
 * Every other outcome makes it unfit.
 */
export function verdictOf(
  outcome: CallOutcome,
  concurrency: number,
  hasResponded = false,
): 'keep' | 'unfit' {
  if (outcome === 200 || outcome === 502 || outcome === 504) return 'keep'
  const isAbandoned = outcome === 'client-gone' || (outcome === 'timed-out' && hasResponded)
  return isAbandoned && concurrency > 1 ? 'keep' : 'unfit'
}
