/**
 * What a leader knows about one member's log, and how fast it may send to it: probing one message
 * at a time, replicating optimistically within a window, or waiting for a snapshot.
 */
import { assert } from '../../base/errors.ts'
import type { CoreConfig, NodeId, ProgressState, ProgressStatus } from './types.ts'

export type WindowLimits = Pick<CoreConfig, 'inflightMax' | 'inflightBytesMax'>

/** Append messages in flight, oldest first: the last index and the size of each. */
class Inflights {
  readonly #limits: WindowLimits
  readonly #indexes: number[] = []
  readonly #sizes: number[] = []
  /** Position of the oldest message still in flight. */
  #head = 0
  #bytes = 0

  constructor(limits: WindowLimits) {
    this.#limits = limits
  }

  get count(): number {
    return this.#indexes.length - this.#head
  }

  /** One message may exceed the byte limit, so that an entry of any size gets through. */
  get isFull(): boolean {
    return this.count >= this.#limits.inflightMax || this.#bytes >= this.#limits.inflightBytesMax
  }

  add(lastIndex: number, bytes: number): void {
    assert(!this.isFull, 'no message is sent into a full window')
    this.#indexes.push(lastIndex)
    this.#sizes.push(bytes)
    this.#bytes += bytes
  }

  /** Frees the messages acknowledged up to `index`. */
  freeThrough(index: number): void {
    while (this.#head < this.#indexes.length && (this.#indexes[this.#head] ?? 0) <= index) {
      this.#bytes -= this.#sizes[this.#head] ?? 0
      this.#head += 1
    }
    if (this.#head === this.#indexes.length) this.reset()
    else if (this.#head > 64 && this.#head * 2 > this.#indexes.length) {
      this.#indexes.splice(0, this.#head)
      this.#sizes.splice(0, this.#head)
      this.#head = 0
    }
  }

  reset(): void {
    this.#indexes.length = 0
    this.#sizes.length = 0
    this.#head = 0
    this.#bytes = 0
  }
}

export class Progress {
  state: ProgressState = 'probe'
  /** Highest index known to be durable on the member. */
  match = 0
  /** Next index to send. Always above `match`. */
  next: number
  /** No appends are sent until an append response or a heartbeat response arrives. */
  isFlowPaused = false
  /** Index of the snapshot being sent, in state `snapshot`. */
  pendingSnapshot = 0
  /** Whether the member has responded since the last quorum check. */
  isRecentlyActive: boolean
  /** The highest commit index sent to the member. */
  sentCommit = 0
  readonly id: NodeId
  readonly inflights: Inflights

  constructor(id: NodeId, next: number, limits: WindowLimits, isRecentlyActive = false) {
    this.id = id
    this.next = next
    this.isRecentlyActive = isRecentlyActive
    this.inflights = new Inflights(limits)
  }

  get isPaused(): boolean {
    return this.state === 'snapshot' || this.isFlowPaused
  }

  /** Resets the progress for a new term or role. */
  reset(match: number, next: number): void {
    this.#enter('probe')
    this.match = match
    this.next = next
    this.isRecentlyActive = false
    this.sentCommit = 0
  }

  becomeProbe(): void {
    const sent = this.state === 'snapshot' ? this.pendingSnapshot : 0
    this.#enter('probe')
    this.next = Math.max(this.match, sent) + 1
    this.sentCommit = Math.min(this.sentCommit, this.next - 1)
  }

  becomeReplicate(): void {
    this.#enter('replicate')
    this.next = this.match + 1
  }

  becomeSnapshot(index: number): void {
    this.#enter('snapshot')
    this.pendingSnapshot = index
    this.next = index + 1
    this.sentCommit = index
  }

  /** Records an append of `count` entries from `next` on. An empty one only carries the commit. */
  recordSent(count: number, bytes: number): void {
    if (this.state === 'replicate') {
      if (count > 0) {
        this.next += count
        this.inflights.add(this.next - 1, bytes)
      }
      this.isFlowPaused = this.inflights.isFull
    } else if (count > 0) this.isFlowPaused = true
  }

  /** Records that the member has everything up to `index`. False if that was already known. */
  recordAck(index: number): boolean {
    if (index <= this.match) return false
    this.match = index
    this.next = Math.max(this.next, index + 1)
    this.isFlowPaused = false
    return true
  }

  /**
   * Moves `next` back towards `guess` after a rejected append, never below `match`. Returns false,
   * and changes nothing, if the rejection is stale.
   */
  recordRejection(rejected: number, guess: number): boolean {
    if (this.state === 'replicate') {
      if (rejected <= this.match) return false
      this.next = this.match + 1
    } else {
      if (rejected !== this.next - 1) return false
      this.next = Math.max(this.match + 1, Math.min(rejected, guess + 1))
      this.isFlowPaused = false
    }
    this.sentCommit = Math.min(this.sentCommit, this.next - 1)
    return true
  }

  /** Whether an empty append would raise the member's commit index. */
  canBumpCommit(commit: number): boolean {
    return commit > this.sentCommit && this.sentCommit < this.next - 1
  }

  status(isLearner: boolean): ProgressStatus {
    return {
      state: this.state,
      match: this.match,
      next: this.next,
      isPaused: this.isPaused,
      pendingSnapshot: this.pendingSnapshot,
      isRecentlyActive: this.isRecentlyActive,
      isLearner,
      inflight: this.inflights.count,
      isInflightFull: this.inflights.isFull,
    }
  }

  #enter(state: ProgressState): void {
    this.state = state
    this.isFlowPaused = false
    this.pendingSnapshot = 0
    this.inflights.reset()
  }
}
