/**
 * Assigns queued calls to nodes. The state lives in the leader's memory for one term. Pure.
 *
 * A call has at most one lease, and only the lease's token can end its attempt. Each function is a
 * lane with its own limit, and lanes take turns, so that a slow function holds up no other. A
 * lease outlasts the cancelling of its call, because the attempt takes time to end.
 */
import * as is from '../base/shape.ts'
import type { QueueReads } from '../store/queue/reads.ts'
import type { CallRow } from '../store/queue/rows.ts'
import { StartRate } from './pacing/start-rate.ts'
import { type Readiness, ReadyTimes } from './ready-times.ts'

/** All that is sent to a node, which has the call itself in its own replica. */
export type Grant = is.Infer<typeof isGrant>
export const isGrant = is.object({
  id: is.where(is.text, id => id.length === 26),
  attempt: is.integer,
  token: is.where(is.number, Number.isInteger),
  /** The call's wait so far, and in a report its whole wait. */
  waitedMs: is.optional(is.number),
  /** Set in a survey, for an attempt that has begun. Its call may have been deleted since. */
  running: is.optional(is.object({ fnId: is.text, orderKey: is.text })),
})

type Owner = Pick<CallRow, 'fnId' | 'orderKey'>

export interface Lease extends Grant, Owner {
  readonly node: number
  readonly grantedMs: number
  readonly waitedMs: number
  /** Undefined for a grant of an earlier leader. */
  readonly readiness: Readiness | undefined
  /** The token is void. The lease stays until the log records that, to prevent a second grant. */
  isLost: boolean
  /**
   * The attempt's result is not wanted. The lease keeps its slot and its key until the attempt has
   * ended.
   */
  isAborted: boolean
}

export interface LaneLimits {
  readonly runningMax: number
  /** The owner has chosen `runningMax`, and so has asked for the waits that it causes. */
  readonly hasOwnRunningMax?: boolean
  readonly startIntervalMs?: number | undefined
  readonly isPaused?: boolean
  /** The calls of a deleted function can only fail, so they do not wait until they are due. */
  readonly isDeleted?: boolean
  /** Workers outside fnd may take the calls behind the first `runningMax`. */
  readonly isOffered?: boolean
}

export interface Placement {
  /** After a change, the lane must be woken. */
  limitsOf(fnId: string): LaneLimits
  /** Returns undefined if only the nodes in `avoid` could run it. */
  place(fnId: string, avoid: readonly number[], waitedMs: number): number | undefined
  leased(lease: Lease): void
  /** Called once for each lease, when it no longer takes a slot on its node. */
  released(lease: Lease): void
}

interface Lane {
  leases: number
  readonly aborted: Set<Lease>
  /** Leases whose attempts have ended, and whose results are on their way into the log. */
  readonly recording: Set<Lease>
  /** The leases of each order key. A visitor's call and another with its key may both be due. */
  readonly keys: Map<string, number>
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

/**
 * A lease whose result is being committed leaves its slot to the next call. The bound on those
 * stops a lane whose results cannot be recorded, and keeps a limit of 1 strictly serial.
 */
function leasesMaxOf({ runningMax, isOffered }: LaneLimits, { recording }: Lane): number {
  return runningMax + (isOffered ? 0 : Math.min(recording.size, runningMax - 1))
}

function countKey({ keys }: Lane, orderKey: string, change: 1 | -1): void {
  if (orderKey === '') return
  const count = (keys.get(orderKey) ?? 0) + change
  if (count > 0) keys.set(orderKey, count)
  else keys.delete(orderKey)
}

export class Dispatch {
  readonly #term: number
  readonly #queue: QueueReads
  readonly #placement: Placement
  readonly #leases = new Map<string, Lease>()
  readonly #lanes = new Map<string, Lane>()
  /** Lanes that may have a call to give out, in the order in which they are served. */
  readonly #ready = new Set<string>()
  /** Lanes whose next call is delayed, and until when. */
  readonly #sleeping = new Map<string, number>()
  readonly #rate = new StartRate()
  readonly #readyTimes: ReadyTimes
  #count = 0
  #rewinds = 0

