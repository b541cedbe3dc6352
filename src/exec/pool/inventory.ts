/**
 * Tracks the instances of the node: their memory, the starts in progress, and idle times. It
 * starts, stops and evicts instances when the pool decides to.
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: its sums must change together

import { assert, type ErrorCode } from '../../base/errors.ts'
import { instancesPerCoreMax, suspectMs } from './blocking.ts'
import { chooseVictims } from './eviction.ts'
import type { Demand, Fleet, FnLoad, FnStats, PoolInstance } from './fleet.ts'
import { type InstanceId, InstanceState } from './instance.ts'
import { Overbooking } from './overbooking.ts'
import { type QuotaOf, Quotas } from './quotas.ts'
import { fixedSupply, type Reserved, Room, type Supply } from './room.ts'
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
  /** A failure is reported through `pauseFailed`. */
  | { readonly do: 'pause'; readonly instance: InstanceId; readonly key: string }
  /** Runs after the pause, which may be in progress. Report with `resumed` or `resumeFailed`. */
  | { readonly do: 'resume'; readonly instance: InstanceId; readonly key: string }
  /** A waiting call got a slot. */
  | { readonly do: 'assign'; readonly call: C; readonly instance: InstanceId }
  | {
      readonly do: 'fail'
      readonly call: C
      readonly code: ErrorCode
      readonly detail?: string
    }

export interface InventoryLimits {
  /** The most that the node's total can be. */
  readonly memoryMbMax: number
  /** A change takes effect by the next tick. Absent: no app has a quota. */
  readonly quotaMbOf?: QuotaOf
  /** Replaces the default of `overbooking.ts`. */
  readonly extraCallsMax?: number
}

export interface ReadyState {
  readonly calls: number
  readonly streams: number
  readonly canPause: boolean
  readonly isHeld: boolean
}

/** After this long a start counts only against its own app, since it may never finish. */
export const slowStartMs = 1000
/** The approximate limit of instances whose CPU time is read in one sample. */
const measuredMax = 32

export interface InventoryStats {
  readonly memoryMbUsed: number
  readonly memoryMbAvailable: number
  /** The part of `memoryMbUsed` that eviction could free. */
  readonly memoryMbEvictable: number
  /** Starts that count against `startsMax`; those that are fetching do not. */
  readonly starting: number
  readonly fns: readonly FnStats[]
}

/** The pool's load, by which other nodes place their calls. */
export interface PoolLoad {
  readonly memoryMbMax: number
  readonly memoryMbFree: number
  /** Memory of the idle instances that may be evicted. */
  readonly memoryMbIdle: number
  /** How long the next instance to be evicted has been idle; 0 if there is none. */
  readonly idleMs: number
  readonly waiting: number
  /** By app: the free and idle memory within its quota. Only for apps that hold memory here. */
  readonly quotaRoomMb?: Readonly<Record<string, number>>
  /** By key: what the services need that have no instance here, and no free memory for one. */
  readonly needsMb: Readonly<Record<string, number>>
  /** Functions with instances or waiting calls, by key; not those that take no more calls. */
  readonly fns: ReadonlyMap<string, FnLoad>
}

/** Demand and shortages on this node, for the scale hint. */
export interface Strain {
  /** Calls that could use more cores; a function at its limit counts one for each instance. */
  readonly calls: number
  readonly memoryMb: number
  /** The longest wait of a call whose function is below its limit but gets no new instance. */
  readonly waitMs: number
  /** Like `waitMs`, for functions that lack the memory for another instance. */
  readonly memoryWaitMs: number
  /** A function has all its slots in use, and no memory for another instance. */
  readonly isFull?: boolean
  /** Calls that had no instance and no memory for one, since the start. */
  readonly refusedTotal: number
}

