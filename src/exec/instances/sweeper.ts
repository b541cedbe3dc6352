/** The runner's periodic work: every `sweepMs` while anything is under way, otherwise rarely. */
import { systemClock } from '../../base/time/clock.ts'
import { PacedTimer } from '../../base/time/paced-timer.ts'
import type { ActiveCall } from '../calls/active-call.ts'
import type { Pins } from '../calls/pins.ts'
import type { FnSpec } from '../driver.ts'
import { type NodeMemory, watchfulMs } from '../memory/node-memory.ts'
import { type Pool, sweepMs } from '../pool/pool.ts'
import type { InstanceChecks } from './instance-checks.ts'
import type { IsolatedSpecs } from './isolated.ts'
import type { PoolRepair } from './pool-repair.ts'

export interface SweeperDeps {
  readonly pool: Pool<ActiveCall>
  readonly repair: PoolRepair
  readonly pins: Pins
  readonly isolated: IsolatedSpecs
  readonly checks: InstanceChecks
  readonly memory: NodeMemory
  readonly specs: Map<string, FnSpec>
  readonly retired: Set<string>
  readonly calls: () => ActiveCall[]
  readonly checkCall: (call: ActiveCall, nowMs: number) => void
  /** Runs an operation of the pool and its effects, without waking the sweeper. */
  readonly operate: (change: () => void) => void
  readonly isDraining: () => boolean
  readonly nowMs: () => number
}

const pace = { busyMs: sweepMs, restMs: 1000 }

export class Sweeper implements Disposable {
  /** Called when calls or instances begin to change after a rest. */
  onWake: (() => void) | undefined
  /** Grows soon after any change to calls, instances, processes or functions. */
  revision = 0
  readonly #deps: SweeperDeps
  readonly #timer = new PacedTimer(systemClock, 'placing instances', pace, () => this.#sweep())
  readonly #memoryTimer = new PacedTimer(
    systemClock,
    'reading memory',
    { busyMs: watchfulMs },
    () => this.#watchMemory(),
  )

  constructor(deps: SweeperDeps) {
    this.#deps = deps
  }

  get isResting(): boolean {
    return this.#timer.isResting
  }

  readonly wake = (): void => {
    if (this.isResting) this.onWake?.()
    this.#timer.wake()
  };

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]()
    this.#memoryTimer[Symbol.dispose]()
  }

  #sweep(): boolean {
    const { pool, repair, pins, isolated, checks, memory, specs, retired, operate } = this.#deps
    const { isResting } = this
    if (!isResting) this.revision += 1
    const nowMs = this.#deps.nowMs()
    operate(() => repair.runIfDue(nowMs))
    const calls = this.#deps.calls()
    for (const call of calls) this.#deps.checkCall(call, nowMs)
    operate(() => pins.sweep(nowMs, this.#deps.isDraining()))
    operate(() => isolated.sweep())
    operate(() => (isResting ? checks.sweepAtRest(nowMs) : checks.sweep(nowMs)))
    // At rest, only one of the two timers reads memory, or each would delay the other's readings.
    if (!isResting || !memory.isOvercommitted) operate(() => memory.sweep(nowMs, isResting))
    operate(() => pool.tick(nowMs))
    for (const key of retired) {
      if (!pool.has(key) && retired.delete(key)) specs.delete(key)
    }
    if (memory.isOvercommitted) this.#memoryTimer.wake()
    const hasWork =
      calls.length > 0 ||
      retired.size > 0 ||
      repair.isNeeded ||
      pool.needsTicks(nowMs, nowMs + pace.restMs)
    if (hasWork && isResting) this.wake()
    return hasWork
  }

  #watchMemory(): boolean {
    const { memory, operate, nowMs } = this.#deps
    if (this.isResting) operate(() => memory.sweep(nowMs(), true))
    return memory.isOvercommitted
  }
}
