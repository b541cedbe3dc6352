/**
 * Linearizable reads without a clock (thesis 6.4). A leader that has committed in its term records
 * its commit index, then confirms its leadership with a round of heartbeats that starts after the
 * request.
 *
 * Rounds are numbered by the leader's own counter, and a quorum's responses confirm all rounds up
 * to the lowest that they acknowledge. With caller-supplied numbers, late or duplicate responses
 * could confirm newer reads.
 */
import type { NodeId, ReadState } from './types.ts'

/** `from` is 0 for a local read. `context` is the id that the requesting node gave the read. */
interface ReadRequest {
  readonly from: NodeId
  readonly context: number
}

interface ReadRound {
  readonly round: number
  readonly index: number
  readonly requests: readonly ReadRequest[]
}

/** One `MsgReadIndex` to the leader, for all reads of one pass of the driver. */
interface ForwardedRequest {
  readonly reads: readonly number[]
  ticks: number
}

export interface ConfirmedRead extends ReadRequest {
  readonly index: number
}

const none: readonly ReadState[] = []

export class ReadIndexTracker {
  #lastRead: number
  /** Reads that are not yet in a round, or not yet sent to the leader. */
  #waiting: ReadRequest[] = []
  #openRounds: ReadRound[] = []
  #round = 0
  readonly #acked = new Map<NodeId, number>()
  readonly #forwarded = new Map<number, ForwardedRequest>()
  #done: ReadState[] = []

  /**
   * `firstRead` must differ between starts of the process, so that a late response from before a
   * restart cannot match a new read.
   */
  constructor(firstRead: number) {
    this.#lastRead = firstRead
  }

  /** Adds a local read and returns its id. */
  add(): number {
    this.#lastRead += 1
    this.#waiting.push({ from: 0, context: this.#lastRead })
    return this.#lastRead
  }

  /** Adds another node's request, which may stand for many reads. */
  addFrom(from: NodeId, context: number): void {
    this.#waiting.push({ from, context })
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0
  }

  get hasOpenRounds(): boolean {
    return this.#openRounds.length > 0
  }

  /** The round number that heartbeats must carry; 0 if no round is open. */
  get context(): number {
    return this.#openRounds.length > 0 ? this.#round : 0
  }

  get round(): number {
    return this.#round
  }

  /** Opens a round for all waiting reads. Once it is confirmed, `commit` is their read index. */
  begin(commit: number): void {
    this.#round += 1
    this.#openRounds.push({ round: this.#round, index: commit, requests: this.#waiting })
    this.#waiting = []
  }

  /** Records that `from` acknowledged this leader after `round` began. */
  ack(from: NodeId, round: number): void {
    if (round > this.ackedBy(from) && round <= this.#round) this.#acked.set(from, round)
  }

  readonly ackedBy = (id: NodeId): number => this.#acked.get(id) ?? 0

  /** Completes the rounds up to `round`. Returns the reads among them that other nodes sent. */
  confirm(round: number, stamp: number | undefined): ConfirmedRead[] {
    const others: ConfirmedRead[] = []
    let first = this.#openRounds[0]
    while (first !== undefined && first.round <= round) {
      for (const { from, context } of first.requests) {
        if (from === 0) this.#done.push({ read: context, index: first.index, stamp })
        else others.push({ from, context, index: first.index })
      }
      this.#openRounds.shift()
      first = this.#openRounds[0]
    }
    return others
  }

  /** Batches the waiting reads into one request to the leader; returns its number. */
  forward(): number {
    const reads = this.#waiting.map(({ context }) => context)
    this.#waiting = []
    this.#forwarded.set(this.#lastRead, { reads, ticks: 0 })
    return this.#lastRead
  }

  handleResponse(context: number, index: number, stamp: number | undefined): void {
    const request = this.#forwarded.get(context)
    if (request === undefined) return
    this.#forwarded.delete(context)
    for (const read of request.reads) this.#done.push({ read, index, stamp })
  }

  /** Fails forwarded requests that have no response after `ticksMax`: messages may be lost. */
  tick(ticksMax: number): void {
    for (const [context, request] of this.#forwarded) {
      request.ticks += 1
      if (request.ticks < ticksMax) continue
      this.#forwarded.delete(context)
      for (const read of request.reads) this.#done.push({ read, index: undefined })
    }
  }

  /** Fails all unconfirmed reads when the leader changes; other nodes' reads are just dropped. */
  failAll(): void {
    const own = [...this.#openRounds.flatMap(({ requests }) => requests), ...this.#waiting]
    for (const { from, context } of own) {
      if (from === 0) this.#done.push({ read: context, index: undefined })
    }
    for (const { reads } of this.#forwarded.values()) {
      for (const read of reads) this.#done.push({ read, index: undefined })
    }
    this.#openRounds = []
    this.#waiting = []
    this.#forwarded.clear()
    this.#acked.clear()
  }

  get hasDone(): boolean {
    return this.#done.length > 0
  }

  takeDone(): readonly ReadState[] {
    if (this.#done.length === 0) return none
    const done = this.#done
    this.#done = []
    return done
  }
}