/** Like `chooseVictims`, within one app and by limits, which are what a quota counts. */
function quotaVictims<C extends object>(
  candidates: readonly PoolInstance<C>[],
  appId: string,
  needMb: number,
): PoolInstance<C>[] {
  const byLimit = candidates
    .filter(({ fleet }) => fleet.demand.appId === appId)
    .map(one => ({ one, idleSinceMs: one.idleSinceMs, memoryMb: one.fleet.demand.memoryMb }))
  return chooseVictims(byLimit, needMb).map(({ one }) => one)
}

export class Inventory<C extends object> {
  readonly fleets = new Map<string, Fleet<C>>()
  readonly memoryMbMax: number
  readonly quotas: Quotas<C>
  readonly overbooking: Overbooking<C>
  readonly room: Room<C> = new Room(this)
  supply: Supply
  effects: Effect<C>[] = []
  /** The charges of all instances and processes. Their growth can take it past the total. */
  memoryMb = 0
  /** The part of `memoryMb` that eviction could free. */
  evictableMb = 0
  /** Starts that count against `startsMax`; those that are fetching do not. */
  starting = 0
  isDraining = false
  /** A lower bound on the time of the next idle timeout or pause. */
  idleWakeMs = Number.POSITIVE_INFINITY
  readonly #instances = new Map<InstanceId, PoolInstance<C>>()
  /** The instances that are starting, and some that were until lately. */
  readonly #started = new Set<PoolInstance<C>>()
  #lastId = 0
  #refusedTotal = 0
  /** Round-robin cursor over the functions to measure. */
  #measureCursor = 0

  constructor(limits: InventoryLimits) {
    this.memoryMbMax = limits.memoryMbMax
    this.supply = fixedSupply(limits.memoryMbMax)
    this.quotas = new Quotas(limits.quotaMbOf)
    this.overbooking = new Overbooking(limits.extraCallsMax)
  }

  /** Undefined for an instance that was stopped or is gone. */
  find(id: InstanceId): PoolInstance<C> | undefined {
    assert(id >= 1 && id <= this.#lastId, 'the pool issued this instance id')
    return this.#instances.get(id)
  }

  stats(): InventoryStats {
    return {
      memoryMbUsed: Math.min(this.memoryMb, this.memoryMbMax),
      memoryMbAvailable: Math.max(0, this.freeMb),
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
      if (isUsed && !this.isClosing(fleet)) fns.set(key, this.loadOf(fleet, nowMs))
      const sinceMs = fleet.evictableMb > 0 ? fleet.oldestUnused?.idleSinceMs : undefined
      if (sinceMs !== undefined) idleMs = Math.max(idleMs, nowMs - sinceMs)
    }
    const { memoryMbMax, evictableMb: memoryMbIdle } = this
    const memoryMbFree = Math.max(0, this.freeMb)
    const needsMb = this.room.unmetNeedsMb()
    const rooms = this.quotas.uses().map(({ appId, roomMb }) => [appId, roomMb])
    const ofQuotas = rooms.length > 0 && { quotaRoomMb: Object.fromEntries(rooms) }
    return { memoryMbMax, memoryMbFree, memoryMbIdle, idleMs, waiting, needsMb, fns, ...ofQuotas }
  }

  loadOf(fleet: Fleet<C>, nowMs: number): FnLoad {
    // Calls that wait for a slot must be able to move to another node.
    const next = fleet.waiting === 0 ? this.overbooking.pick(fleet) : undefined
    return fleet.load(nowMs, next === undefined ? 0 : this.overbooking.roomOn(next))
  }

  strain(nowMs: number): Strain {
    let calls = 0
    let waitMs = 0
    let memoryWaitMs = 0
    let isFull = false
    for (const fleet of this.fleets.values()) {
      const { running, waiting, instances, firstWaiter } = fleet
      // More nodes must not be the way around a quota.
      const isAtLimit =
        instances.size >= fleet.instancesMax || (waiting > 0 && !this.quotas.mayGrow(fleet))
      calls += isAtLimit ? Math.min(running, instances.size) : running + waiting
      isFull ||= running > 0 && fleet.freeSlots === 0 && !isAtLimit && !this.canMakeRoom(fleet)
      if (firstWaiter === undefined || isAtLimit || !this.#lacksCapacity(fleet, nowMs)) continue
      const waitedMs = firstWaiter.earlierWaitMs + nowMs - firstWaiter.sinceMs
      waitMs = Math.max(waitMs, waitedMs)
      if (!this.canMakeRoom(fleet)) memoryWaitMs = Math.max(memoryWaitMs, waitedMs)
    }
    const { memoryMb } = this
    return { calls, memoryMb, waitMs, memoryWaitMs, isFull, refusedTotal: this.#refusedTotal }
  }

  /** A call was refused because its function has no instance and no memory for one. */
  countRefusal(): void {
    this.#refusedTotal += 1
  }

  #addCharge({ demand }: Fleet<C>, mb: number): void {
    this.memoryMb += mb
    this.quotas.addMemory(demand.appId, 'chargedMb', mb)
  }

  #count({ fleet, memoryMb }: PoolInstance<C>, sign: 1 | -1): void {
    this.#addCharge(fleet, sign * memoryMb)
    this.quotas.addMemory(fleet.demand.appId, 'instancesMb', sign * fleet.demand.memoryMb)
  }

  charge(instance: PoolInstance<C>, chargeMb: number): void {
    this.#addCharge(instance.fleet, chargeMb - instance.memoryMb)
    instance.memoryMb = chargeMb
    this.updateEvictable(instance.fleet)
  }

  /** Whether calls wait for node capacity, rather than for a start, an image or a backoff. */
  #lacksCapacity(fleet: Fleet<C>, nowMs: number): boolean {
    const { waiting, starting, resuming, fetching, demand } = fleet
    if (this.isClosing(fleet) || fetching > 0 || fleet.restarts.isBackingOff(nowMs)) return false
    return waiting > (starting + resuming) * demand.concurrency
  }

