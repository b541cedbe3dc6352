/**
 * The shell around the pure `pool/`, which decides when instances start, pause and stop. This class
 * registers specs with the pool, carries out the effects that the pool returns, and answers queries
 * about this node's instances. Effects that concern a call go to the runner (runner.ts).
 */

import type { Unit } from '../base/faults.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { ActiveCall } from './calls/active-call.ts'
import type { FnSpec, Instance, TcpPorts } from './driver.ts'
import { lastPassMsOf } from './instances/check-owner.ts'
import { InstanceLifecycle, type LifecycleOptions, unitOf } from './instances/lifecycle.ts'
import { loadByRoute } from './instances/load-by-route.ts'
import { lastGraceMsMax, shortGraceMs } from './instances/stops.ts'
import type { Sweeper } from './instances/sweeper.ts'
import { NodeMemory, type NodeMemoryDeps } from './memory/node-memory.ts'
import { guessOf } from './pool/estimates.ts'
import type { FnLoad } from './pool/fleet.ts'
import type { Holding, Keep } from './pool/holding.ts'
import type { PoolLoad } from './pool/inventory.ts'
import type { Effect, Pool, PoolLimits } from './pool/pool.ts'
import type { CheckKind } from './readiness/liveness.ts'

export interface ManagedPoolOptions extends LifecycleOptions {
  readonly pool: PoolLimits
  /** Absent: only `pool.memoryMbMax` limits memory. */
  readonly hostMemory?: NodeMemoryDeps['host']
  readonly fitBuffers?: NodeMemoryDeps['fitBuffers']
  readonly onEndedForMemory?: NodeMemoryDeps['onEnded']
}

export type CallEffect = Extract<Effect<ActiveCall>, { call: ActiveCall }>

/** What the pool needs of the runner. None of it is used during construction. */
interface CallRunner {
  readonly sweeper: Pick<Sweeper, 'wake'>
  applyToCall(effect: CallEffect): void
  calls(): readonly ActiveCall[]
  hasCallWaiting(key: string, sinceMs: number): boolean
  interrupt(isAffected: (call: ActiveCall) => boolean, reason: string): void
  repairAfter(cause: unknown, unit: Unit): void
}

export class ManagedPool {
  readonly lifecycle: InstanceLifecycle
  readonly memory: NodeMemory
  readonly specs = new Map<string, FnSpec>()
  /** Specs to forget once the pool has forgotten them. Until then it may start their instances. */
  readonly retired = new Set<string>()
  readonly #options: ManagedPoolOptions
  readonly #pool: Pool<ActiveCall>
  readonly #runner: CallRunner
  #isApplyScheduled = false

