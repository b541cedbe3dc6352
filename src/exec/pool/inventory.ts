/**
 * The instances of the node: their memory, the starts under way, what is idle and for how long.
 * Knows how to start, stop and make room; when to is the pool's affair.
 */

import { assert, type ErrorCode } from '../../errors.ts'
import { instancesPerCoreMax, suspectMs } from './blocking.ts'
import { chooseVictims } from './eviction.ts'
import type { Fleet, FnLoad, FnStats, PoolInstance } from './fleet.ts'
import { type InstanceId, InstanceState } from './instance.ts'
import { shareBetween } from './spread.ts'

export type StopReason = 'idle' | 'evicted' | 'retired' | 'unfit' | 'draining'

export type Effect<C> =
  | { readonly do: 'start'; readonly instance: InstanceId; readonly key: string }
  | {
      readonly do: 'stop'
      readonly instance: InstanceId
      readonly key: string
      readonly why: StopReason
    }
  /** `pauseFailed` tells that it did not come about. */
  | { readonly do: 'pause'; readonly instance: InstanceId; readonly key: string }
  /** After the pause, which may still be under way. `resumed` or `resumeFailed` tells the end. */
  | { readonly do: 'resume'; readonly instance: InstanceId; readonly key: string }
  /** A waiting call got a slot. */
  | { readonly do: 'assign'; readonly call: C; readonly instance: InstanceId }
  | {
      readonly do: 'fail'
      readonly call: C
      readonly code: ErrorCode
      readonly detail?: string
    }

/** Instances whose CPU time is read with one look, or a few more. */
const measuredMax = 32

export interface InventoryStats {
  readonly memoryMbUsed: number
  readonly memoryMbAvailable: number
  /** The part of what is used that eviction could free. */
  readonly memoryMbEvictable: number
  /** Starts that take their turn; those that fetch do not. */
  readonly starting: number
  readonly fns: readonly FnStats[]
}

/** The pool's load, by which other nodes place their calls. */
export interface PoolLoad {
  readonly memoryMbMax: number
  readonly memoryMbFree: number
  /** Memory of the idle instances that may be evicted. */
  readonly memoryMbIdle: number
  /** How long the first of those to go has been idle; 0 without one. */
  readonly idleMs: number
  readonly waiting: number
  /** Functions with instances or waiting calls, by key; not those that take no more calls. */
  readonly fns: ReadonlyMap<string, FnLoad>
}

/** Demand and shortages on this node, for the scale hint. */
export interface Strain {
  /** Under way, and able to use further cores: of a function at its limit one for each instance. */
  readonly calls: number
  readonly memoryMb: number
  /** How long the first call has waited whose function may have more instances, but gets none. */
  readonly waitMs: number
  /** Like `waitMs`, for functions that lack the memory for another instance. */
  readonly memoryWaitMs: number
  /** Calls that had no instance and no memory for one, since the start. */
  readonly refusedTotal: number
}

export class Inventory<C extends object> {
  readonly fleets = new Map<string, Fleet<C>>()
  readonly memoryMbMax: number
  effects: Effect<C>[] = []
  /** Memory of all instances, starting ones too. */
  memoryMb = 0
  /** The part of it that eviction could free. */
  evictableMb = 0
  /** Starts that count against their limit: those that fetch do not. */
  starting = 0
  isDraining = false
  /** A lower bound on the time of the next idle timeout or pause. */
  idleWakeMs = Number.POSITIVE_INFINITY
  readonly #instances = new Map<InstanceId, PoolInstance<C>>()
  #lastId = 0
  #refusedTotal = 0
  /** Counts the functions that were measured, to give each its turn. */
  #measured = 0

  constructor(memoryMbMax: number) {
    this.memoryMbMax = memoryMbMax
  }

