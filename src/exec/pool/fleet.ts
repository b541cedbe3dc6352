/**
 * A fleet is the instances and the waiting calls of one function. Instances with a free slot are
 * kept in last-in first-out lists, one for each number of running calls, so that taking or
 * releasing a slot moves one instance to the neighbouring list and allocates nothing.
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: its lists and counts change together

import { assert, type ErrorCode } from '../../base/errors.ts'
import { policyOf } from '../policy.ts'
import { type RestartPolicy, RestartTracker } from '../start/restarts.ts'
import { guessOf } from './estimates.ts'
import { InstanceList, type InstanceState } from './instance.ts'
import {
  Estimate,
  expectedWaitMs,
  type Pressure,
  runSamplesMin,
  startMsDefault,
  toleratedWaitMs,
} from './scale.ts'
import { Spares } from './spares.ts'
import { Spread } from './spread.ts'

export type PoolInstance<C extends object> = InstanceState<Fleet<C>>

export interface Demand {
  /** Identifies the spec; app, memory and concurrency are the same for the same key. */
  readonly key: string
  /** A full node is shared between apps. */
  readonly appId: string
  /** The same for all versions of a function. */
  readonly fnId?: string
  /** The memory limit of an instance. */
  readonly memoryMb: number
  /** Instances are charged by their use, and the last one is protected; see `room.ts`. */
  readonly isService?: boolean
  /** See `policy.ts`. */
  readonly holdsState?: boolean
  readonly service?: {
    readonly opensAnyPort?: boolean
    readonly restart?: RestartPolicy
    readonly updateOrder?: string
    readonly keepsContainer?: boolean
  }
  readonly volume?: object
  readonly isIsolated?: boolean
  /** `fnd stop` has turned the function off. */
  readonly isStopped?: boolean
  /** Calls that one instance takes at a time, at least 1. */
  readonly concurrency: number
  /** Calls may exceed `concurrency`; see `overbooking.ts`. */
  readonly mayOverbook?: boolean
  readonly instancesMin: number
  /** At least 1. Instances that only finish their last calls count too. */
  readonly instancesMax: number
  /** `instancesMax` is the total in the cluster, and `Fleet.share` the limit on this node. */
  readonly isSpread?: boolean
  readonly idleTimeoutMs: number
  /** An idle instance is paused after this time if it can be; Infinity: never. */
  readonly pauseAfterMs: number
}

export interface FnStats {
  readonly key: string
  readonly waiting: number
  readonly starting: number
  readonly idle: number
  readonly busy: number
  /** Paused instances, including those that are being resumed. */
  readonly paused: number
  /** Instances that only finish their last calls. */
  readonly doomed: number
  /** Calls on all instances. */
  readonly running: number
  readonly isRetired: boolean
}

/** The load of one function on this node, as a new call would find it. */
export interface FnLoad {
  /** Calls that would run at once, on instances that are ready. */
  readonly free: number
  readonly running: number
  readonly waiting: number
  /** Instances that are being started or resumed. */
  readonly starting: number
  readonly paused: number
  /** Estimate of how long a new call would wait for a slot. */
  readonly waitMs: number
  /** Recent run time of calls; 0 until a few have finished. */
  readonly runMs: number
  /** The function has `instancesMax` instances. */
  readonly isAtLimit?: true
  /** The ready instances of a service that is spread over the nodes. Absent for any other. */
  readonly ready?: number
}

/** The fields of a `CallRequest` that matter when it finds no free slot. */
export interface WaitTerms {
  readonly needsSlot?: boolean
  readonly earlierWaitMs?: number | undefined
}

/** A call in the queue of its function. */
export class Waiter<C extends object> {
  readonly call: C
  readonly fleet: Fleet<C>
  readonly sinceMs: number
  readonly earlierWaitMs: number
  readonly needsSlot: boolean
  next: Waiter<C> | undefined
  previous: Waiter<C> | undefined

