/** The pool's state of one instance, and an intrusive list of such states. */
import { BlockWatch } from './blocking.ts'
import type { CpuReading } from './spread.ts'

export type InstanceId = number

export type InstancePhase = 'starting' | 'ready' | 'paused' | 'resuming' | 'doomed'

/** `F` is the type of its fleet. */
export class InstanceState<F> {
  readonly id: InstanceId
  readonly fleet: F
  /** The charge against the node: the limit of a function, or the measured use of a service. */
  memoryMb: number
  readonly startedMs: number
  /** `doomed` takes no further call and is stopped when its last one finishes. */
  phase: InstancePhase = 'starting'
  /** The start waits for an image, a bundle or another service. */
  isFetching = false
  /** The instance takes calls, although its start has not ended and may still fail. */
  isEarly = false
  running = 0
  /** The running calls that may never end: WebSockets, and transfers older than the timeout. */
  streams = 0
  /** When the instance last got a call beyond its slots. */
  overbookedMs = Number.NEGATIVE_INFINITY
  /** The instance did not respond in time to the last probe; see `overbooking.ts`. */
  isSlow = false
  /** An instance that did not drain in time for another app need not yield again before this. */
  keptUntilMs = 0
  readyMs = 0
  idleSinceMs = 0
  canPause = false
  /** The instance has sessions, so it is not stopped yet when its function changes. */
  isHeld = false
  /** The instance is doomed because `instancesMax` or its app's quota has no room for it. */
  isSurplus = false
  /** Set for a doomed instance that has failed its checks, which stop it instead of the pool. */
  isCordoned = false
  /** The time from which `pauseAfterMs` is counted. */
  pauseFromMs = 0
  /**
   * When a call last finished here, or the first began. At least one running call is this old,
   * which gives scaling the age that it needs without a record per call.
   */
  progressMs = 0
  /** The last reading of the instance's CPU time. */
  cpu: CpuReading | undefined
  /** A CPU-bound call blocks the instance's event loop, so the instance offers no slot. */
  isBlocked = false
  readonly blockWatch = new BlockWatch()
  newer: InstanceState<F> | undefined
  older: InstanceState<F> | undefined

  constructor(id: InstanceId, fleet: F, memoryMb: number, nowMs: number) {
    this.id = id
    this.fleet = fleet
    this.memoryMb = memoryMb
    this.startedMs = nowMs
  }
}

/**
 * An intrusive doubly linked list. Idle instances are ordered by when they became idle: `newest`
 * is used first, `oldest` times out first.
 */
export class InstanceList<F> {
  newest: InstanceState<F> | undefined
  oldest: InstanceState<F> | undefined
  size = 0

  push(instance: InstanceState<F>): void {
    this.#putAfter(this.newest, instance)
  }

  /** Inserts in the order of `idleSinceMs`, which is nearly always at the end. */
  insert(instance: InstanceState<F>): void {
    let older = this.newest
    while (older !== undefined && older.idleSinceMs > instance.idleSinceMs) older = older.older
    this.#putAfter(older, instance)
  }

  #putAfter(older: InstanceState<F> | undefined, instance: InstanceState<F>): void {
    const newer = older === undefined ? this.oldest : older.newer
    instance.newer = newer
    instance.older = older
    if (newer === undefined) this.newest = instance
    else newer.older = instance
    if (older === undefined) this.oldest = instance
    else older.newer = instance
    this.size += 1
  }

  remove(instance: InstanceState<F>): void {
    if (instance.newer === undefined) this.newest = instance.older
    else instance.newer.older = instance.older
    if (instance.older === undefined) this.oldest = instance.newer
    else instance.older.newer = instance.newer
    instance.newer = undefined
    instance.older = undefined
    this.size -= 1
  }
}
