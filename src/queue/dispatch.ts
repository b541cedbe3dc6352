/**
 * Assigns queued calls to nodes. The state lives in the leader's memory for one term. Pure.
 *
 * A call has at most one lease, and only the lease's token can end its attempt. Each function is a
 * lane with its own limit, and lanes take turns, so that a slow function holds up no other.
 */
import type { QueueReads } from '../store/queue/reads.ts'

/** All that is sent to a node, which has the call itself in its own replica. */
export interface Grant {
  readonly id: string
  readonly attempt: number
  readonly token: number
}

export interface Lease extends Grant {
  readonly fnId: string
  readonly node: number
  readonly grantedMs: number
  /** The token is void. The lease stays until the log records that, to prevent a second grant. */
  isLost: boolean
}

export interface Placement {
  runningMax(fnId: string): number
  /** Returns undefined if only the nodes in `avoid` could run it. */
  place(fnId: string, avoid: readonly number[]): number | undefined
  leased(lease: Lease): void
  released(lease: Lease): void
}

interface Lane {
  leases: number
  /** The queue position of the last call that was considered. */
  cursor: string
  /** Nodes that had no room for its calls. */
  avoid: number[]
  /** No node was left for its last call. */
  isBlocked: boolean
}

/** A token is the term and a counter in one number. */
const tokensPerTerm = 2 ** 32
const rewindsAvoided = 30
const never = Number.POSITIVE_INFINITY

export class Dispatch {
  readonly #term: number
  readonly #queue: QueueReads
  readonly #placement: Placement
  readonly #leases = new Map<string, Lease>()
  readonly #lanes = new Map<string, Lane>()
  /** Lanes that may have a call to give out, in the order of their turns. */
  readonly #ready = new Set<string>()
  /** Lanes whose next call is delayed, and until when. */
  readonly #sleeping = new Map<string, number>()
  #count = 0
  #rewinds = 0

  constructor(term: number, queue: QueueReads, placement: Placement) {
    this.#term = term
    this.#queue = queue
    this.#placement = placement
    for (const { fnId, waiting } of queue.functions()) if (waiting > 0) this.wake(fnId)
  }

  get isReady(): boolean {
    return this.#ready.size > 0
  }

  get leases(): readonly Lease[] {
    return [...this.#leases.values()]
  }

  /** Marks a lane as ready now, or at `dueMs`. */
  wake(fnId: string, dueMs = 0): void {
    if (dueMs === 0) this.#ready.add(fnId)
    else this.#sleeping.set(fnId, Math.min(dueMs, this.#sleeping.get(fnId) ?? never))
  }

  wakeDue(nowMs: number): void {
    for (const [fnId, dueMs] of this.#sleeping) if (dueMs <= nowMs) this.wake(fnId)
  }

  /** Tries busy nodes again, and finds retries and ordered calls that came in behind a cursor. */
  rewind(): void {
    this.#rewinds += 1
    for (const [fnId, lane] of this.#lanes) {
      lane.cursor = ''
      // Sooner, and a call would go back and forth between full nodes and never reach a free one.
      if (lane.isBlocked || this.#rewinds % rewindsAvoided === 0) lane.avoid = []
      this.wake(fnId)
    }
  }

  /** Leases up to `max` calls that are due, shared between the lanes. */
  grant(nowMs: number, max: number): readonly Lease[] {
    const granted: Lease[] = []
    const share = Math.ceil(max / this.#ready.size)
    let turns = Math.min(max, this.#ready.size)
    for (const fnId of this.#ready) {
      if (turns-- === 0 || granted.length >= max) break
      this.#ready.delete(fnId)
      this.#sleeping.delete(fnId)
      this.#grantFromLane(fnId, nowMs, Math.min(max, granted.length + share), granted)
    }
    return granted
  }

  #grantFromLane(fnId: string, nowMs: number, until: number, granted: Lease[]): void {
    const queue = this.#queue
    const lane = this.#laneOf(fnId)
    const wanted = Math.min(this.#placement.runningMax(fnId), queue.function(fnId).waiting)
    let isRewound = lane.cursor === ''
    while (lane.leases < wanted) {
      if (granted.length >= until) return this.wake(fnId)
      const count = Math.min(wanted - lane.leases, until - granted.length)
      const due = queue.due(fnId, nowMs, count + (isRewound ? lane.leases : 0), lane.cursor)
      for (const { id, position } of due) {
        if (lane.leases >= wanted || granted.length >= until) break
        if (!this.#leases.has(id)) {
          const node = this.#placement.place(fnId, lane.avoid)
          lane.isBlocked = node === undefined
          if (node === undefined) return
          const grant = { id, attempt: queue.call(id)?.attempt ?? 0, token: this.#nextToken() }
          granted.push(this.#lease(grant, fnId, node, nowMs))
        }
        lane.cursor = position
      }
      if (due.length > 0) continue
      if (isRewound) {
        for (const { dueMs } of queue.due(fnId, never, 1, lane.cursor)) this.wake(fnId, dueMs)
        break
      }
      lane.cursor = ''
      isRewound = true
    }
    if (lane.leases === 0) this.#lanes.delete(fnId)
  }

  /**
   * The lease under which a node holds a grant; undefined when its token is void. A grant of an
   * earlier leader is adopted unless the call has been given out again.
   */
  claim(node: number, grant: Grant, nowMs: number): Lease | undefined {
    const lease = this.#leases.get(grant.id)
    if (lease !== undefined) return lease.token === grant.token && !lease.isLost ? lease : undefined
    const row = this.#queue.call(grant.id)
    const isEarlier = grant.token < this.#term * tokensPerTerm
    if (!isEarlier || row?.state !== 'waiting' || row.attempt !== grant.attempt) return undefined
    return this.#lease(grant, row.fnId, node, nowMs)
  }

  /** The call finished, by its attempt or because it was cancelled. */
  ended(id: string): void {
    const lease = this.#leases.get(id)
    if (lease !== undefined) this.release(lease, 'recorded')
  }

  /** `returned`: the attempt did not begin, and the call keeps its position. */
  release(lease: Lease, how: 'recorded' | 'returned'): void {
    if (this.#leases.get(lease.id) !== lease) return
    this.#leases.delete(lease.id)
    this.#placement.released(lease)
    const lane = this.#laneOf(lease.fnId)
    lane.leases -= 1
    if (lane.avoid.length > 0) lane.avoid = lane.avoid.filter(node => node !== lease.node)
    if (how === 'returned') {
      lane.cursor = ''
      lane.avoid.push(lease.node)
    }
    this.wake(lease.fnId)
  }

  #lease({ id, attempt, token }: Grant, fnId: string, node: number, grantedMs: number): Lease {
    const lease = { id, attempt, token, fnId, node, grantedMs, isLost: false }
    this.#leases.set(id, lease)
    this.#laneOf(fnId).leases += 1
    this.#placement.leased(lease)
    return lease
  }

  #nextToken(): number {
    this.#count = (this.#count + 1) % tokensPerTerm
    return this.#term * tokensPerTerm + this.#count
  }

  #laneOf(fnId: string): Lane {
    let lane = this.#lanes.get(fnId)
    if (lane === undefined) {
      lane = { leases: 0, cursor: '', avoid: [], isBlocked: false }
      this.#lanes.set(fnId, lane)
    }
    return lane
  }
}