  constructor(call: C, fleet: Fleet<C>, nowMs: number, terms: WaitTerms) {
    this.call = call
    this.needsSlot = terms.needsSlot === true
    this.earlierWaitMs = terms.earlierWaitMs ?? 0
    this.fleet = fleet
    this.sinceMs = nowMs
  }
}

/** After a pause that failed, the next one is tried no sooner than this. */
const pauseRetryMs = 1000

export class Fleet<C extends object> {
  demand: Demand
  readonly instances = new Set<PoolInstance<C>>()
  readonly runTime = new Estimate(runSamplesMin)
  readonly runTimeUncrowded = new Estimate(runSamplesMin)
  readonly startTime = new Estimate(1)
  readonly spread = new Spread()
  isRetired = false
  /** Raises `instancesMin` for the time of a rollout. */
  floor = 0
  /** Keeps one instance as `instancesMin` would, but that of a function may still be evicted. */
  keepsOne = false
  /** The instances that this node keeps of a service that is spread over the nodes. */
  share = 0
  starting = 0
  ready = 0
  resuming = 0
  /** Starting instances that wait for their image or bundle. */
  fetching = 0
  freeSlots = 0
  /** The memory that the next instance is charged at its start. */
  needMb: number
  /** Idle and paused instances beyond `instancesMin`. */
  surplus = 0
  /** Like `surplus`, but without the last instance of a service. */
  evictable = 0
  /** Memory of idle instances that may be evicted, as the pool last added it to its sum. */
  evictableMb = 0
  /** A lower bound on when the next idle instance is to be paused. */
  pauseDueMs = Number.POSITIVE_INFINITY
  /** When an arriving call last triggered a scaling decision. */
  scaledAtMs = Number.NEGATIVE_INFINITY
  /** Since when the expected wait is above a start's cost; undefined while it is not. */
  pressedSinceMs: number | undefined
  /** Since when there have been waiting calls, while there are. */
  waitingSinceMs = 0
  readonly spares = new Spares<PoolInstance<C>>()
  readonly restarts = new RestartTracker('instance')
  failure: { readonly code: ErrorCode; readonly detail: string | undefined } | undefined

  waiting = 0
  firstWaiter: Waiter<C> | undefined
  lastWaiter: Waiter<C> | undefined
  readonly #idle = new InstanceList<Fleet<C>>()
  readonly #paused = new InstanceList<Fleet<C>>()
  /** Instances by their number of running calls, 1 to concurrency - 1; created on demand. */
  readonly #partlyBusy: (InstanceList<Fleet<C>> | undefined)[] = []
  /** No list below the first index holds an instance, nor one above the second. */
  #partlyFrom = 1
  #partlyTo = 0
  /** Ready instances that are blocked, and the unused slots of these. */
  #blocked = 0
  #blockedSlots = 0

  constructor(demand: Demand) {
    assert(demand.memoryMb > 0, 'an instance needs memory')
    assert(demand.concurrency >= 1, 'an instance takes at least one call')
    assert(demand.instancesMax >= 1, 'a function may have at least one instance')
    this.demand = demand
    this.needMb = demand.isService ? guessOf(demand.memoryMb) : demand.memoryMb
  }

  /** Whether the service runs none or all of its `instancesMax`, which take calls round-robin. */
  get hasFixedSize(): boolean {
    return this.demand.service?.opensAnyPort === true || this.demand.isSpread === true
  }

  /** A node without a share may run one instance, for a call that no other node can take. */
  get instancesMax(): number {
    const { isSpread, instancesMax } = this.demand
    return isSpread ? Math.max(1, this.share, this.floor) : instancesMax
  }

  /** The instances that have done their work. Each still takes up one of `instancesMax`. */
  get finished(): number {
    return this.restarts.finishedUnder(this.demand.service?.restart)
  }

  get isFull(): boolean {
    // A long stream on an instance that is leaving must not keep the service below its count.
    const count = this.demand.isSpread ? this.usable : this.instances.size + this.finished
    return count >= this.instancesMax
  }

