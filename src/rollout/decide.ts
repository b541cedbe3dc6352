/**
 * The state machine of a rollout. Pure. Every node derives from the rollout's row and its own
 * instances what to run and what to report; the leader derives the next step from the reports.
 * Neither needs a history, so any node may be killed at any time.
 */
import type { Holding } from '../exec/pool/holding.ts'
import type { Rollout, RolloutStep } from '../model/deploys/rollout.ts'
import type { RolloutDecision } from '../store/state/kinds/versions/rollouts.ts'
import { isUndecided, mergeWorkers, type WorkerReport, workerFailureOf } from './workers.ts'

/**
 * What a node has of the new version. `none`: it needs no instance, but could start one. `blocked`:
 * one fits only in place of the old ones. `unable`: it cannot run one.
 */
export type NodeState = 'none' | 'starting' | 'ready' | 'blocked' | 'unable' | 'failed'

export interface NodeReport {
  readonly node: number
  readonly state: NodeState
  /** `failing`: the last start of the old version failed too, and no instance of it runs. */
  readonly old: 'serving' | 'idle' | 'failing'
  /** The node's old instances must exit before the new version starts. */
  readonly stopsFirst?: boolean | undefined
  /** Why the node has failed or is unable. */
  readonly reason?: string
  /** Retired instances or other rollouts hold memory there that will be freed. */
  readonly expectsRoom?: boolean
  /** The node that has the function's volume; 0 until that has been created. */
  readonly home?: number | undefined
  /** Absent if the new version has no workers. It lists the old ones until they are switched. */
  readonly workers?: readonly WorkerReport[] | undefined
  readonly hasOnlyWorkers?: boolean
  /** The call of a scheduled command that has the volume. The old version serves meanwhile. */
  readonly commandCall?: string | undefined
}

/** Longer than any start, and than the pull of a large image. */
export const rolloutMsMax = 900_000
/** How long to wait for such memory. A stream may keep a retired instance for much longer. */
const roomWaitMs = 30_000
/** Long enough for the home of a volume to restart. */
export const homeWaitMs = 60_000

/** The instances that a node starts before the switch: enough for its present calls. */
export function instancesWanted(old: Holding, instancesMin: number, step?: RolloutStep): number {
  const inUse = Math.min(old.ready + old.starting, old.busy + 1)
  return Math.max(instancesMin, inUse, step === undefined ? 0 : 1)
}

export interface NodeFacts {
  readonly wanted: number
  /** The memory limit of one new instance. */
  readonly memoryMb: number
  readonly fresh: Holding
  readonly old: Holding
  readonly step: RolloutStep | undefined
  /** Other rollouts hold memory here that they are about to free. */
  readonly awaitsOthers: boolean
}

export function nodeStateOf(facts: NodeFacts): NodeState {
  const { wanted, memoryMb, fresh, old, step, awaitsOthers } = facts
  const fits = memoryMb <= fresh.roomMb
  if (fresh.ready > 0 && fresh.ready + (fresh.finished ?? 0) >= wanted) return 'ready'
  if (fresh.starting > 0 || (fits && wanted > 0)) return 'starting'
  if (fresh.ready > 0) return 'ready'
  if (fits) return 'none'
  // After `replace`, the old instances keep their memory until their calls have finished.
  if (awaitsOthers || (step === 'replace' && old.keptMb > 0)) return 'starting'
  const fitsInstead = memoryMb <= fresh.roomMb + old.keptMb && fresh.missingMb <= old.keptChargeMb
  return fitsInstead ? 'blocked' : 'unable'
}

export interface RolloutTimes {
  readonly ageMs: number
  /** The time since the state of any node or worker last changed. */
  readonly quietMs: number
}

