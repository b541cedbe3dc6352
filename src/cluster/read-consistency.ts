/** Consistency levels of reads (Raft thesis, 6.4). */

import { FndError } from '../base/errors.ts'
import type { TimerClock } from '../base/time/clock.ts'
import { sleep, withTimeout } from '../base/time/wait.ts'
import { until } from './forward.ts'

export interface ReadBarrier {
  /** Resolves when local reads see every acknowledged change. Rejects with `FndError`. */
  linearize(): Promise<void>
  /** Resolves when this entry is applied locally. Rejects with `not-fresh` after a timeout. */
  atLeast(index: number): Promise<void>
  readonly appliedIndex: number
}

export interface ReadConsistencyDeps {
  readonly clock: TimerClock
  readonly member: {
    readonly appliedIndex: number
    onChange(listener: () => void): () => void
    /** Calls `done(true)` once every write acknowledged before this call is applied locally. */
    read(done: (isConfirmed: boolean) => void): void
  }
  readonly electionTimeoutMs: number
  /** `no-quorum` or `no-leader`, with the reason. */
  readonly whyLeaderless: () => FndError
}

const indexTimeoutMs = 5000
const linearizableTimeoutMs = 5000

export class ReadConsistency {
  readonly #deps: ReadConsistencyDeps
  #confirmedMs = Number.NEGATIVE_INFINITY

  constructor(deps: ReadConsistencyDeps) {
    this.#deps = deps
  }

  get appliedIndex(): number {
    return this.#deps.member.appliedIndex
  }

  /** A time on the monotonic clock: all changes acknowledged before it are applied locally. */
  get confirmedMs(): number {
    return this.#confirmedMs
  }

  /**
   * Resolves when local reads see everything that was acknowledged on any node before this call.
   * Rejects with `no-leader` or `no-quorum`. The request to the leader may be lost, or an election
   * may intervene, so it is retried until the timeout.
   */
  async linearize(): Promise<void> {
    const { clock, electionTimeoutMs, whyLeaderless } = this.#deps
    const deadlineMs = clock.monotonicMs() + linearizableTimeoutMs
    for (;;) {
      const leftMs = deadlineMs - clock.monotonicMs()
      if (leftMs <= 0) throw whyLeaderless()
      if (await this.#readIndex(Math.min(leftMs, 2 * electionTimeoutMs))) return
      const reason = whyLeaderless()
      if (reason.code === 'no-quorum') throw reason
      await sleep(clock, Math.min(leftMs, electionTimeoutMs / 8))
    }
  }

  /**
   * Resolves when this node has caught up after its start. Without a leader, a node that
   * `wasMember` before uses the state that it has, and a new one waits.
   */
  async current(wasMember: boolean): Promise<void> {
    for (;;) {
      try {
        return await this.linearize()
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        if (wasMember) return
        await sleep(this.#deps.clock, this.#deps.electionTimeoutMs)
      }
    }
  }

  /** Resolves when `index` is applied locally. Rejects with `not-fresh` after a timeout. */
  async atLeast(index: number): Promise<void> {
    const { clock, member } = this.#deps
    if (await until(clock, member, () => member.appliedIndex >= index, indexTimeoutMs)) return
    throw new FndError('not-fresh', {
      detail: `the request needs log entry ${index}, and the last applied is ${member.appliedIndex}`,
    })
  }

  #readIndex(timeoutMs: number): Promise<boolean | undefined> {
    const { clock, member } = this.#deps
    const startedMs = clock.monotonicMs()
    const { promise, resolve } = Promise.withResolvers<boolean>()
    member.read(isConfirmed => {
      if (isConfirmed) this.#confirmedMs = Math.max(this.#confirmedMs, startedMs)
      resolve(isConfirmed)
    })
    return withTimeout(clock, promise, timeoutMs)
  }
}