  isClosing(fleet: Fleet<C>): boolean {
    return this.isDraining || fleet.isRetired
  }

  instancesMin(fleet: Fleet<C>): number {
    if (this.isClosing(fleet)) return 0
    return Math.min(Math.max(fleet.demand.instancesMin, fleet.floor), fleet.demand.instancesMax)
  }

  /** The instances that are started without calls, and have no idle timeout. */
  instancesKept(fleet: Fleet<C>): number {
    if (fleet.demand.isSpread) return this.isClosing(fleet) ? 0 : Math.max(fleet.share, fleet.floor)
    const kept = Math.max(
      this.instancesMin(fleet),
      fleet.keepsOne && !this.isClosing(fleet) ? 1 : 0,
    )
    return kept > 0 && fleet.hasFixedSize ? fleet.demand.instancesMax : kept
  }

  /** Whether the limit of parallel starts allows the function another one. */
  mayStart({ demand }: Fleet<C>, startsMax: number, nowMs: number): boolean {
    if (this.starting < startsMax) return true
    let counted = 0
    for (const instance of this.#started) {
      const { phase, isFetching, fleet, startedMs } = instance
      if (phase !== 'starting') this.#started.delete(instance)
      else if (isFetching) continue
      else if (fleet.demand.appId === demand.appId || nowMs - startedMs < slowStartMs) counted += 1
    }
    return counted < startsMax
  }

  start(fleet: Fleet<C>, nowMs: number): PoolInstance<C> {
    const isRunning = this.room.hasSurvivor(fleet)
    this.#lastId += 1
    const instance = this.#add(this.#lastId, fleet, nowMs)
    this.room.vacancies.take(fleet)
    const allowedMb = this.supply.totalMb + this.room.creditMbOf(fleet)
    assert(isRunning || this.memoryMb <= allowedMb, 'the memory of all instances fits the node')
    assert(this.quotas.freeMb(fleet.demand.appId) >= 0, 'an instance starts within its quota')
    this.effects.push({ do: 'start', instance: instance.id, key: fleet.demand.key })
    return instance
  }