  constructor(options: ManagedPoolOptions, pool: Pool<ActiveCall>, runner: CallRunner) {
    this.#options = options
    this.#pool = pool
    this.#runner = runner
    this.lifecycle = new InstanceLifecycle(options, pool, {
      memory: () => this.memory,
      changePool: (change, spec) => this.changePool(change, spec),
      hasCallWaiting: (key, sinceMs) => runner.hasCallWaiting(key, sinceMs),
      calls: () => runner.calls(),
      specOf: key => this.specs.get(key),
      repairAfter: (cause, unit) => runner.repairAfter(cause, unit),
    })
    this.memory = new NodeMemory({
      pool,
      changePool: change => this.changePool(() => change(this.#now())),
      host: options.hostMemory,
      fitBuffers: options.fitBuffers,
      totalMbMax: options.pool.memoryMbMax,
      specs: this.specs,
      instances: () => this.lifecycle.running.values(),
      interrupt: (id, reason) => runner.interrupt(call => call.running?.id === id, reason),
      hurryStops: () => this.lifecycle.stops.hurryForMemory(),
      nowMs: () => this.#now(),
      wake: () => runner.sweeper.wake(),
      onEnded: options.onEndedForMemory,
    })
  }

  stats(): ReturnType<Pool<ActiveCall>['stats']> {
    return this.#pool.stats()
  }

  strain(): ReturnType<Pool<ActiveCall>['strain']> {
    return this.#pool.strain(this.#now())
  }

  /** Starts instances for calls that are expected soon. Poll it until it returns true. */
  prewarm(key: string, slots: number): boolean {
    return this.changePool(() => this.#pool.prewarm(key, slots, this.#now())) === true
  }

  keep(key: string, keep: Keep): void {
    if (this.#pool.isKeeping(key, keep)) return
    this.changePool(() => this.#pool.keep(key, keep, this.#now()), this.specs.get(key))
  }

  /** Whether this node restarts the function's one always-on instance. */
  keepsOne(key: string): boolean {
    return !this.#pool.isKeeping(key, { keepsOne: false })
  }

  holdingOf(key: string): Holding {
    return this.#pool.holdingOf(key)
  }

  loadOf(key: string): FnLoad | undefined {
    return this.#pool.loadOf(key, this.#now())
  }

  get memoryMbFree(): number {
    return this.#pool.memoryMbFree
  }

  get quotas(): Pool<ActiveCall>['quotas'] {
    return this.#pool.quotas
  }

  /**
   * The size of another instance, for placement. The result is at least what a node that has never
   * run the service assumes, so that the nodes agree on which of them has room.
   */
  needMbOf({ key, isService, memoryMb }: FnSpec): number {
    return isService ? Math.max(this.#pool.needMbOf(key) ?? 0, guessOf(memoryMb)) : memoryMb
  }

  get limits(): PoolLimits {
    return this.#options.pool
  }

  /** The pool's load, keyed by function id. */
  load(): PoolLoad {
    return loadByRoute(this.#pool.load(this.#now()), this.specs)
  }

  knownSpecs(): FnSpec[] {
    return [...this.specs.values()]
  }

  /** The spec of each instance that is starting, running or stopping. */
  runningSpecs(): FnSpec[] {
    return Array.from(this.lifecycle.running.values(), ({ spec }) => spec)
  }

  instancesOf(key: string): ReturnType<InstanceLifecycle['instancesOf']> {
    return this.lifecycle.instancesOf(key)
  }

  /** When an instance that takes the calls of this route last passed; see `lastPassMsOf`. */
  lastPassMsOf(routeId: string, kind: CheckKind): number {
    const serving = this.lifecycle.running.values().filter(({ spec: { key } }) => {
      const spec = this.specs.get(key)
      if (spec === undefined || spec.isStandby || spec.isIsolated) return false
      return (spec.routeId ?? spec.fnId) === routeId && !this.retired.has(key)
    })
    return lastPassMsOf(serving, kind)
  }

  /** Restarts the idle timeout of the instance with this name, if there is one. */
  touch(instanceId: string): void {
    const running = this.lifecycle.running.values().find(({ name }) => name === instanceId)
    if (running) this.operate(() => this.#pool.touch(running.id, this.#now()), running.spec)
  }

  /** The instance that the next call would get without waiting. */
  nextInstanceOf(key: string): Instance | undefined {
    const id = this.#pool.nextInstanceOf(key)
    return id === undefined ? undefined : (this.lifecycle.running.get(id)?.instance ?? undefined)
  }

  /** The private ports of a ready instance of the spec, if there is one. */
  tcpPortsOf(key: string): TcpPorts | undefined {
    return this.allTcpPortsOf(key)[0]
  }

  allTcpPortsOf(key: string): TcpPorts[] {
    const found: TcpPorts[] = []
    for (const { spec, instance, isStopping } of this.lifecycle.running.values()) {
      if (spec.key !== key || isStopping) continue
      if (instance?.tcp?.stopping.aborted === false) found.push(instance.tcp)
    }
    return found
  }

  /** Registers a spec and starts its `instancesMin`, or applies new limits to a known key. */
  define(spec: FnSpec): void {
    const isKnown = this.#pool.has(spec.key) && this.specs.get(spec.key) === spec
    // A retiring spec that is wanted again, because a change was undone, is kept.
    if (isKnown && !this.retired.has(spec.key)) return
    this.retired.delete(spec.key)
    this.specs.set(spec.key, spec)
    const needMb = spec.isService ? this.memory.needMbOf(spec, 'web') : undefined
    this.changePool(() => this.#pool.define(spec, this.#now(), needMb), spec)
  }

  /** The function changed or was deleted: its instances stop as they become idle. */
  retire(key: string): void {
    if (!this.specs.has(key)) return
    this.retired.add(key)
    this.changePool(() => this.#pool.retire(key, this.#now()), this.specs.get(key))
  }

  unansweredRequestOf(key: string): string | undefined {
    return this.lifecycle.unansweredRequestOf(key)
  }

  /**
   * Stops all instances because the node stops. At `untilMs` the remaining ones are hurried, and
   * get about `lastGraceMs` more.
   */
  async stopAll(untilMs: number, lastGraceMs: number): Promise<void> {
    const stopped = Promise.all(
      [...this.lifecycle.running.values()].map(running =>
        this.lifecycle.stopForShutdown(running, this.specs.get(running.spec.key)),
      ),
    )
    await withTimeout(systemClock, stopped, Math.max(0, untilMs - this.#now()))
    this.lifecycle.overdue.abort()
    this.lifecycle.stops.hurryAll(Math.max(shortGraceMs, Math.min(lastGraceMs, lastGraceMsMax)))
    await stopped
  }

  /** Runs an operation of the pool, and then its effects. Undefined after a bug. */
  changePool<T>(change: () => T, spec?: FnSpec): T | undefined {
    this.#runner.sweeper.wake()
    return this.operate(change, spec)
  }

  /** Like `changePool`, but does not wake the sweeper. */
  operate<T>(change: () => T, spec?: FnSpec): T | undefined {
    try {
      return change()
    } catch (cause) {
      return void this.#runner.repairAfter(cause, unitOf('placing instances', spec))
    } finally {
      this.#applyEffects()
    }
  }

  /**
   * Defers effects to the end of this turn of the event loop, so that calls that get freed slots
   * are sent together: an instance that is woken separately for each takes 50% longer.
   */
  applyEffectsSoon(): void {
    if (this.#isApplyScheduled || !this.#pool.hasEffects) return
    this.#isApplyScheduled = true
    setImmediate(() => {
      this.#isApplyScheduled = false
      this.#applyEffects()
    })
  }

  #applyEffects(): void {
    try {
      for (const effect of this.#pool.takeEffects()) {
        this.#runner.sweeper.wake()
        if ('call' in effect) this.#runner.applyToCall(effect)
        else this.lifecycle.apply(effect, this.specs.get(effect.key))
      }
    } catch (cause) {
      this.#runner.repairAfter(cause, unitOf('placing instances', undefined))
    }
  }

  #now(): number {
    return this.#options.clock.monotonicMs()
  }
}