  /**
   * How many instances may stay if this node has more than its share; otherwise undefined. A spare
   * comes on top, and a call that waits keeps the instance that starts for it.
   */
  get shareToRestore(): number | undefined {
    const spare = this.spares.current === undefined ? 0 : 1
    const allowed = Math.max(this.share + spare, this.floor, Math.min(1, this.waiting))
    return this.demand.isSpread && this.usable > allowed ? allowed : undefined
  }

  /** Whether the last instance is protected from eviction. */
  get keepsLast(): boolean {
    return this.demand.isService === true && this.demand.isIsolated !== true && !this.isRetired
  }

  /** The idle instances that give way to the first instance of another function. */
  get yielding(): number {
    return policyOf(this.demand, 'instance').keepsLastInstance ? this.evictable : this.surplus
  }

  /** The charges of the first `count` of `unused`. Allocates nothing. */
  unusedMb(count: number): number {
    if (this.demand.isService !== true) return count * this.demand.memoryMb
    // Services are never paused.
    let sumMb = 0
    let next = this.#idle.oldest
    for (let left = count; left > 0 && next !== undefined; left -= 1) {
      sumMb += next.memoryMb
      next = next.newer
    }
    return sumMb
  }

  /** Instances that take calls or will. */
  get usable(): number {
    return this.ready + this.starting + this.resuming
  }

  /** Usable instances whose event loop is not blocked. */
  get unblocked(): number {
    return this.usable - this.#blocked
  }

  get paused(): number {
    return this.#paused.size
  }

  get idle(): number {
    return this.#idle.size
  }

  /** The idle or paused instance that has been without calls for longest. */
  get oldestUnused(): PoolInstance<C> | undefined {
    return older(this.#idle.oldest, this.#paused.oldest)
  }

  /** The idle and the paused instances, the longest without calls first. */
  *unused(): Generator<PoolInstance<C>> {
    let idle = this.#idle.oldest
    let paused = this.#paused.oldest
    for (;;) {
      const next = older(idle, paused)
      if (next === undefined) return
      if (next === idle) idle = idle.newer
      else paused = paused?.newer
      yield next
    }
  }

  /** Ready instances that run at least one call. */
  get busy(): number {
    return this.ready - this.#idle.size
  }

  /** Calls on ready instances, which excludes doomed ones. */
  get running(): number {
    return this.ready * this.demand.concurrency - this.freeSlots - this.#blockedSlots
  }

  /**
   * The number of instances that calls spread over. With one call at a time, every busy instance
   * is full, so there is nothing to choose; but each idles while its response is in transit, so
   * one per core is worthwhile from the start.
   */
  widthOf(cpus: number): number {
    return this.demand.concurrency === 1 ? cpus : this.spread.width
  }

  /** Whether the function's calls might spread over more instances, or fewer, than they do. */
  isMeasured(cpus: number): boolean {
    if (this.demand.concurrency === 1 || cpus === 1) return false
    return this.ready <= 2 * cpus && (this.spread.width > 1 || this.running > 1)
  }

  /**
   * The instance for the next call. Calls spread over idle instances until as many are busy as
   * `spread` says. From there on the least loaded busy one takes the call, and an idle one only
   * when all busy ones are full. If too many are busy, the most loaded takes it, so that the others
   * become idle. With one call per instance this is plain last-in first-out.
   */
  pick(): PoolInstance<C> | undefined {
    if (this.freeSlots === 0) return undefined
    if (this.hasFixedSize) return this.#idle.oldest ?? this.#leastLoaded()
    const idle = this.#idle.newest
    const { width } = this.spread
    if (idle !== undefined && (this.busy < width || this.#isAllFull())) return idle
    return (this.busy > width ? this.#mostLoaded() : this.#leastLoaded()) ?? idle
  }

  #leastLoaded(): PoolInstance<C> | undefined {
    for (; this.#partlyFrom < this.demand.concurrency; this.#partlyFrom += 1) {
      const instance = this.#partlyBusy[this.#partlyFrom]?.newest
      if (instance !== undefined) return instance
    }
    return undefined
  }

  #mostLoaded(): PoolInstance<C> | undefined {
    for (; this.#partlyTo > 0; this.#partlyTo -= 1) {
      const instance = this.#partlyBusy[this.#partlyTo]?.newest
      if (instance !== undefined) return instance
    }
    return undefined
  }

  #isAllFull(): boolean {
    return this.freeSlots === this.#idle.size * this.demand.concurrency
  }

  /** Calls with a pin, and overbooking, may exceed the instance's concurrency. */
  #slotsOf({ running }: PoolInstance<C>): number {
    return Math.max(0, this.demand.concurrency - running)
  }