  constructor(term: number, queue: QueueReads, placement: Placement, nowMs = 0) {
    this.#term = term
    this.#readyTimes = new ReadyTimes(nowMs)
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

  /** When there is something to grant or to watch: 0 for now, infinite if only after a change. */
  get nextWorkMs(): number {
    if (this.isReady || this.#leases.size > 0) return 0
    return this.#sleeping.values().reduce((first, dueMs) => Math.min(first, dueMs), never)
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
    let lanesLeft = Math.min(max, this.#ready.size)
    for (const fnId of this.#ready) {
      if (lanesLeft-- === 0 || granted.length >= max) break
      this.#ready.delete(fnId)
      this.#sleeping.delete(fnId)
      this.#grantFromLane(fnId, nowMs, Math.min(max, granted.length + share), granted)
    }
    return granted
  }

  #grantFromLane(fnId: string, nowMs: number, until: number, granted: Lease[]): void {
    const queue = this.#queue
    const lane = this.#laneOf(fnId)
    const limits = this.#placement.limitsOf(fnId)
    const { startIntervalMs, isPaused, isDeleted } = limits
    const unfinished = queue.function(fnId).waiting + lane.aborted.size
    const wanted = isPaused ? 0 : Math.min(leasesMaxOf(limits, lane), unfinished)
    if (startIntervalMs === undefined) this.#rate.forget(fnId)
    this.#readyTimes.endHold(fnId, nowMs)
    let isRewound = lane.cursor === ''
    while (lane.leases < wanted) {
      if (granted.length >= until) return this.wake(fnId)
      const allowed = this.#startsAllowed(fnId, startIntervalMs, nowMs)
      if (allowed === 0) return this.#readyTimes.hold(fnId, 'rate')
      const end = Math.min(until, granted.length + allowed)
      const count = Math.min(wanted - lane.leases, end - granted.length)
      const max = count + (isRewound ? lane.leases : 0)
      const preferred = queue
        .dueBeforeVisitors(fnId, nowMs, count + lane.leases)
        .filter(({ id }) => this.#grantable(id, lane) !== undefined)
        .map(call => ({ ...call, position: lane.cursor }))
      const due =
        preferred.length > 0
          ? preferred
          : queue.due(fnId, isDeleted ? never : nowMs, max, lane.cursor)
      for (const { id, position } of due) {
        if (lane.leases >= wanted || granted.length >= end) break
        const row = this.#grantable(id, lane)
        if (row !== undefined) {
          const readiness = this.#readyTimes.of(fnId, id, row.dueMs, nowMs)
          const waitedMs = Math.max(0, nowMs - readiness.readyMs)
          const node = this.#placement.place(fnId, lane.avoid, waitedMs)
          lane.isBlocked = node === undefined
          if (node === undefined) return
          if (startIntervalMs !== undefined) this.#rate.tryStart(fnId, startIntervalMs, nowMs)
          this.#readyTimes.forgetCall(id)
          const grant = { id, attempt: row.attempt, token: this.#nextToken(), waitedMs }
          granted.push(this.#lease(grant, row, node, nowMs, readiness))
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
    if (unfinished === 0) this.#readyTimes.forgetFunction(fnId)
    else this.#noteHold(fnId, lane, limits)
    if (lane.leases === 0) this.#lanes.delete(fnId)
  }

  #noteHold(fnId: string, lane: Lane, limits: LaneLimits): void {
    if (limits.isPaused) this.#readyTimes.hold(fnId, 'pause')
    else if (limits.hasOwnRunningMax && lane.leases >= leasesMaxOf(limits, lane))
      this.#readyTimes.hold(fnId, 'running')
  }

  #grantable(id: string, { keys }: Lane): CallRow | undefined {
    const row = this.#leases.has(id) ? undefined : this.#queue.call(id)
    return row?.orderKey && keys.has(row.orderKey) ? undefined : row
  }

  /** How many starts the rate limit allows now. If none, the lane sleeps until the next. */
  #startsAllowed(fnId: string, intervalMs: number | undefined, nowMs: number): number {
    if (intervalMs === undefined) return never
    const nextMs = this.#rate.nextMs(fnId, intervalMs, nowMs)
    if (nextMs <= nowMs) return 1 + Math.floor((nowMs - nextMs) / intervalMs)
    this.wake(fnId, nextMs)
    return 0
  }

  /**
   * The lease under which a node holds a grant; undefined when its token is void. A grant of an
   * earlier leader is adopted unless the call has been given out again.
   */
  claim(node: number, grant: Grant, nowMs: number): Lease | undefined {
    const lease = this.#leases.get(grant.id)
    if (lease !== undefined) return lease.token === grant.token && !lease.isLost ? lease : undefined
    const row = this.#queue.call(grant.id)
    if (grant.token >= this.#term * tokensPerTerm) return undefined
    if (row?.state === 'waiting' && row.attempt === grant.attempt)
      return this.#lease(grant, row, node, nowMs)
    return grant.running && this.#abort(this.#lease(grant, grant.running, node, nowMs))
  }

  /** The attempt has ended, so another may start while its result is being committed. */
  markRecording(lease: Lease, waitMs = 0): void {
    if (lease.readiness) this.#readyTimes.ran(lease.fnId, lease.readiness, waitMs)
    const { recording } = this.#laneOf(lease.fnId)
    if (!recording.has(lease)) this.#placement.released(lease)
    recording.add(lease)
    this.wake(lease.fnId)
  }

  /** The call finished, by its attempt or because it was cancelled. */
  ended(id: string): void {
    const lease = this.#leases.get(id)
    if (lease === undefined) return this.#readyTimes.forgetCall(id)
    const state = this.#queue.call(id)?.state
    if (state === 'done' || state === 'failed') this.release(lease, 'recorded')
    else this.#abort(lease)
  }

  #abort(lease: Lease): Lease {
    lease.isAborted = true
    this.#laneOf(lease.fnId).aborted.add(lease)
    return lease
  }

  /** `returned`: the attempt did not begin, and the call keeps its position. */
  release(lease: Lease, how: 'recorded' | 'returned'): void {
    if (this.#leases.get(lease.id) !== lease) return
    this.#leases.delete(lease.id)
    const lane = this.#laneOf(lease.fnId)
    lane.leases -= 1
    countKey(lane, lease.orderKey, -1)
    const wasRecording = lane.recording.delete(lease)
    if (!wasRecording) this.#placement.released(lease)
    if (lane.avoid.length > 0) lane.avoid = lane.avoid.filter(node => node !== lease.node)
    if (lease.isAborted) {
      lane.aborted.delete(lease)
      lane.cursor = ''
      // The call may have been redriven to another function meanwhile.
      this.wake(this.#queue.call(lease.id)?.fnId ?? lease.fnId)
    } else if (how === 'returned') {
      lane.cursor = ''
      lane.avoid.push(lease.node)
      this.#rate.refund(lease.fnId)
      if (lease.readiness) this.#readyTimes.giveBack(lease.fnId, lease.id, lease.readiness)
    }
    this.wake(lease.fnId)
  }

  #lease(
    grant: Grant,
    owner: Owner,
    node: number,
    grantedMs: number,
    readiness?: Readiness,
  ): Lease {
    const { id, attempt, token, waitedMs = 0 } = grant
    const { fnId, orderKey } = owner
    const lease = {
      id,
      attempt,
      token,
      fnId,
      orderKey,
      node,
      grantedMs,
      waitedMs,
      readiness,
      isLost: false,
      isAborted: false,
    }
    this.#leases.set(id, lease)
    const lane = this.#laneOf(fnId)
    lane.leases += 1
    countKey(lane, orderKey, 1)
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
      lane = {
        leases: 0,
        aborted: new Set(),
        recording: new Set(),
        keys: new Map(),
        cursor: '',
        avoid: [],
        isBlocked: false,
      }
      this.#lanes.set(fnId, lane)
    }
    return lane
  }
}
