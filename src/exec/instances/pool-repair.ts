/**
 * Rebuilds the pool after a bug has interrupted one of its operations. The pool holds only counts
 * and queues. They follow from the runner's instances and calls, so a repair empties the pool and
 * fills it again from those. It stops only an instance whose state the pool cannot take over.
 */
import { reportFault } from '../../base/faults.ts'
import type { ActiveCall, RunningInstance } from '../calls/active-call.ts'
import type { Pins } from '../calls/pins.ts'
import type { FnSpec } from '../driver.ts'
import type { NodeMemory } from '../memory/node-memory.ts'
import type { Pool } from '../pool/pool.ts'
import { canPause, type InstanceLifecycle, unitOf } from './lifecycle.ts'

export interface PoolRepairDeps {
  readonly pool: Pool<ActiveCall>
  readonly lifecycle: Pick<InstanceLifecycle, 'running' | 'stop'>
  /**
   * A pin binds a call to one instance, such as the one that has its socket.io session. Such calls
   * wait in queues of their own, and a replaced instance is held for a while for its sessions.
   */
  readonly pins: Pick<Pins, 'isHeld' | 'forgetWaiting'>
  /** The versions of functions that the runner knows, by their keys. */
  readonly specs: Map<string, FnSpec>
  /** The keys of the versions that were replaced or deleted. */
  readonly retired: ReadonlySet<string>
  readonly memory: Pick<NodeMemory, 'report'>
  /** The calls that run or wait. */
  readonly calls: () => ActiveCall[]
  readonly placeAgain: (call: ActiveCall) => void
}

/** A bug that every call of one function meets must not keep the node busy with repairs. */
const pauseMs = 500
/** A call's `slot` is the id of the instance on which it runs, or this value while it waits. */
const noInstance = 0

export class PoolRepair {
  readonly #deps: PoolRepairDeps
  #isNeeded = false
  #notBeforeMs = 0

  constructor(deps: PoolRepairDeps) {
    this.#deps = deps
  }

  get isNeeded(): boolean {
    return this.#isNeeded
  }

  request(): void {
    this.#isNeeded = true
  }

  /** Must not be called from within an operation of the pool or the runner. */
  runIfDue(nowMs: number): void {
    if (!this.#isNeeded || nowMs < this.#notBeforeMs) return
    this.#isNeeded = false
    this.#notBeforeMs = nowMs + pauseMs
    this.#rebuild(nowMs)
  }

  #rebuild(nowMs: number): void {
    const { pool, lifecycle, pins, specs, memory, placeAgain } = this.#deps
    const callsByInstance = Map.groupBy(this.#deps.calls(), call => call.slot)
    pool.reset()
    pins.forgetWaiting()
    const all = [...lifecycle.running.values()].filter(running => !running.isStopping)
    for (const running of all) this.#adopt(running, callsByInstance.get(running.id) ?? [], nowMs)
    // The pool starts instances for the functions, so it must first know what memory is in use.
    memory.report()
    for (const spec of specs.values()) this.#define(spec, nowMs)
    this.#restoreHealth(all, nowMs)
    const waiting = callsByInstance.get(noInstance) ?? []
    for (const call of waiting.sort((a, b) => a.arrivedMs - b.arrivedMs)) placeAgain(call)
  }

  /** Counts an instance in the pool again, as starting or as ready with these calls. */
  #adopt(running: RunningInstance, calls: readonly ActiveCall[], nowMs: number): void {
    const { pool, lifecycle, pins, specs } = this.#deps
    const { id, instance, isPaused } = running
    const spec = specs.get(running.spec.key)
    // An instance may be given calls before it is ready, and is then in neither of those states.
    const servesWhileStarting = instance === null && running.client !== null
    if (spec === undefined || isPaused || servesWhileStarting)
      return void lifecycle.stop(id, 'unfit')
    const state = instance && {
      calls: calls.length,
      streams: calls.filter(call => call.isStream).length,
      canPause: canPause(instance),
      isHeld: pins.isHeld(running),
    }
    pool.adopt(id, spec, state ?? undefined, nowMs)
  }

  /** Marks the instances that must stop after their calls, and those that fail a health check. */
  #restoreHealth(all: readonly RunningInstance[], nowMs: number): void {
    const { pool } = this.#deps
    for (const { id, isUnfit } of all) if (isUnfit) pool.replace(id, true, nowMs)
    for (const { id, failedChecks = {} } of all)
      if (Object.values(failedChecks).some(Boolean)) pool.setFailing(id, true, nowMs)
  }

  /** A function that the pool cannot take is left out. Its next call defines it again. */
  #define(spec: FnSpec, nowMs: number): void {
    const { pool, retired } = this.#deps
    try {
      if (retired.has(spec.key)) pool.retire(spec.key, nowMs)
      else pool.define(spec, nowMs)
    } catch (cause) {
      reportFault(cause, unitOf('placing instances', spec))
      this.request()
    }
  }
}
