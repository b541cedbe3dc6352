/**
 * The workers' part in a rollout. Pure. Two copies of a worker must not overlap, so the new version
 * is tried in place of the old one, which starts again if the rollout fails.
 */

import type { RolloutFailure } from '../model/deploys/rollout.ts'
import { processTypeOf } from '../model/services/process-name.ts'

/** A worker has started once it has run for this long. */
export const workerTrialMs = 5000
/** Longer than it takes to place a worker, even one whose node was lost. */
const placementMsMax = 30_000

/** What one node knows about a worker of the version that should run. */
export interface WorkerReport {
  readonly name: string
  /** `absent`: it is not on this node. `unplaced`: the leader has found no node for it. */
  readonly state: 'absent' | 'unplaced' | 'starting' | 'started' | 'failed'
  readonly reason?: string
  readonly output?: string
}

export interface Worker extends WorkerReport {
  readonly node: number
}

const precedence = ['absent', 'unplaced', 'started', 'starting', 'failed']

/** Returns one entry for each worker. `quietMs` is the time since any report last changed. */
export function mergeWorkers(
  reports: readonly {
    readonly node: number
    readonly workers?: readonly WorkerReport[] | undefined
  }[],
  quietMs: number,
): Worker[] {
  const all = reports
    .flatMap(({ node, workers = [] }) => workers.map(one => ({ ...one, node })))
    .sort((a, b) => precedence.indexOf(a.state) - precedence.indexOf(b.state))
  const byName = new Map(all.map(one => [one.name, one]))
  return Array.from(byName.values(), one =>
    one.state === 'absent' && quietMs >= placementMsMax ? { ...one, state: 'unplaced' } : one,
  )
}

export function isUndecided({ state }: Worker): boolean {
  return state === 'absent' || state === 'starting'
}

/** `excused` names the workers that did not run before the change either. */
export function workerFailureOf(
  workers: readonly Worker[],
  excused: readonly string[],
  hasWeb: boolean,
): RolloutFailure | undefined {
  // A worker that lacks room waits for it, unless nothing at all would be left of the service.
  const isGone = !hasWeb && workers.every(({ state }) => state === 'unplaced')
  const failed = workers.filter(({ state }) => isGone || state === 'failed')
  const excusedByType = Map.groupBy(excused, processTypeOf)
  // Counts are compared, because it may be chance which copies of a type fail.
  for (const [type, own] of Map.groupBy(failed, ({ name }) => processTypeOf(name))) {
    const worker = own[excusedByType.get(type)?.length ?? 0]
    if (worker === undefined) continue
    const reason = worker.reason ?? `no active node has the memory and runtime for ${worker.name}`
    return { node: worker.node, reason }
  }
  return undefined
}