  take(instance: PoolInstance<C>, nowMs: number, mayExceed = false): void {
    assert(instance.phase === 'ready', 'only a ready instance takes calls')
    assert(this.#slotsOf(instance) > 0 || mayExceed, 'an instance has a free slot to take')
    if (mayExceed && this.#slotsOf(instance) === 0) instance.overbookedMs = nowMs
    this.#unlist(instance)
    if (instance.running === 0) instance.progressMs = nowMs
    instance.running += 1
    this.#list(instance)
  }

  release(instance: PoolInstance<C>, nowMs: number): void {
    assert(instance.running > 0, 'a slot is given back once')
    if (instance.phase === 'ready') this.#unlist(instance)
    instance.running -= 1
    instance.isBlocked = false
    instance.progressMs = nowMs
    if (instance.running === 0) {
      instance.idleSinceMs = nowMs
      instance.pauseFromMs = nowMs
    }
    if (instance.phase === 'ready') this.#list(instance)
  }

  /** Frees the slot of a recalled call. That is no progress, so the instance stays blocked. */
  recall(instance: PoolInstance<C>, nowMs: number): void {
    assert(instance.isBlocked && instance.running > 0, 'calls are recalled from a blocked instance')
    instance.running -= 1
    if (this.#slotsOf(instance) > 0) this.#blockedSlots += 1
    instance.idleSinceMs = nowMs
  }

  /** Restarts the idle time of a ready instance. */
  touch(instance: PoolInstance<C>, nowMs: number): void {
    this.#unlist(instance)
    instance.idleSinceMs = nowMs
    this.#list(instance)
  }

  setBlocked(instance: PoolInstance<C>, isBlocked: boolean): void {
    this.#unlist(instance)
    instance.isBlocked = isBlocked
    this.#list(instance)
  }

  #countBlocked(instance: PoolInstance<C>, sign: 1 | -1): void {
    this.#blocked += sign
    this.#blockedSlots += sign * this.#slotsOf(instance)
  }

  add(instance: PoolInstance<C>): void {
    this.instances.add(instance)
    this.starting += 1
  }

  markReady(instance: PoolInstance<C>, nowMs: number): void {
    assert(instance.phase === 'starting', 'an instance gets ready once')
    this.starting -= 1
    instance.readyMs = nowMs
    this.#beginIdle(instance, nowMs)
  }

  markResumed(instance: PoolInstance<C>, nowMs: number): void {
    assert(instance.phase === 'resuming', 'a resume was requested')
    this.resuming -= 1
    this.#beginIdle(instance, nowMs)
  }

  #beginIdle(instance: PoolInstance<C>, nowMs: number): void {
    instance.idleSinceMs = nowMs
    instance.pauseFromMs = nowMs
    this.#enterReady(instance)
  }

  #enterReady(instance: PoolInstance<C>): void {
    this.ready += 1
    instance.phase = 'ready'
    this.#list(instance)
  }

  pause(instance: PoolInstance<C>): void {
    assert(instance.phase === 'ready' && instance.running === 0, 'only idle instances are paused')
    this.#unlist(instance)
    this.ready -= 1
    instance.phase = 'paused'
    this.#paused.insert(instance)
  }

