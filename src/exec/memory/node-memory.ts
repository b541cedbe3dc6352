/**
 * Admits workers and commands, tells the pool what they and the services really use, and ends
 * processes when that exceeds the node's total. See docs/decisions/0031-memory-by-use.md.
 */

import type { Warning } from '../../model/warnings/health.ts'
import type { Exit, FnSpec, MeasuredProcess, StartSpec } from '../driver.ts'
import { memoryLimitMbOf } from '../driver.ts'
import type { HostMemory } from '../host/host-memory.ts'
import { Estimates, guessOf } from '../pool/estimates.ts'
import type { InstanceId } from '../pool/pool.ts'
import type { ProcessRoom, Reserved } from '../pool/room.ts'
import { Budget } from './budget.ts'
import { FunctionUse } from './function-use.ts'
import { MemoryGauge } from './gauge.ts'
import { Meter, type MeterKind } from './meter.ts'
import { Relief, type ReliefDeps } from './relief.ts'
import { Shortages } from './shortages.ts'

export interface NodeMemoryDeps extends ReliefDeps {
  readonly host?: HostMemory | undefined
  /** The node's total if the host has that much available. */
  readonly totalMbMax: number
  readonly specs: ReadonlyMap<string, FnSpec>
  readonly changePool: <T>(change: (nowMs: number) => T) => T | undefined
  readonly nowMs: () => number
  /** Asks for a `sweep` soon. */
  readonly wake: () => void
  /** Fits fnd's buffers into what the host has free. Returns whether that has freed any. */
  readonly fitBuffers?: ((freeBytes: number) => boolean) | undefined
  readonly onEnded: ((spec: FnSpec, type: string, reason: string) => void) | undefined
}

/** The memory of one process, or of several that run one after the other. */
export interface Reservation extends Disposable {
  /** The process was ended for the node's memory, so the next one needs a new reservation. */
  readonly isRevoked: boolean
  /** Returns the spec with which to start the process, so that it is measured. */
  measure(spec: StartSpec): StartSpec
  /** A web process accepts requests, so its size is known. This may revoke the reservation. */
  markReady(): void
}

/** The time between readings while all limits together fit the node, and while they do not. */
const relaxedMs = 1000
export const watchfulMs = 200
/** A sweep that comes slightly early must not put a reading off by a whole interval. */
const dueShare = 0.85
/** Workers and commands do not signal readiness, so they count as started after this time. */
const startMs = 5000
/** The time between readings of the host while the node runs nothing. */
const emptyMs = 10_000
const noHost: HostMemory = { reserveMb: 512, usableMb: Infinity, availableMb: () => undefined }

export class NodeMemory {
  readonly #deps: NodeMemoryDeps
  readonly #estimates = new Estimates()
  readonly #shortages = new Shortages()
  readonly #instances = new Map<InstanceId, Meter>()
  readonly #processes = new Map<Meter, Reserved>()
  /** All meters, by the id of their function. */
  readonly #byFn = new Map<string, Set<Meter>>()
  readonly #functions = new FunctionUse()
  readonly #budget: Budget
  readonly #relief: Relief
  /** By function: the containers that have outlived the previous fnd, and are not measured yet. */
  readonly #survivors = new Map<string, number>()
  #gauge: MemoryGauge | undefined
  readonly #hostGauge = new MemoryGauge(() => this.#budget.availableMb * 2 ** 20)
  #measuredMs = 0
  readonly #outsideGauge = new Set<MeasuredProcess>()
  #dueMs = 0
  /** A process has started or exited, or is still loading its code. */
  #mustRead = false
  #hasPoolChanged = false
  /** The limits together exceed the node's total, so `sweep` is due every `watchfulMs`. */
  isOvercommitted = false

