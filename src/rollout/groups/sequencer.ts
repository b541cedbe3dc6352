/** On the leader: lets the rollouts of a replica group's members take their steps in turn. */

import { ignoreOperational } from '../../base/errors.ts'
import { contain } from '../../base/faults.ts'
import { hasBegun, type Rollout, type RolloutFailure } from '../../model/deploys/rollout.ts'
import type { RolloutDecision } from '../../store/state/kinds/versions/rollouts.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { StandbyReport } from '../standbys.ts'
import { clearanceOf, isRunning, type Member, provenAfterMs, quorumRiskOf } from './decide.ts'
import { groupKeyOf, type ReplicaGroups } from './replica-groups.ts'

export interface MemberRollout {
  readonly route: FnRoute
  readonly rollout: Rollout
  /** What the rollout would do next if its function were in no group. */
  readonly decision: RolloutDecision | undefined
  readonly reports: readonly StandbyReport[]
  /** Rejects with `FndError`. */
  propose(decision: RolloutDecision): Promise<unknown>
  /** Keeps the wait for the other members from counting against the rollout's time limit. */
  restartClock(): void
}

interface Progress {
  isDeciding: boolean
  decidedMs: number
  steppedMs: number
  /** By `trialKeyOf`: the new versions that have been ready, and must now stay up. */
  readonly trials: Map<string, Trial>
  /** The function ids of the members that have run since the change was stored. */
  readonly haveRun: Set<string>
}

interface Trial {
  readonly node: number
  readonly sinceMs: number
  hasExited: boolean
}

/** Each decision sends the primary checks, so they are rarer than the coordinator's rounds. */
const pauseMs = 200

export class GroupSequencer {
  readonly #groups: Pick<ReplicaGroups, 'decide' | 'routesWith'>
  readonly #nowMs: () => number
  readonly #progress = new Map<string, Progress>()

  constructor(groups: Pick<ReplicaGroups, 'decide' | 'routesWith'>, nowMs: () => number) {
    this.#groups = groups
    this.#nowMs = nowMs
  }

  /** Forgets the groups that have none of the rollouts of these functions. */
  keepOnly(routes: () => readonly FnRoute[]): void {
    for (const key of this.#progress.keys())
      if (!routes().some(route => groupKeyOf(route) === key)) this.#progress.delete(key)
  }

  /** Returns at once, because a member that hangs must not hold up the rollouts of other apps. */
  advance(all: readonly MemberRollout[]): void {
    const nowMs = this.#nowMs()
    for (const [key, rollouts] of Map.groupBy(all, ({ route }) => groupKeyOf(route))) {
      const progress: Progress = this.#progress.get(key) ?? {
        isDeciding: false,
        decidedMs: -Infinity,
        steppedMs: nowMs,
        trials: new Map(),
        haveRun: new Set(),
      }
      this.#progress.set(key, progress)
      for (const one of rollouts) watchTrial(progress, one, nowMs)
      if (progress.isDeciding || nowMs - progress.decidedMs < pauseMs) continue
      progress.isDeciding = true
      const routes = rollouts.map(({ route }) => route)
      contain({ operation: 'rolling out a replica group' }, () =>
        this.#groups
          .decide(routes, members => this.#decide(progress, rollouts, members))
          .catch(ignoreOperational)
          .finally(() => Object.assign(progress, { isDeciding: false, decidedMs: this.#nowMs() })),
      )
    }
  }

  async #decide(
    progress: Progress,
    rollouts: readonly MemberRollout[],
    members: readonly Member[],
  ): Promise<void> {
    const current = this.#groups.routesWith(rollouts.map(({ route }) => route))
    const isComplete = rollouts.length === members.filter(one => one.rollout).length
    // The next round has the reports for a change that has come in between.
    if (!isComplete || !rollouts.every(({ route }) => current.includes(route))) return
    for (const one of members) if (isRunning(one)) progress.haveRun.add(one.fnId)
    const steps = rollouts.flatMap(one => {
      const decision = this.#decisionFor(one, members, progress)
      return decision ? { one, decision } : []
    })
    const failed = steps.find(({ decision }) => decision.type === 'rollout.fail')
    if (failed?.decision.type === 'rollout.fail')
      await skipWaiting(rollouts, failed.one, failed.decision.failure)
    for (const { one, decision } of failed ? [failed] : steps) {
      await one.propose(decision)
      progress.steppedMs = this.#nowMs()
    }
  }

  #decisionFor(
    one: MemberRollout,
    members: readonly Member[],
    { steppedMs, trials, haveRun }: Progress,
  ): RolloutDecision | undefined {
    const subject = { fnId: one.route.fn.id, id: one.rollout.id }
    const own = members.find(({ fnId }) => fnId === subject.fnId)
    const quietMs = this.#nowMs() - steppedMs
    if (own === undefined) return void one.restartClock()
    const clearance = clearanceOf(own, members, quietMs, haveRun.has(own.fnId))
    if (clearance === 'wait') return void one.restartClock()
    if (clearance === 'switch') return { type: 'rollout.finish', ...subject }
    if (clearance === 'refuse') {
      const failure = { node: 0, reason: quorumRiskOf(own, members) ?? '', isSkipped: true }
      return { type: 'rollout.fail', ...subject, failure }
    }
    const trial = trials.get(trialKeyOf(one))
    if (trial === undefined || one.decision?.type === 'rollout.fail') return one.decision
    if (trial.hasExited) {
      const failure = { node: trial.node, reason: 'it exited right after it had become ready' }
      return { type: 'rollout.fail', ...subject, failure }
    }
    const isProven = own.condition === 'up' || this.#nowMs() - trial.sinceMs >= provenAfterMs
    return isProven || one.decision?.type !== 'rollout.finish' ? one.decision : undefined
  }
}

function trialKeyOf({ route, rollout }: MemberRollout): string {
  return `${route.fn.id} ${rollout.id}`
}

function watchTrial({ trials }: Progress, one: MemberRollout, nowMs: number): void {
  const trial = trials.get(trialKeyOf(one))
  const ready = one.reports.find(({ state }) => state === 'ready')
  if (trial !== undefined)
    trial.hasExited ||= one.reports.find(({ node }) => node === trial.node)?.readyCount === 0
  else if (ready !== undefined && hasBegun(one.rollout))
    trials.set(trialKeyOf(one), { node: ready.node, sinceMs: nowMs, hasExited: false })
}

/** The waiting rollouts end before the failed one, so that no new leader can go on with them. */
async function skipWaiting(
  all: readonly MemberRollout[],
  failed: MemberRollout,
  cause: RolloutFailure,
): Promise<void> {
  const reason = `${failed.route.fn.name} of its replica group did not become ready`
  const failure = cause.isSkipped ? cause : { node: 0, reason, isSkipped: true }
  for (const one of all) {
    if (one === failed || hasBegun(one.rollout)) continue
    await one.propose({ type: 'rollout.fail', fnId: one.route.fn.id, id: one.rollout.id, failure })
  }
}
