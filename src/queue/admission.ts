/**
 * Lets attempts into this node's pool so that synchronous calls go first. A function has at most
 * one attempt waiting there, which is enough for the pool to start instances, and that one steps
 * back when a caller waits behind it. The others wait here, and go back to the leader when the
 * function makes no progress.
 */

import { FndError } from '../errors.ts'
import type { Here } from '../lb/balancer.ts'
import { routeId } from '../store/state/objects.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { Attempt } from './attempt.ts'

export interface AdmissionParts {
  readonly here: Here
  /** Memory for all instances of this node. */
  readonly memoryMb: number
}

interface Lane {
  /** The function as of the newest attempt. */
  route: FnRoute
  readonly backlog: Attempt[]
  readonly admitted: Set<Attempt>
  /** The admitted attempt that has no place yet. */
  pending: Attempt | undefined
  movedMs: number
  admittedMs: number
  /** Since when it has had attempts in the pool without a break. */
  turnFromMs: number
}

/** The rest of the memory stays free for synchronous calls. */
const queueShare = 0.75
const turnMs = 2000
const stalledMs = 500
/** A pool that has started no instance for a waiting call by then is not going to. */
const stuckMs = 2000

export class Admission {
  readonly #parts: AdmissionParts
  readonly #lanes = new Map<string, Lane>()
  readonly #laneOf = new Map<Attempt, Lane>()
  /** The lane that found no memory for one instance. Others end their turns to let it in. */
  #next: { readonly id: string; readonly neededMb: number; readonly untilMs: number } | undefined
  #isDue = false

  constructor(parts: AdmissionParts) {
    this.#parts = parts
  }

  add(attempt: Attempt, route: FnRoute): void {
    const id = routeId(route)
    const lane: Lane = this.#lanes.get(id) ?? {
      route,
      backlog: [],
      admitted: new Set(),
      pending: undefined,
      movedMs: 0,
      admittedMs: 0,
      turnFromMs: 0,
    }
    this.#lanes.set(id, lane)
    this.#laneOf.set(attempt, lane)
    lane.route = route
    if (lane.backlog.push(attempt) === 1) lane.movedMs = performance.now()
    this.#admit(lane)
  }

  began(attempt: Attempt): void {
    const lane = this.#laneOf.get(attempt)
    if (lane === undefined) return
    if (lane.pending === attempt) lane.pending = undefined
    if (lane.backlog.length > 0) this.#admitSoon()
  }

  finished(attempt: Attempt): void {
    this.#laneOf.get(attempt)?.admitted.delete(attempt)
    this.began(attempt)
    this.#laneOf.delete(attempt)
  }

  tick(): void {
    const { here } = this.#parts
    for (const [id, lane] of this.#lanes) {
      const call = lane.pending?.waiting
      const load = here.loadOf(lane.route)
      const isStuck = performance.now() - lane.admittedMs > stuckMs
      if (call && load?.starting === 0 && (load.waiting > 1 || isStuck)) here.withdraw(call)
      this.#admit(lane)
      // A start is progress: calls that left now would start the function on other nodes too.
      if (load !== undefined && load.starting > 0) lane.movedMs = performance.now()
      if (performance.now() - lane.movedMs > stalledMs) {
        for (const attempt of lane.backlog.splice(0)) attempt.fail(new FndError('busy'))
      }
      if (lane.backlog.length + lane.admitted.size === 0) this.#lanes.delete(id)
    }
  }

  /** In a later turn, because the pool tells of places in the middle of its own work. */
  #admitSoon(): void {
    if (this.#isDue) return
    this.#isDue = true
    setImmediate(() => {
      this.#isDue = false
      for (const lane of this.#lanes.values()) this.#admit(lane)
    })
  }

  #admit(lane: Lane): void {
    const { here } = this.#parts
    while (lane.backlog.length > 0 && lane.pending === undefined && this.#hasRoom(lane)) {
      const attempt = lane.backlog.shift() as Attempt
      lane.admitted.add(attempt)
      lane.pending = attempt
      lane.movedMs = performance.now()
      lane.admittedMs = lane.movedMs
      attempt.open(() => here.call(lane.route, attempt))
    }
  }

  #hasRoom(lane: Lane): boolean {
    const { here, memoryMb } = this.#parts
    if ((here.loadOf(lane.route)?.waiting ?? 0) > 0) return false
    const { size } = lane.admitted
    const nowMs = performance.now()
    const next = this.#next !== undefined && this.#next.untilMs > nowMs ? this.#next : undefined
    if (size > 0 && next !== undefined && nowMs - lane.turnFromMs > turnMs) return false
    const neededMb = this.#memoryMbOf(lane, size + 1)
    if (neededMb === this.#memoryMbOf(lane, size)) return true
    let othersMb = 0
    for (const other of this.#lanes.values()) {
      if (other !== lane) othersMb += this.#memoryMbOf(other, other.admitted.size)
    }
    const fits = (mb: number) => othersMb === 0 || othersMb + mb <= memoryMb * queueShare
    // Past its first instance a function takes at most half of what other lanes leave.
    if (size > 0) return fits(neededMb) && neededMb <= (memoryMb - othersMb) / 2
    lane.turnFromMs = nowMs
    const id = routeId(lane.route)
    if (next !== undefined && next.id !== id) return fits(neededMb) && !fits(next.neededMb)
    this.#next = fits(neededMb) ? undefined : { id, neededMb, untilMs: nowMs + turnMs }
    return fits(neededMb)
  }

  #memoryMbOf({ route }: Lane, calls: number): number {
    const { memoryMb, concurrency } = this.#parts.here.sizeOf(route)
    return Math.ceil(calls / concurrency) * memoryMb
  }
}
