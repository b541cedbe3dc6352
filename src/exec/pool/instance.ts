/** One instance as the pool sees it, and the lists that instances hang in. */
import { BlockWatch } from './blocking.ts'
import type { CpuReading } from './spread.ts'

export type InstanceId = number

export type InstancePhase = 'starting' | 'ready' | 'paused' | 'resuming' | 'doomed'

/** `F` is the type of its fleet. */
export class InstanceState<F> {
  readonly id: InstanceId
  readonly fleet: F
  readonly memoryMb: number
  readonly startedMs: number
  /** `doomed` takes no further call and is stopped when its last one ends. */
  phase: InstancePhase = 'starting'
  /** The start waits for an image or a bundle. */
  isFetching = false
  running = 0
  readyMs = 0
  idleSinceMs = 0
  canPause = false
  /** Where the time begins after which it is paused while idle. */
  pauseFromMs = 0
  /**
   * When a call last ended here, or the first began. While calls run, one of them is at least as
   * old as this, which is what scaling wants to know, without a record per call.
   */
  progressMs = 0
  /** The last reading of the instance's CPU time. */
  cpu: CpuReading | undefined
  /** A call computes on it, so it offers no slot. */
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
 * A list through the instances themselves, in the order in which they fell idle where that is what
 * they are: `newest` is taken first, `oldest` times out first.
 */
export class InstanceList<F> {
  newest: InstanceState<F> | undefined
  oldest: InstanceState<F> | undefined
  size = 0

  push(instance: InstanceState<F>): void {
    this.#putAfter(this.newest, instance)
  }

  /** Where it belongs by when it fell idle; nearly always that is the end. */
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