/** Undefined: wait. `reports` has those nodes that can be reached. */
export function decide(
  fnId: string,
  rollout: Rollout,
  reports: readonly NodeReport[],
  { ageMs, quietMs }: RolloutTimes,
): RolloutDecision | undefined {
  const { id } = rollout
  const homes = reports.flatMap(({ home }) => home || [])
  // During a move, the nodes may disagree for a moment, and none may take itself for the home.
  if (new Set(homes).size > 1) return undefined
  const [home] = homes
  if (home !== undefined && !reports.some(({ node }) => node === home)) {
    const failure = { node: 0, reason: `its volume is on node ${home}, which does not respond` }
    return quietMs < homeWaitMs ? undefined : { type: 'rollout.fail', fnId, id, failure }
  }
  const isServing = reports.some(({ old }) => old === 'serving')
  // A version that does not start is not worth keeping, and may need several changes to be fixed.
  if (!isServing && reports.some(({ old }) => old === 'failing')) {
    return { type: 'rollout.finish', fnId, id }
  }
  const next = decideForInstances(fnId, rollout, reports, ageMs)
  if (next === undefined || reports.every(({ workers }) => workers === undefined)) return next
  const closesVolume = next.type === 'rollout.step' && home !== undefined
  const stopsWorkers = next.type === 'rollout.finish' || closesVolume
  return stopsWorkers ? decideForWorkers(next, rollout, reports, quietMs) : next
}

/** Delays `next` until the old workers have been judged, and a finish until the new ones run. */
function decideForWorkers(
  next: RolloutDecision,
  { workers: stage }: Rollout,
  reports: readonly NodeReport[],
  quietMs: number,
): RolloutDecision | undefined {
  const { fnId, id } = next
  const workers = mergeWorkers(reports, quietMs)
  const isPending = workers.some(isUndecided) && quietMs < rolloutMsMax
  const areInstancesReady = next.type === 'rollout.finish'
  const record = (excused: readonly string[]) =>
    ({ type: 'rollout.workers', fnId, id, excused, areSwitched: areInstancesReady }) as const
  if (stage === undefined) {
    const down = workers.filter(({ state }) => state !== 'started')
    return isPending ? undefined : record(down.map(({ name }) => name))
  }
  if (!areInstancesReady) return next
  if (!stage.areSwitched) return record(stage.excused)
  const hasWeb = !reports.some(one => one.hasOnlyWorkers)
  const failure = workerFailureOf(workers, stage.excused, hasWeb)
  if (failure !== undefined) return { type: 'rollout.fail', fnId, id, failure }
  if (isPending) return undefined
  const late = workers.find(isUndecided)
  if (late === undefined) return next
  const reason = `${late.name} had not started after ${rolloutMsMax / 60_000} minutes`
  return { type: 'rollout.fail', fnId, id, failure: { node: late.node, reason } }
}

function decideForInstances(
  fnId: string,
  { id, steps }: Rollout,
  reports: readonly NodeReport[],
  ageMs: number,
): RolloutDecision | undefined {
  const finish = { type: 'rollout.finish', fnId, id } as const
  const fail = (reason: string, node = 0) =>
    ({ type: 'rollout.fail', fnId, id, failure: { node, reason } }) as const
  const stepOn = ({ node }: NodeReport, step: RolloutStep) =>
    ({ type: 'rollout.step', fnId, id, node, step }) as const
  const inState = (state: NodeState) => reports.filter(one => one.state === state)
  const [failed] = inState('failed')
  if (failed !== undefined) return fail(failed.reason ?? '', failed.node)
  const exclusive = inState('blocked').find(one => one.stopsFirst)
  if (exclusive !== undefined) return stepOn(exclusive, 'replace')
  const [starting] = inState('starting')
  if (starting !== undefined) {
    const what = starting.commandCall
      ? `the scheduled command of call ${starting.commandCall} still had the volume`
      : 'no instance was ready'
    const reason = `${what} after ${rolloutMsMax / 60_000} minutes`
    return ageMs < rolloutMsMax ? undefined : fail(reason, starting.node)
  }
  const [blocked, nextBlocked] = inState('blocked')
  // Another node may be the only one that serves, so one that does not is replaced first.
  const unused = inState('blocked').find(({ old }) => old !== 'serving')
  // The switch itself replaces the instances of the last node, while the others take its calls.
  if (inState('ready').length > 0) {
    return nextBlocked ? stepOn(unused ?? nextBlocked, 'replace') : finish
  }
  const [spare] = inState('none')
  if (spare !== undefined) return stepOn(spare, 'start')
  if (ageMs < roomWaitMs && reports.some(one => one.expectsRoom)) return undefined
  if (blocked !== undefined) return stepOn(unused ?? blocked, 'replace')
  const unable = reports.find(({ node, old }) => old === 'serving' || steps[node] === 'replace')
  return unable === undefined ? finish : fail(unable.reason ?? '', unable.node)
}