  /** Undefined for an instance that was stopped or is gone. */
  find(id: InstanceId): PoolInstance<C> | undefined {
    assert(id >= 1 && id <= this.#lastId, 'the pool named every instance')
    return this.#instances.get(id)
  }

  stats(): InventoryStats {
    return {
      memoryMbUsed: this.memoryMb,
      memoryMbAvailable: this.freeMb,
      memoryMbEvictable: this.evictableMb,
      starting: this.starting,
      fns: Array.from(this.fleets.values(), fleet => fleet.stats()),
    }
  }

  load(waiting: number, nowMs: number): PoolLoad {
    const fns = new Map<string, FnLoad>()
    let idleMs = 0
    for (const [key, fleet] of this.fleets) {
      const isUsed = fleet.instances.size > 0 || fleet.waiting > 0
      if (isUsed && !this.isClosing(fleet)) fns.set(key, fleet.load(nowMs))
      const sinceMs = fleet.evictableMb > 0 ? fleet.oldestUnused?.idleSinceMs : undefined
      if (sinceMs !== undefined) idleMs = Math.max(idleMs, nowMs - sinceMs)
    }
    const { memoryMbMax, freeMb: memoryMbFree, evictableMb: memoryMbIdle } = this
    return { memoryMbMax, memoryMbFree, memoryMbIdle, idleMs, waiting, fns }
  }

  strain(nowMs: number): Strain {
    let calls = 0
    let waitMs = 0
    let memoryWaitMs = 0
    for (const fleet of this.fleets.values()) {
      const { running, waiting, instances, firstWaiter, demand } = fleet
      const isAtLimit = instances.size >= demand.instancesMax
      calls += isAtLimit ? Math.min(running, instances.size) : running + waiting
      if (firstWaiter === undefined || isAtLimit || !this.#isHeldUp(fleet, nowMs)) continue
      const waitedMs = nowMs - firstWaiter.sinceMs
      waitMs = Math.max(waitMs, waitedMs)
      if (!this.canMakeRoom(fleet)) memoryWaitMs = Math.max(memoryWaitMs, waitedMs)
    }
    const { memoryMb } = this
    return { calls, memoryMb, waitMs, memoryWaitMs, refusedTotal: this.#refusedTotal }
  }

  /** Whether a call may wait: its function has instances, or could have the first one. */
  admits(fleet: Fleet<C>): boolean {
    if (fleet.instances.size > 0 || this.canMakeRoom(fleet)) return true
    this.#refusedTotal += 1
    return false
  }

  /** Whether calls wait for what the node lacks: not for a start, an image or a broken function. */
  #isHeldUp(fleet: Fleet<C>, nowMs: number): boolean {
    const { waiting, starting, resuming, fetching, demand } = fleet
    if (this.isClosing(fleet) || fetching > 0 || nowMs < fleet.backoffUntilMs) return false
    return waiting > (starting + resuming) * demand.concurrency
  }

  isClosing(fleet: Fleet<C>): boolean {
    return this.isDraining || fleet.isRetired
  }

  instancesMin(fleet: Fleet<C>): number {
    if (this.isClosing(fleet)) return 0
    return Math.min(fleet.demand.instancesMin, fleet.demand.instancesMax)
  }

  start(fleet: Fleet<C>, nowMs: number): void {
    this.#lastId += 1
    const instance = new InstanceState(this.#lastId, fleet, fleet.demand.memoryMb, nowMs)
    fleet.add(instance)
    this.#instances.set(instance.id, instance)
    this.memoryMb += instance.memoryMb
    this.starting += 1
    assert(this.memoryMb <= this.memoryMbMax, 'the memory of all instances fits the node')
    this.effects.push({ do: 'start', instance: instance.id, key: fleet.demand.key })
  }

  setFetching(instance: PoolInstance<C>, isFetching: boolean): void {
    if (instance.isFetching === isFetching) return
    instance.isFetching = isFetching
    instance.fleet.fetching += isFetching ? 1 : -1
    this.starting += isFetching ? -1 : 1
  }

  stop(instance: PoolInstance<C>, why: StopReason): void {
    assert(instance.running === 0, 'an instance is stopped when its calls are done')
    this.remove(instance)
    const { key } = instance.fleet.demand
    this.effects.push({ do: 'stop', instance: instance.id, key, why })
  }

  pause(instance: PoolInstance<C>): void {
    instance.fleet.pause(instance)
    const { key } = instance.fleet.demand
    this.effects.push({ do: 'pause', instance: instance.id, key })
    this.noteEvictable(instance.fleet)
  }

  /** Needs neither memory nor a start: the paused instance has both already. */
  resume(fleet: Fleet<C>): void {
    const instance = fleet.resume()
    this.effects.push({ do: 'resume', instance: instance.id, key: fleet.demand.key })
    this.noteEvictable(fleet)
  }

  remove(instance: PoolInstance<C>): void {
    const { fleet } = instance
    this.setFetching(instance, false)
    if (instance.phase === 'starting') this.starting -= 1
    fleet.remove(instance)
    this.#instances.delete(instance.id)
    this.memoryMb -= instance.memoryMb
    this.noteEvictable(fleet)
  }

  /** Stops the instances of a closing function that have nothing to do. */
  dismiss(fleet: Fleet<C>): void {
    const why = this.isDraining ? 'draining' : 'retired'
    for (const instance of fleet.instances) {
      if (instance.phase === 'doomed' || instance.running > 0) continue
      const mayHelp = instance.phase === 'starting' || instance.phase === 'resuming'
      if (!mayHelp || fleet.waiting === 0) this.stop(instance, why)
    }
    this.noteEvictable(fleet)
    this.forgetIfOver(fleet)
  }

  forgetIfOver(fleet: Fleet<C>): void {
    if (!fleet.isRetired || fleet.waiting > 0 || fleet.instances.size > 0) return
    this.fleets.delete(fleet.demand.key)
  }

  /** Keeps the sum of evictable memory, so that "is there room?" needs no search. */
  noteEvictable(fleet: Fleet<C>): void {
    const { idle, paused, ready } = fleet
    const spare = Math.max(0, Math.min(idle, ready - this.instancesMin(fleet)) + paused)
    const evictableMb = spare * fleet.demand.memoryMb
    if (fleet.pauseDueMs < this.idleWakeMs) this.idleWakeMs = fleet.pauseDueMs
    if (evictableMb === fleet.evictableMb) return
    this.evictableMb += evictableMb - fleet.evictableMb
    fleet.evictableMb = evictableMb
    const { oldestUnused } = fleet
    if (oldestUnused === undefined) return
    const dueMs = oldestUnused.idleSinceMs + fleet.demand.idleTimeoutMs
    if (dueMs < this.idleWakeMs) this.idleWakeMs = dueMs
  }

  get freeMb(): number {
    return this.memoryMbMax - this.memoryMb
  }

  canMakeRoom(fleet: Fleet<C>): boolean {
    const othersMb = this.evictableMb - fleet.evictableMb
    return fleet.demand.memoryMb <= this.freeMb + othersMb
  }

  /** Evicts idle instances of other functions as far as needed; false when that is not enough. */
  makeRoom(fleet: Fleet<C>): boolean {
    const needMb = fleet.demand.memoryMb - this.freeMb
    if (needMb <= 0) return true
    if (!this.canMakeRoom(fleet)) return false
    const candidates: PoolInstance<C>[] = []
    for (const other of this.fleets.values()) {
      if (other === fleet) continue
      let spare = other.evictableMb / other.demand.memoryMb
      if (spare === 0) continue
      for (const unused of other.unused()) {
        candidates.push(unused)
        spare -= 1
        if (spare === 0) break
      }
    }
    for (const victim of chooseVictims(candidates, needMb)) this.stop(victim, 'evicted')
    return true
  }

  /**
   * Instances of functions with several calls at a time, as far as their number is not settled by
   * how long calls wait. Each is worth a few reads of files, so there is a limit, and functions
   * beyond it take turns.
   */
  toMeasure(cpus: number): InstanceId[] {
    const fleets = [...this.fleets.values()].filter(fleet => fleet.isMeasured(cpus))
    const found: InstanceId[] = []
    for (let turn = 0; turn < fleets.length && found.length < measuredMax; turn += 1) {
      this.#measured += 1
      const instances = fleets[this.#measured % fleets.length]?.instances ?? []
      for (const { phase, id } of instances) if (phase === 'ready') found.push(id)
    }
    return found
  }

  /** Instances that a computing call may hold, and that are due for a look. */
  suspects(nowMs: number): PoolInstance<C>[] {
    const found: PoolInstance<C>[] = []
    for (const instance of this.#instances.values()) {
      const { phase, running, fleet, progressMs, blockWatch, isBlocked } = instance
      if (phase !== 'ready' || fleet.demand.concurrency === 1) continue
      if (running === 0 && !isBlocked) continue
      if (nowMs - progressMs >= suspectMs && nowMs >= blockWatch.dueMs) found.push(instance)
    }
    return found
  }

  /** Whether another instance can take the calls of this one, or can be started for them. */
  hasStandIn({ fleet, isBlocked }: PoolInstance<C>, cpus: number, nowMs: number): boolean {
    if (fleet.unblocked > (isBlocked ? 0 : 1)) return true
    if (this.isClosing(fleet) || nowMs < fleet.backoffUntilMs) return false
    const most = Math.min(fleet.demand.instancesMax, instancesPerCoreMax * cpus)
    return fleet.instances.size < most && this.canMakeRoom(fleet)
  }

  /** Cores that each function has filled since its last reading; undefined if one is missing. */
  sharesOf(
    cpuMsOf: ReadonlyMap<InstanceId, number | undefined>,
    nowMs: number,
  ): Map<Fleet<C>, number | undefined> {
    const shares = new Map<Fleet<C>, number | undefined>()
    for (const [id, cpuMs] of cpuMsOf) {
      const instance = this.find(id)
      if (instance === undefined) continue
      const { fleet, cpu } = instance
      const sum = shares.has(fleet) ? shares.get(fleet) : 0
      instance.cpu = cpuMs === undefined ? undefined : { cpuMs, atMs: nowMs }
      const share = instance.cpu === undefined ? undefined : shareBetween(cpu, instance.cpu)
      shares.set(fleet, sum === undefined || share === undefined ? undefined : sum + share)
    }
    return shares
  }

  /** Stops what is idle for too long, never below `instancesMin`, and pauses what may rest. */
  rest(nowMs: number): void {
    let wakeMs = Number.POSITIVE_INFINITY
    for (const fleet of this.fleets.values()) {
      while (fleet.evictableMb > 0 && fleet.oldestUnused !== undefined) {
        const dueMs = fleet.oldestUnused.idleSinceMs + fleet.demand.idleTimeoutMs
        if (dueMs > nowMs) {
          wakeMs = Math.min(wakeMs, dueMs)
          break
        }
        this.stop(fleet.oldestUnused, 'idle')
      }
      if (fleet.pauseDueMs <= nowMs) {
        for (const instance of fleet.takeDueForPause(nowMs)) this.pause(instance)
      }
      wakeMs = Math.min(wakeMs, fleet.pauseDueMs)
    }
    this.idleWakeMs = wakeMs
  }
}
