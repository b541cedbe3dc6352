/** Waits, with timeouts, until a majority of the voters has a file. */

import { FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { ConfState, NodeId } from '../../raft/core/types.ts'
import { isOnMajority, quorumOf } from './census.ts'

export interface RoundTiming {
  readonly quorumMs: number
  readonly quorumMsMax: number
}

export class ReplicationRound {
  /** The voters other than this node. */
  readonly others: readonly NodeId[]
  /** Rejects with `FndError` `no-quorum`. */
  readonly settled: Promise<void>
  readonly #conf: ConfState
  readonly #held: Set<NodeId>
  readonly #refusals = new Map<NodeId, string>()
  readonly #timing: RoundTiming
  readonly #clock: TimerClock
  readonly #startedMs: number
  readonly #result = Promise.withResolvers<void>()
  #progressMs: number
  #cancelTimeout: (() => void) | undefined
  #isOver = false

  constructor(clock: TimerClock, self: NodeId, conf: ConfState, timing: RoundTiming) {
    this.#clock = clock
    this.#startedMs = this.#progressMs = clock.monotonicMs()
    this.#conf = conf
    this.#held = new Set([self])
    this.#timing = timing
    const voters = new Set([...conf.voters, ...conf.votersOutgoing])
    this.others = [...voters].filter(id => id !== self)
    this.settled = this.#result.promise
    if (isOnMajority(conf, this.#held)) this.#succeed()
    else this.#checkTimeout()
  }

  get isOver(): boolean {
    return this.#isOver
  }

  includes(id: NodeId): boolean {
    return this.others.includes(id) || this.#held.has(id)
  }

  /** Restarts the stall timeout: a voter received more bytes. */
  progress(): void {
    this.#progressMs = this.#clock.monotonicMs()
  }

  confirm(id: NodeId): void {
    this.progress()
    this.#held.add(id)
    this.#refusals.delete(id)
    if (!this.#isOver && isOnMajority(this.#conf, this.#held)) this.#succeed()
  }

  recordRefusal(id: NodeId, reason: string): void {
    this.#refusals.set(id, reason)
  }

  #succeed(): void {
    this.#isOver = true
    this.#cancelTimeout?.()
    this.#result.resolve()
  }

  #checkTimeout(): void {
    const nowMs = this.#clock.monotonicMs()
    const { quorumMs, quorumMsMax } = this.#timing
    const dueMs = Math.min(this.#progressMs + quorumMs, this.#startedMs + quorumMsMax)
    if (nowMs < dueMs) {
      this.#cancelTimeout = this.#clock.after(Math.ceil(dueMs - nowMs), () => this.#checkTimeout())
      return
    }
    this.#isOver = true
    this.#result.reject(new FndError('no-quorum', { detail: this.#describe() }))
  }

  #describe(): string {
    const { voters, votersOutgoing } = this.#conf
    const count = (ids: readonly NodeId[]) => ids.filter(id => this.#held.has(id)).length
    const text = (ids: readonly NodeId[]) =>
      `${count(ids)} of ${ids.length} voters have it and ${quorumOf(ids)} are needed`
    const sets = [voters, votersOutgoing].filter(ids => ids.length > 0).map(text)
    const reasons = [...this.#refusals].map(([id, reason]) => `node ${id}: ${reason}`)
    return [sets.join(', '), ...reasons].join('; ')
  }
}