  /** Begins to resume the paused instance that was used last. */
  resume(): PoolInstance<C> {
    const instance = this.#paused.newest
    assert(instance !== undefined, 'there is a paused instance to resume')
    this.#paused.remove(instance)
    this.resuming += 1
    instance.phase = 'resuming'
    return instance
  }

  /** Handles a failed pause: the instance keeps its idle time, and the pause is retried later. */
  undoPause(instance: PoolInstance<C>, nowMs: number): void {
    if (instance.phase === 'paused') this.#paused.remove(instance)
    else this.resuming -= 1
    instance.pauseFromMs = nowMs + Math.max(0, pauseRetryMs - this.demand.pauseAfterMs)
    this.#enterReady(instance)
  }

  /** Returns the idle instances whose pause is due, and updates `pauseDueMs` for the rest. */
  takeDueForPause(nowMs: number): PoolInstance<C>[] {
    const found: PoolInstance<C>[] = []
    this.pauseDueMs = Number.POSITIVE_INFINITY
    for (let each = this.#idle.oldest; each !== undefined; each = each.newer) {
      const dueMs = this.#pauseDueMsOf(each)
      if (dueMs <= nowMs) found.push(each)
      else this.pauseDueMs = Math.min(this.pauseDueMs, dueMs)
    }
    return found
  }

