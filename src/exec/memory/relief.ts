/** Ends processes to free memory: those that `overflow.ts` chooses, and workers for a service. */

import type { ActiveCall, RunningInstance } from '../calls/active-call.ts'
import { nodeMemoryReason } from '../calls/interruption.ts'
import { failureGraceMsOf } from '../instances/stops.ts'
import { policyOf } from '../policy.ts'
import type { InstanceId, Pool } from '../pool/pool.ts'
import type { Standing } from '../pool/room.ts'
import type { Budget } from './budget.ts'
import type { FunctionUse } from './function-use.ts'
import type { Meter } from './meter.ts'
import { type Consumer, chooseToEnd, type Role } from './overflow.ts'

export interface ReliefDeps {
  readonly pool: Pool<ActiveCall>
  readonly instances: () => Iterable<RunningInstance>
  /** Shortens the grace period of stopping instances, except those that hold state. */
  readonly hurryStops: () => void
  /** Tells the calls of an instance why it is about to be killed. */
  readonly interrupt: (id: InstanceId, reason: string) => void
}

export interface Measured {
  readonly budget: Budget
  readonly functions: FunctionUse
  /** The meters of the instances of services. */
  readonly instances: ReadonlyMap<InstanceId, Meter>
  readonly processes: ReadonlyMap<Meter, unknown>
}

interface Candidate extends Consumer {
  end(): void
}

/** The grace period of a worker that makes way for a service, whose visitors wait meanwhile. */
const yieldGraceMs = 2000
const noGrowth = { grownMb: 0, recentMb: 0, latestMb: 0 }

export class Relief {
  readonly #deps: ReliefDeps
  readonly #measured: Measured

  constructor(deps: ReliefDeps, measured: Measured) {
    this.#deps = deps
    this.#measured = measured
  }

  endOverflow(nowMs: number): void {
    const { budget, instances, processes } = this.#measured
    this.#deps.hurryStops()
    if (!budget.hasTime) for (const meter of instances.values()) meter.endGrace()
    const standings = this.#deps.pool.standings()
    const all = [
      ...[...this.#deps.instances()].flatMap(one =>
        this.#instanceCandidate(one, standings.get(one.id), nowMs),
      ),
      ...[...processes.keys()].flatMap(one =>
        this.#candidate(one, one.kind === 'trial' ? 'trial' : 'process'),
      ),
    ]
    const stayingMb = all.reduce((sum, { usedMb }) => sum + usedMb, 0)
    const overflow = budget.overflowOf(stayingMb, nowMs)
    for (const one of chooseToEnd(all, overflow)) {
      const isForOthers = one.role !== 'trial' && one.recentMb <= overflow.outsideMb
      if (isForOthers) budget.spareSteady(nowMs)
      one.end()
    }
  }

  /** Ends the largest workers, after counting those that are ending already. */
  endWorkers(wantedMb: number): void {
    if (wantedMb <= 0) return
    const workers = [...this.#measured.processes.keys()]
      .filter(({ kind }) => kind === 'worker')
      .sort((a, b) => Number(b.isEnded) - Number(a.isEnded) || b.chargeMb - a.chargeMb)
    let leftMb = wantedMb
    for (const worker of workers) {
      if (leftMb <= 0) return
      leftMb -= worker.chargeMb
      if (worker.isRunning) worker.end('a web service needed the room', yieldGraceMs)
      else if (worker.process === undefined) worker.chargeMb = 0
    }
  }

  /** `standing` is undefined for an instance that is stopping. */
  #instanceCandidate(
    { id, spec, instance }: RunningInstance,
    standing: Standing | undefined,
    nowMs: number,
  ): Candidate[] {
    const { budget, instances, functions } = this.#measured
    const meter = instances.get(id)
    if (meter === undefined) {
      // A function stays within what it has reserved, so its running calls may finish.
      if (standing === undefined || standing === 'doomed' || instance === null) return []
      const end = () => void this.#deps.pool.replace(id, true, nowMs)
      return [{ role: standing, usedMb: functions.mbOf(id), ...noGrowth, end }]
    }
    const { isEndedLast } = policyOf(spec, 'instance')
    if (standing === undefined) {
      // A stopping instance that holds state keeps its stop timeout while the host has time, and is
      // still ended last after that.
      return isEndedLast && !budget.hasTime ? this.#candidate(meter, 'stateful', id) : []
    }
    if (isEndedLast && standing !== 'extra') return this.#candidate(meter, 'stateful', id)
    if (standing !== 'last') return this.#candidate(meter, 'extra', id)
    return this.#candidate(meter, meter.isNewcomer(nowMs) ? 'newcomer' : 'last', id)
  }

  #candidate(meter: Meter, role: Role, id?: InstanceId): Candidate[] {
    if (!meter.isRunning) return []
    const { budget } = this.#measured
    const end = (): void => {
      if (id !== undefined) this.#deps.interrupt(id, nodeMemoryReason)
      const isOrderly = id !== undefined && budget.hasTime
      const detail = `it used ${Math.round(meter.usedMb)} of the node's ${budget.totalMb} MiB`
      meter.end(detail, isOrderly ? failureGraceMsOf(meter.spec, 'instance') : 0)
    }
    return [{ role, ...budget.growthOf(meter), end }]
  }
}