  #add(id: InstanceId, fleet: Fleet<C>, nowMs: number): PoolInstance<C> {
    const instance = new InstanceState(id, fleet, fleet.needMb, nowMs)
    fleet.add(instance)
    this.overbooking.add(instance)
    this.#started.add(instance)
    this.#instances.set(instance.id, instance)
    this.#count(instance, 1)
    this.starting += 1
    return instance
  }

  emptied(limits: InventoryLimits): Inventory<C> {
    const empty = new Inventory<C>(limits)
    empty.supply = this.supply
    empty.isDraining = this.isDraining
    empty.#lastId = this.#lastId
    empty.#refusedTotal = this.#refusedTotal
    return empty
  }

  adopt(id: InstanceId, fleet: Fleet<C>, state: ReadyState | undefined, nowMs: number): void {
    const instance = this.#add(id, fleet, nowMs)
    if (state === undefined) return
    const { calls, ...flags } = state
    Object.assign(instance, flags)
    fleet.markReady(instance, nowMs)
    this.starting -= 1
    for (let count = 0; count < calls; count++) fleet.take(instance, nowMs, true)
    this.updateEvictable(fleet)
  }

  setFetching(instance: PoolInstance<C>, isFetching: boolean): void {
    if (instance.isFetching === isFetching) return
    instance.isFetching = isFetching
    instance.fleet.fetching += isFetching ? 1 : -1
    this.starting += isFetching ? -1 : 1
  }

  stop(instance: PoolInstance<C>, why: StopReason): void {
    assert(instance.running === 0, 'an instance is stopped when its calls are done')
    this.remove(instance, why === 'retired' || why === 'unfit')
    const { key } = instance.fleet.demand
    this.effects.push({ do: 'stop', instance: instance.id, key, why })
  }

  pause(instance: PoolInstance<C>): void {
    instance.fleet.pause(instance)
    const { key } = instance.fleet.demand
    this.effects.push({ do: 'pause', instance: instance.id, key })
    this.updateEvictable(instance.fleet)
  }

  /** Needs neither memory nor a start: the paused instance has both already. */
  resume(fleet: Fleet<C>): void {
    const instance = fleet.resume()
    this.effects.push({ do: 'resume', instance: instance.id, key: fleet.demand.key })
    this.updateEvictable(fleet)
  }

  remove(instance: PoolInstance<C>, expectsSuccessor = true): void {
    const { fleet } = instance
    this.setFetching(instance, false)
    if (instance.phase === 'starting') this.starting -= 1
    this.room.beforeRemoval(instance)
    if (expectsSuccessor) this.room.vacancies.open(instance)
    fleet.remove(instance)
    this.overbooking.remove(instance)
    this.#instances.delete(instance.id)
    this.#started.delete(instance)
    this.#count(instance, -1)
    this.updateEvictable(fleet)
  }

  /** Stops the instances of a closing function that have nothing to do. */
  stopUnused(fleet: Fleet<C>): void {
    const why = this.isDraining ? 'draining' : 'retired'
    for (const instance of fleet.instances) {
      if (instance.phase === 'doomed' || instance.running > 0) continue
      if (instance.isHeld && !this.isDraining) continue
      const mayHelp = instance.phase === 'starting' || instance.phase === 'resuming'
      if (!mayHelp || fleet.waiting === 0) this.stop(instance, why)
    }
    this.updateEvictable(fleet)
    this.forgetIfRetired(fleet)
  }

  /** Applies new limits to a function's instances, and returns the result of `stopBeyond`. */
  setDemand(fleet: Fleet<C>, demand: Demand, nowMs: number): PoolInstance<C>[] {
    fleet.demand = demand
    // The next tick recomputes when instances are due to pause and to time out.
    fleet.pauseDueMs = nowMs
    this.idleWakeMs = nowMs
    return this.stopBeyond(fleet, demand.instancesMax)
  }

  /** Stops the instances beyond `count`, the least used first. Returns those that have calls. */
  stopBeyond(fleet: Fleet<C>, count: number): PoolInstance<C>[] {
    const use = ({ phase, running }: PoolInstance<C>) =>
      phase === 'doomed' ? -2 : phase === 'ready' ? running : -1
    const surplus = [...fleet.instances].sort((a, b) => use(b) - use(a)).slice(count)
    for (const instance of surplus) this.stopSurplus(instance)
    return surplus.filter(({ running }) => running > 0)
  }

  /** Stops an instance that a limit has no room for, after its running calls. */
  stopSurplus(instance: PoolInstance<C>): void {
    instance.isSurplus = true
    if (instance.running === 0) this.stop(instance, 'retired')
    else instance.fleet.doom(instance)
  }

  forgetIfRetired(fleet: Fleet<C>): void {
    if (!fleet.isRetired || fleet.waiting > 0 || fleet.instances.size > 0) return
    this.fleets.delete(fleet.demand.key)
    this.quotas.forget(fleet)
    this.room.services.delete(fleet)
  }

  /** Maintains the sum of evictable memory, so that `canMakeRoom` needs no search. */
  updateEvictable(fleet: Fleet<C>): void {
    const { idle, paused, ready } = fleet
    const surplus = Math.max(0, Math.min(idle, ready - this.instancesMin(fleet)) + paused)
    fleet.evictable = surplus > 0 && surplus === ready && fleet.keepsLast ? surplus - 1 : surplus
    // The instances of an `any-port` service may be at work without having a call.
    if (fleet.hasFixedSize && fleet.keepsLast) fleet.evictable = 0
    const evictableMb = fleet.unusedMb(fleet.evictable)
    if (fleet.pauseDueMs < this.idleWakeMs) this.idleWakeMs = fleet.pauseDueMs
    if (surplus === fleet.surplus && evictableMb === fleet.evictableMb) return
    fleet.surplus = surplus
    this.evictableMb += evictableMb - fleet.evictableMb
    fleet.evictableMb = evictableMb
    const { oldestUnused } = fleet
    if (oldestUnused === undefined) return
    const dueMs = oldestUnused.idleSinceMs + fleet.demand.idleTimeoutMs
    if (dueMs < this.idleWakeMs) this.idleWakeMs = dueMs
  }

  get freeMb(): number {
    return this.supply.totalMb - this.memoryMb
  }

  /** Takes memory for a process that is not an instance. */
  reserve(reserved: Reserved): boolean {
    if (!this.#evict(this.evictableFor(undefined), reserved, undefined)) return false
    this.chargeReserved(reserved, reserved.chargeMb)
    return true
  }

  chargeReserved(reserved: Reserved, chargeMb: number): void {
    const beforeMb = this.room.reserved.get(reserved)
    if (beforeMb === undefined)
      this.quotas.addMemory(reserved.appId, 'reservedMb', reserved.quotaMb)
    this.room.reserved.set(reserved, chargeMb)
    this.memoryMb += chargeMb - (beforeMb ?? 0)
  }

  unreserve(reserved: Reserved): void {
    this.chargeReserved(reserved, 0)
    this.room.reserved.delete(reserved)
    this.quotas.addMemory(reserved.appId, 'reservedMb', -reserved.quotaMb)
  }

  /** Evicts candidates until another instance fits; none if that is impossible. */
  evictFor(fleet: Fleet<C>, candidates: PoolInstance<C>[]): boolean {
    const { appId, memoryMb } = fleet.demand
    return this.#evict(candidates, { appId, quotaMb: memoryMb, chargeMb: fleet.needMb }, fleet)
  }

  #evict(
    candidates: PoolInstance<C>[],
    { appId, quotaMb, chargeMb }: Omit<Reserved, 'isWorker'>,
    fleet: Fleet<C> | undefined,
  ): boolean {
    const overQuotaMb = quotaMb === 0 ? 0 : quotaMb - this.quotas.freeMb(appId)
    let own = quotaVictims(candidates, appId, overQuotaMb)
    if (overQuotaMb > 0 && own.length === 0 && fleet !== undefined) {
      const withLast = new Set([...candidates, ...this.room.idleLastFor(fleet)])
      own = quotaVictims([...withLast], appId, overQuotaMb)
    }
    if (overQuotaMb > 0 && own.length === 0) return false
    const missingMb = chargeMb - this.room.freeMbFor(fleet)
    const needMb = own.reduce((left, { memoryMb }) => left - memoryMb, missingMb)
    const others = chooseVictims(
      candidates.filter(one => !own.includes(one)),
      needMb,
    )
    if (needMb > 0 && others.length === 0) return false
    for (const victim of [...own, ...others]) this.stop(victim, 'evicted')
    return true
  }

  /** Evicts idle instances as far as the charges have grown past the node's total. */
  evictExcess(): void {
    const excessMb = Math.min(-this.freeMb, this.evictableMb)
    if (excessMb <= 0) return
    for (const one of chooseVictims(this.evictableFor(undefined), excessMb))
      this.stop(one, 'evicted')
  }

  /** Whether another instance fits without an eviction. */
  hasFreeMemory(fleet: Fleet<C>): boolean {
    return fleet.needMb <= this.room.freeMbFor(fleet) && this.quotas.hasFree(fleet)
  }

  canMakeRoom(fleet: Fleet<C>): boolean {
    const othersMb = this.evictableMb - fleet.evictableMb
    return fleet.needMb <= this.room.freeMbFor(fleet) + othersMb && this.quotas.fits(fleet)
  }

  /** The idle instances of other functions that are beyond their `instancesMin`. */
  evictableFor(fleet: Fleet<C> | undefined): PoolInstance<C>[] {
    const found: PoolInstance<C>[] = []
    for (const other of this.fleets.values()) {
      if (other === fleet) continue
      let surplus = other.evictable
      if (surplus === 0) continue
      for (const unused of other.unused()) {
        found.push(unused)
        surplus -= 1
        if (surplus === 0) break
      }
    }
    return found
  }

  /**
   * Selects instances of concurrent functions whose scaling depends on CPU time. Each costs a few
   * file reads, so the number is limited, and the functions are sampled round-robin.
   */
  toMeasure(cpus: number): InstanceId[] {
    const fleets = [...this.fleets.values()].filter(fleet => fleet.isMeasured(cpus))
    const found: InstanceId[] = []
    for (let seen = 0; seen < fleets.length && found.length < measuredMax; seen += 1) {
      this.#measureCursor += 1
      const instances = fleets[this.#measureCursor % fleets.length]?.instances ?? []
      for (const { phase, id } of instances) if (phase === 'ready') found.push(id)
    }
    return found
  }

  /** Instances whose event loop may be blocked, and that are due for a check. */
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
  hasAlternative({ fleet, isBlocked }: PoolInstance<C>, cpus: number, nowMs: number): boolean {
    if (fleet.unblocked > (isBlocked ? 0 : 1)) return true
    if (this.isClosing(fleet) || fleet.restarts.isBackingOff(nowMs)) return false
    const most = Math.min(fleet.instancesMax, instancesPerCoreMax * cpus)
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

  /** Stops instances that are idle for too long, down to `instancesMin`, and pauses those due. */
  expireIdle(nowMs: number): void {
    let wakeMs = Number.POSITIVE_INFINITY
    for (const fleet of this.fleets.values()) {
      while (fleet.surplus > 0 && fleet.oldestUnused !== undefined) {
        if (fleet.ready + fleet.paused <= this.instancesKept(fleet)) break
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
