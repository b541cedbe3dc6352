/**
 * Rebuilds the pool after a bug has interrupted one of its operations. The pool holds only counts
 * and queues. They follow from the runner's instances and calls, so nothing has to be stopped.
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
  readonly pins: Pick<Pins, 'isHeld' | 'forgetWaiting'>
  readonly specs: Map<string, FnSpec>
  readonly retired: ReadonlySet<string>
  readonly memory: Pick<NodeMemory, 'report'>
  readonly calls: () => ActiveCall[]
  readonly placeAgain: (call: ActiveCall) => void
}

/** A bug that every call of one function meets must not keep the node busy with repairs. */
const pauseMs = 500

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
    const { pool, lifecycle, pins, specs, memory, placeAgain } = this.#deps
    const calls = this.#deps.calls()
    pool.reset()
    pins.forgetWaiting()
    const bySlot = Map.groupBy(calls, call => call.slot)
    const all = [...lifecycle.running.values()].filter(running => !running.isStopping)
    for (const running of all) this.#adopt(running, bySlot.get(running.id) ?? [], nowMs)
    memory.report()
    for (const spec of specs.values()) this.#define(spec, nowMs)
    for (const { id, isUnfit } of all) if (isUnfit) pool.replace(id, true, nowMs)
    for (const { id, failedChecks = {} } of all)
      if (Object.values(failedChecks).some(Boolean)) pool.setFailing(id, true, nowMs)
    const waiting = bySlot.get(0) ?? []
    for (const call of waiting.sort((a, b) => a.arrivedMs - b.arrivedMs)) placeAgain(call)
  }

  #adopt(running: RunningInstance, calls: readonly ActiveCall[], nowMs: number): void {
    const { pool, lifecycle, pins, specs } = this.#deps
    const { id, instance, isPaused } = running
    const spec = specs.get(running.spec.key)
    const hasEarlyCalls = instance === null && running.client !== null
    if (spec === undefined || isPaused || hasEarlyCalls) return void lifecycle.stop(id, 'unfit')
    const state = instance && {
      calls: calls.length,
      streams: calls.filter(call => call.isStream).length,
      canPause: canPause(instance),
      isHeld: pins.isHeld(running),
    }
    pool.adopt(id, spec, state ?? undefined, nowMs)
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