  constructor(deps: NodeMemoryDeps) {
    this.#deps = deps
    const budget = new Budget(deps.host ?? noHost, deps.totalMbMax)
    this.#budget = budget
    const meters = { instances: this.#instances, processes: this.#processes }
    this.#relief = new Relief(deps, { budget, functions: this.#functions, ...meters })
    this.#measure(deps.nowMs())
    this.report()
  }

  /** What the instances that are stopping may use, beside all that the pool has admitted. */
  get roomForStopsMb(): number {
    return this.#deps.pool.memoryMbFree + this.#budget.overdraftMb
  }

  /** What another process of this type would be charged at its start. */
  needMbOf(spec: FnSpec, type: string): number {
    // One-off commands have nothing in common.
    if (type === 'exec') return guessOf(spec.memoryMb)
    let needMb = this.#estimates.of(keyOf({ spec, type }), this.#deps.nowMs()) ?? 0
    let otherVersionMb = 0
    for (const one of this.#byFn.get(spec.fnId) ?? []) {
      if (one.type !== type || !one.isRunning || one.startedMb === undefined) continue
      if (one.spec.key === spec.key) needMb = Math.max(needMb, one.chargeMb)
      else otherVersionMb = Math.min(one.startedMb, one.chargeMb)
    }
    return Math.min(memoryLimitMbOf(spec), needMb || otherVersionMb || guessOf(spec.memoryMb))
  }

  /** What all processes of a service count against the node. */
  chargeMbOf(fnId: string): number {
    return [...(this.#byFn.get(fnId) ?? [])].reduce((sum, { chargeMb }) => sum + chargeMb, 0)
  }

  /** What workers and commands can get, without taking the last instance of a service. */
  room(): ProcessRoom {
    return this.#deps.pool.processRoom()
  }

  /**
   * Sets memory aside for a process outside the pool; undefined if it does not fit. The type `web`
   * is a trial start. The steps of a deploy are outside the quota, so that an app that uses all of
   * it can still be deployed. `isAdmitted` skips the check, for a caller that has made room.
   */
  reserve(spec: FnSpec, type: string, { isAdmitted = false } = {}): Reservation | undefined {
    const { pool, changePool } = this.#deps
    const kind = kindOf(type)
    const meter = new Meter(kind, spec, type, this.needMbOf(spec, type))
    const reserved: Reserved = {
      appId: spec.appId,
      quotaMb: kind === 'trial' || type === 'release' ? 0 : spec.memoryMb,
      chargeMb: meter.chargeMb,
      isWorker: kind === 'worker',
    }
    if (isAdmitted) pool.chargeReserved(reserved, reserved.chargeMb)
    else if (!changePool(nowMs => pool.reserve(reserved, nowMs))) return undefined
    this.#processes.set(meter, reserved)
    return this.#open(meter, () => {
      this.#processes.delete(meter)
      changePool(nowMs => pool.unreserve(reserved, nowMs))
    })
  }

  /** Measures an instance of a service, which the pool has admitted. */
  follow(id: InstanceId, spec: FnSpec): Reservation {
    const meter = new Meter('instance', spec, 'web', this.needMbOf(spec, 'web'))
    this.#instances.set(id, meter)
    return this.#open(meter, () => {
      this.#instances.delete(id)
      this.#deps.pool.expect(spec.key, this.needMbOf(spec, 'web'))
    })
  }

  /**
   * Admits `count` instances of a service whatever is free, until the result is disposed of. It is
   * for containers that are running already, so that the host counts their memory as used.
   */
  admitSurvivors(fnId: string, count: number): Disposable {
    this.#survivors.set(fnId, count)
    this.#deps.wake()
    return { [Symbol.dispose]: () => void this.#survivors.delete(fnId) }
  }

  warnings(): Warning[] {
    const { missingMb, availableMb } = this.#budget
    return this.#shortages.warnings(this.#deps.nowMs(), missingMb > 0 ? availableMb : undefined)
  }

  /** Runs as an operation of the pool. `isResting`: nothing has changed the pool meanwhile. */
  sweep(nowMs: number, isResting: boolean): void {
    this.#hasPoolChanged ||= !isResting
    if (nowMs < this.#dueMs) return
    const mustRead =
      this.#gauge?.mayHaveChanged(nowMs) ||
      this.#mustRead ||
      this.#outsideGauge.size > 0 ||
      this.#budget.roomMb < 0
    const isEmpty = this.#byFn.size === 0 && this.#functions.isEmpty && !this.#hasPoolChanged
    const isHostDue = nowMs - this.#measuredMs >= (isEmpty ? emptyMs : relaxedMs) * dueShare
    const { totalMb } = this.#budget
    if (mustRead) this.#read(nowMs)
    if (mustRead || isHostDue) this.#measure(nowMs)
    const hasFreed =
      (mustRead || isHostDue) && this.#deps.fitBuffers?.(-this.#budget.missingMb * 2 ** 20)
    // No app is ended for what clients have made fnd hold, so the host is read again first.
    if (hasFreed && this.#budget.hasTime) return this.#readSoon()
    if (mustRead || this.#hasPoolChanged || this.#budget.totalMb !== totalMb) this.#enforce(nowMs)
    this.#dueMs = nowMs + (this.isOvercommitted ? watchfulMs : relaxedMs) * dueShare
  }

  /** Reads the host, and sets it against the last readings of the processes. */
  #measure(nowMs: number): void {
    this.#measuredMs = nowMs
    this.#budget.readHost()
    this.#functions.update(this.#deps.instances(), this.#hostGauge.mayHaveChanged(nowMs))
    this.#budget.update(this.meters(), this.#functions.sumMb, nowMs)
  }

  meters(): Meter[] {
    return [...this.#instances.values(), ...this.#processes.keys()]
  }

  #read(nowMs: number): void {
    this.#mustRead = false
    for (const meter of this.meters()) {
      const isLoading = meter.type !== 'web' && meter.isRunning && meter.startedMb === undefined
      if (isLoading && nowMs - meter.spawnedMs >= startMs) this.#markStarted(meter)
      else meter.read()
      this.#mustRead ||= isLoading
    }
  }

  #readSoon(): void {
    this.#dueMs = 0
    this.#mustRead = true
    this.#deps.wake()
  }

  #enforce(nowMs: number): void {
    const { pool } = this.#deps
    this.#hasPoolChanged = false
    this.report()
    // The instances of other apps do not make way for a leak.
    if (this.#budget.suspectedMb === 0) pool.evictExcess()
    if (pool.memoryMbFree < 0 || this.#budget.roomMb < 0) this.#relief.endOverflow(nowMs)
    this.#reportSupply()
    for (const meter of this.#instances.values()) if (meter.isRunning) meter.confirm()
    this.#relief.endWorkers(pool.wantedFromWorkersMb())
    const growthMb = this.meters().reduce(
      (sum, one) => sum + memoryLimitMbOf(one.spec) - one.chargeMb,
      0,
    )
    this.isOvercommitted = growthMb > pool.memoryMbFree
  }

  /** Gives the pool the last readings. */
  report(): void {
    const { pool, specs } = this.#deps
    this.#reportSupply()
    for (const [id, { chargeMb }] of this.#instances) pool.charge(id, chargeMb)
    for (const [{ chargeMb }, reserved] of this.#processes) pool.chargeReserved(reserved, chargeMb)
    for (const key of pool.serviceKeys()) {
      const spec = specs.get(key)
      if (spec !== undefined) pool.expect(key, this.needMbOf(spec, 'web'))
    }
  }

  #reportSupply(): void {
    this.#deps.pool.supply = {
      totalMb: this.#budget.totalMb,
      suspectedMb: this.#budget.suspectedMb,
      isEnding: this.#instances.values().some(({ isEnded }) => isEnded),
      survivors: this.#survivors,
    }
  }

  #open(meter: Meter, release: () => void): Reservation {
    const { fnId } = meter.spec
    const siblings = this.#byFn.getOrInsert(fnId, new Set())
    siblings.add(meter)
    return {
      get isRevoked() {
        return meter.isEnded
      },
      measure: spec => ({
        ...spec,
        heapMb: Math.min(spec.memoryMb, this.#deps.totalMbMax),
        onSpawn: process => this.#attach(meter, spec, process),
      }),
      markReady: () => {
        this.#markStarted(meter)
        // Until the next sweep, an instance that does not fit would count as up.
        if (meter.kind !== 'instance') return
        this.#deps.changePool(nowMs => {
          this.#read(nowMs)
          this.#measure(nowMs)
          this.#enforce(nowMs)
        })
      },
      [Symbol.dispose]: () => {
        if (!siblings.delete(meter)) return
        if (siblings.size === 0) this.#byFn.delete(fnId)
        release()
      },
    }
  }

  #attach(meter: Meter, spec: FnSpec, process: MeasuredProcess): void {
    meter.spec = spec
    meter.process = process
    meter.spawnedMs = this.#deps.nowMs()
    meter.startedMb = undefined
    // The memory of a container that has outlived the previous fnd does not count as growth.
    if (this.#survivors.has(spec.fnId)) meter.admitAsItIs()
    if (process.totalBytes === undefined) this.#outsideGauge.add(process)
    else this.#gauge = new MemoryGauge(process.totalBytes.bind(process))
    this.#readSoon()
    void process.released.then(exit => {
      this.#outsideGauge.delete(process)
      this.#onExit(meter, exit)
    })
  }

  #markStarted(meter: Meter): void {
    meter.markStarted()
    this.#estimates.recordStart(keyOf(meter), meter.chargeMb)
    this.#readSoon()
  }

  /** The kernel may kill a process between two readings, so shortages are recorded only here. */
  #onExit(meter: Meter, { nodeMemory, outOfMemory }: Exit): void {
    meter.process = undefined
    meter.usedMb = 0
    this.#readSoon()
    const { spec, type, kind, hasFitted, chargeMb } = meter
    const nowMs = this.#deps.nowMs()
    const name = `${type === 'web' ? '' : `${type} of `}${spec.appName}/${spec.fnName}`
    // The caller of a trial or a command sees the exit, so those need no warning.
    const isUnattended = kind === 'instance' || kind === 'worker'
    if (outOfMemory && isUnattended) this.#shortages.atOwnLimit.add(name, nowMs)
    if (nodeMemory === undefined) return
    // Only instances get `hasFitted`. An instance that grew while it served starts small again, so
    // its first misfit is excused.
    if (meter.isNewcomer(nowMs)) {
      this.#estimates.recordMisfit(keyOf(meter), chargeMb, hasFitted ? 1 : 0, nowMs)
    }
    meter.isEnded = true
    meter.chargeMb = 0
    // A reading during the exit counts its memory as both used and available. That total would
    // admit a successor that does not fit.
    this.#measure(nowMs)
    this.#reportSupply()
    if (kind === 'trial') return
    this.#shortages.forNode.add(name, nowMs)
    this.#deps.onEnded?.(spec, type, nodeMemory)
  }
}

function kindOf(type: string): MeterKind {
  if (type === 'web') return 'trial'
  return type === 'release' || type === 'exec' ? 'command' : 'worker'
}

function keyOf({ spec, type }: Pick<Meter, 'spec' | 'type'>): string {
  return `${spec.key} ${type}`
}