  #pauseDueMsOf({ canPause, pauseFromMs }: PoolInstance<C>): number {
    return canPause ? pauseFromMs + this.demand.pauseAfterMs : Number.POSITIVE_INFINITY
  }

  canSpare({ running, streams, isHeld }: PoolInstance<C>): boolean {
    if (isHeld || streams > 0) return false
    return running === 0 || this.instances.size < this.instancesMax
  }

  /** Stops giving calls to an instance; its running calls continue. */
  doom(instance: PoolInstance<C>): void {
    if (instance.phase === 'ready') {
      this.#unlist(instance)
      this.ready -= 1
    }
    if (instance.phase === 'starting') this.starting -= 1
    if (instance.phase === 'resuming') this.resuming -= 1
    if (instance.phase === 'paused') this.#paused.remove(instance)
    instance.phase = 'doomed'
    this.spares.forget(instance)
  }

  /** Undoes `doom` for an instance that still runs calls. */
  reinstate(instance: PoolInstance<C>): void {
    assert(instance.phase === 'doomed' && instance.running > 0, 'a drained instance is stopped')
    this.#enterReady(instance)
  }

  remove(instance: PoolInstance<C>): void {
    this.doom(instance)
    this.instances.delete(instance)
  }

  #list(instance: PoolInstance<C>): void {
    if (instance.isBlocked) return this.#countBlocked(instance, 1)
    const { concurrency } = this.demand
    this.freeSlots += this.#slotsOf(instance)
    if (instance.running === 0) {
      this.#idle.insert(instance)
      this.pauseDueMs = Math.min(this.pauseDueMs, this.#pauseDueMsOf(instance))
    } else if (instance.running < concurrency) {
      const list = this.#partlyBusy[instance.running] ?? new InstanceList<Fleet<C>>()
      this.#partlyBusy[instance.running] = list
      list.push(instance)
      if (instance.running < this.#partlyFrom) this.#partlyFrom = instance.running
      if (instance.running > this.#partlyTo) this.#partlyTo = instance.running
    }
  }

  #unlist(instance: PoolInstance<C>): void {
    if (instance.isBlocked) return this.#countBlocked(instance, -1)
    this.freeSlots -= this.#slotsOf(instance)
    if (instance.running === 0) this.#idle.remove(instance)
    else this.#partlyBusy[instance.running]?.remove(instance)
  }

  stats(): FnStats {
    let doomed = 0
    let running = 0
    for (const instance of this.instances) {
      running += instance.running
      if (instance.phase === 'doomed') doomed += 1
    }
    return {
      key: this.demand.key,
      waiting: this.waiting,
      starting: this.starting,
      idle: this.idle,
      busy: this.busy,
      paused: this.paused + this.resuming,
      doomed,
      running,
      isRetired: this.isRetired,
    }
  }

  /** Takes constant time, because the load balancer may read it for every call. */
  load(nowMs: number, extraRoom: number): FnLoad {
    const { running, waiting, paused } = this
    const free = this.freeSlots + extraRoom
    const starting = this.starting + this.resuming
    const runMs = this.runTime.ms ?? 0
    const waitMs = this.#waitMs(nowMs)
    const load = { free, running, waiting, starting, paused, waitMs, runMs }
    if (this.demand.isSpread) return { ...load, ready: this.ready }
    // The limit matters only to a call that finds no slot.
    const isAtLimit = free === 0 && this.instances.size >= this.demand.instancesMax
    return isAtLimit ? { ...load, isAtLimit } : load
  }

  #waitMs(nowMs: number): number {
    if (this.freeSlots > 0) return 0
    const startMs = this.startTime.ms ?? startMsDefault
    const waitedMs = this.firstWaiter === undefined ? 0 : nowMs - this.firstWaiter.sinceMs
    // No start is under way, so calls wait for memory, which another node may have.
    if (this.usable === 0) return Math.max(waitedMs, startMs)
    if (this.ready === this.#blocked) return startMs
    const rounds = (this.waiting + 1) / (this.usable * this.demand.concurrency)
    return Math.max(waitedMs, rounds * (this.runTime.ms ?? startMs))
  }

  /** Returns the input of `wantsStart`, and updates `pressedSinceMs`. */
  pressure(cpus: number, isSaturated: boolean, nowMs: number, oldestMs: number): Pressure {
    const pressure = {
      waiting: this.waiting,
      instances: this.unblocked,
      starting: this.starting + this.resuming,
      concurrency: this.demand.concurrency,
      width: this.widthOf(cpus),
      runMs: this.runTime.ms,
      runMsUncrowded: this.runTimeUncrowded.ms,
      oldestMs,
      startMs: this.startTime.ms ?? startMsDefault,
      oldestWaitMs: this.firstWaiter === undefined ? 0 : nowMs - this.firstWaiter.sinceMs,
      earlierWaitMs: this.firstWaiter?.earlierWaitMs,
      isSaturated,
      waitingMs: this.waiting === 0 ? 0 : nowMs - this.waitingSinceMs,
      pressedMs: 0,
    }
    const waitMs = expectedWaitMs(pressure) ?? 0
    if (waitMs <= toleratedWaitMs(pressure)) this.pressedSinceMs = undefined
    else {
      this.pressedSinceMs ??= nowMs
      pressure.pressedMs = nowMs - this.pressedSinceMs
    }
    return pressure
  }

  /** A lower bound on the age of the oldest running call. Visits every instance. */
  oldestRunningMs(nowMs: number): number {
    let oldestMs = 0
    for (const instance of this.instances) {
      if (instance.running === 0) continue
      oldestMs = Math.max(oldestMs, nowMs - instance.progressMs)
    }
    return oldestMs
  }

  enqueue(waiter: Waiter<C>): void {
    if (this.waiting === 0) this.waitingSinceMs = waiter.sinceMs
    waiter.previous = this.lastWaiter
    if (this.lastWaiter === undefined) this.firstWaiter = waiter
    else this.lastWaiter.next = waiter
    this.lastWaiter = waiter
    this.waiting += 1
  }

  dequeue(waiter: Waiter<C>): void {
    if (waiter.previous === undefined) this.firstWaiter = waiter.next
    else waiter.previous.next = waiter.next
    if (waiter.next === undefined) this.lastWaiter = waiter.previous
    else waiter.next.previous = waiter.previous
    waiter.next = undefined
    waiter.previous = undefined
    this.waiting -= 1
    if (this.waiting === 0) this.pressedSinceMs = undefined
  }
}

function older<I extends { readonly idleSinceMs: number }>(
  a: I | undefined,
  b: I | undefined,
): I | undefined {
  if (a === undefined || b === undefined) return a ?? b
  return b.idleSinceMs < a.idleSinceMs ? b : a
}
