/** Runs calls on the instance that they name, and keeps an instance for its socket.io sessions. */
import { isHandshake } from '../../http/websocket/handshake.ts'
import type { Pool, PoolLimits } from '../pool/pool.ts'
import type { ActiveCall, RunningInstance } from './active-call.ts'

/** How long a replaced instance keeps its sessions, so that those under way can finish a step. */
const holdMs = 10_000
/**
 * The calls of sessions may exceed `concurrency` by this many. Waiting for a slot could deadlock,
 * because the long polls that fill the instance wait for those calls.
 */
const overbookedMax = 1000
/** A long poll lasts until the server's next ping, by default 25 s. */
export const pollTimeoutMs = 120_000

export interface PinsDeps {
  readonly pool: Pool<ActiveCall>
  readonly limits: Pick<PoolLimits, 'waitMs' | 'waitingPerFnMax'>
  readonly isRunning: (running: RunningInstance) => boolean
  readonly isRetired: (running: RunningInstance) => boolean
  /** Places a call that waited for an instance that is gone. */
  readonly place: (call: ActiveCall) => void
  readonly refuse: (call: ActiveCall, code: 'busy' | 'client-gone') => void
}

/** An instance whose name a caller may know. */
interface Pinned {
  readonly running: RunningInstance
  /** Oldest first. */
  readonly waiting: Set<ActiveCall>
  /** The running requests of sessions, without WebSockets. */
  readonly polls: Set<ActiveCall>
  /** Until when the instance is kept for its sessions; 0 while it is not held. */
  heldUntilMs: number
}

export class Pins {
  readonly #deps: PinsDeps
  readonly #byName = new Map<string, Pinned>()

  constructor(deps: PinsDeps) {
    this.#deps = deps
  }

  /** False if the call's instance is gone. Otherwise the pool assigns it, now or later. */
  place(call: ActiveCall, nowMs: number): boolean {
    const pinned = this.#byName.get(call.request.pin?.instance ?? '')
    if (pinned === undefined) return false
    const result = this.#acquire(pinned, call, 0, nowMs)
    if (result !== 'full') return result === 'assigned'
    if (pinned.waiting.size >= this.#deps.limits.waitingPerFnMax) return false
    pinned.waiting.add(call)
    return true
  }

  #acquire(pinned: Pinned, call: ActiveCall, freed: number, nowMs: number) {
    const { running, polls, heldUntilMs } = pinned
    const { pool, isRetired } = this.#deps
    if (call.request.pin?.kind !== 'session') {
      if (running.spec.key !== call.spec.key || isRetired(running)) return 'gone'
      return pool.acquireOn(running.id, call, polls.size + freed, nowMs)
    }
    const isOver = isRetired(running) && heldUntilMs === 0
    if (isOver || running.spec.fnId !== call.spec.fnId) return 'gone'
    return pool.acquireOn(running.id, call, overbookedMax + freed, nowMs)
  }

  /** A call with a pin got a slot. */
  started(call: ActiveCall, running: RunningInstance, nowMs: number): void {
    const { kind } = call.request.pin ?? {}
    let pinned = this.#byName.get(running.name)
    if (pinned === undefined) {
      pinned = { running, waiting: new Set(), polls: new Set(), heldUntilMs: 0 }
      this.#byName.set(running.name, pinned)
    }
    if (kind === 'session' && !isHandshake(call.request)) pinned.polls.add(call)
    const renews = kind === 'session' && !this.#deps.isRetired(running)
    if (kind === 'open' || renews) this.#hold(pinned, nowMs + holdMs, nowMs)
  }

  /** Offers the slot of a finished call to a pinned call, before unpinned calls can get it. */
  releasing(call: ActiveCall, running: RunningInstance, nowMs: number): void {
    const pinned = this.#byName.size === 0 ? undefined : this.#byName.get(running.name)
    if (pinned === undefined) return
    pinned.polls.delete(call)
    const [next] = pinned.waiting
    if (next === undefined || running.isUnfit) return
    if (this.#acquire(pinned, next, 1, nowMs) === 'assigned') pinned.waiting.delete(next)
  }

  /** Clears the queues for a repair of the pool, which places the waiting calls again. */
  forgetWaiting(): void {
    for (const { waiting } of this.#byName.values()) waiting.clear()
  }

  isHeld({ name }: RunningInstance): boolean {
    return (this.#byName.get(name)?.heldUntilMs ?? 0) > 0
  }

  sweep(nowMs: number, isDraining: boolean): void {
    for (const [name, pinned] of this.#byName) {
      const { running, polls, waiting, heldUntilMs } = pinned
      const isRetired = this.#deps.isRetired(running)
      const isEnding = isDraining || running.isUnfit
      if (!isRetired && !isEnding && polls.size > 0) this.#hold(pinned, nowMs + holdMs, nowMs)
      else if (heldUntilMs > 0 && (isEnding || heldUntilMs <= nowMs)) this.#hold(pinned, 0, nowMs)
      // Aborting the long polls makes their clients open new sessions.
      if (pinned.heldUntilMs === 0) for (const poll of polls) poll.exchange?.abort('aborted')
      if (!this.#deps.isRunning(running)) this.#byName.delete(name)
      for (const call of waiting) if (this.#retry(pinned, call, nowMs)) waiting.delete(call)
    }
  }

  /** Returns whether the call no longer waits here. */
  #retry(pinned: Pinned, call: ActiveCall, nowMs: number): boolean {
    const { limits, refuse, place } = this.#deps
    if (call.isAbandoned || nowMs - call.arrivedMs >= limits.waitMs) {
      refuse(call, call.isAbandoned ? 'client-gone' : 'busy')
      return true
    }
    const result = this.#acquire(pinned, call, 0, nowMs)
    if (result === 'gone') place(call)
    return result !== 'full'
  }

  #hold(pinned: Pinned, untilMs: number, nowMs: number): void {
    pinned.heldUntilMs = untilMs
    this.#deps.pool.hold(pinned.running.id, untilMs > 0, nowMs)
  }
}
