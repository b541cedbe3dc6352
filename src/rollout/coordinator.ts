/**
 * A rollout replaces the instances of a function without a pause.
 *
 * A change of a function in use is stored at once, together with a row that holds what ran before.
 * While that row exists, calls go to the old version, and nodes start the new one beside it
 * (`standbys.ts`). The leader's `RolloutCoordinator` polls all nodes for their progress, and
 * proposes the step that `decide.ts` derives from their reports. Finishing deletes the row, so one
 * log entry switches all nodes. After a failure the row stays, and the old version keeps serving. A
 * new leader needs nothing but the row and the next reports.
 */
import { FndError } from '../base/errors.ts'
import { isLostFor } from '../cluster/lost-nodes.ts'
import { groupOfRoute } from '../model/services/replica-groups.ts'
import type { RolloutDecision } from '../store/state/kinds/versions/rollouts.ts'
import type { FnRoute } from '../store/state/state.ts'
import { decide } from './decide.ts'
import type { GroupSequencer, MemberRollout } from './groups/sequencer.ts'
import type { StandbyReport } from './standbys.ts'

export interface Gathered {
  readonly reports: readonly StandbyReport[]
  /** Nodes that are connected, but did not respond in time. */
  readonly silent: readonly number[]
}

export interface CoordinatorDeps {
  readonly isLeader: () => boolean
  /** Whether the rollout with these reports must wait for the next start of fnd. */
  readonly isPostponed?: (reports: readonly StandbyReport[]) => boolean
  /** The reports of all nodes, each of which has applied what this node has. */
  readonly gather: () => Promise<Gathered>
  /** Rejects with `FndError`. */
  readonly propose: (
    decision: RolloutDecision,
    route: FnRoute,
    reports: readonly StandbyReport[],
  ) => Promise<unknown>
  readonly nowMs: () => number
  /** Takes the decisions for the members of replica groups. */
  readonly sequencer?: GroupSequencer
}

interface Running {
  readonly route: FnRoute
  sinceMs: number
  /** A summary of the last reports, and when it changed. */
  last?: { readonly states: string; readonly sinceMs: number }
}

export class RolloutCoordinator {
  readonly #deps: CoordinatorDeps
  readonly #running = new Map<string, Running>()
  #silentSinceMs = new Map<number, number>()
  #isInRound = false

  constructor(deps: CoordinatorDeps) {
    this.#deps = deps
  }

  get hasWork(): boolean {
    return this.#running.size > 0
  }

  /** Follows the route table. */
  update(fnId: string, route: FnRoute | undefined): void {
    const known = this.#running.get(fnId)
    if (route?.rollout === undefined || route.rollout.failure) this.#running.delete(fnId)
    else {
      const isSame = known?.route.rollout?.id === route.rollout.id
      this.#running.set(fnId, { route, sinceMs: isSame ? known.sinceMs : this.#deps.nowMs() })
    }
    this.#deps.sequencer?.keepOnly(() => Array.from(this.#running.values(), one => one.route))
  }

  async round(): Promise<void> {
    if (this.#isInRound || !this.hasWork || !this.#deps.isLeader()) return
    this.#isInRound = true
    try {
      await this.#decideAll()
    } catch (error) {
      // The next round tries again.
      if (!(error instanceof FndError)) throw error
    } finally {
      this.#isInRound = false
    }
  }

  async #decideAll(): Promise<void> {
    const { gather, propose, nowMs } = this.#deps
    const running = [...this.#running]
    const { reports, silent } = await gather()
    const atMs = nowMs()
    this.#silentSinceMs = new Map(silent.map(id => [id, this.#silentSinceMs.get(id) ?? atMs]))
    const isAwaited = (sinceMs: number) => !isLostFor('rollouts', atMs - sinceMs)
    if (this.#silentSinceMs.values().some(isAwaited)) return
    const byFn = Map.groupBy(reports, ({ fnId }) => fnId)
    const members: MemberRollout[] = []
    const proposals = running.map(([fnId, known]) => {
      const { route, sinceMs } = known
      const { rollout } = route
      const own = byFn.get(fnId)
      // The rollout has changed during the round.
      if (!rollout || !own || this.#running.get(fnId)?.route !== route) return undefined
      if (own.some(({ id }) => id !== rollout.id)) return undefined
      if (this.#deps.isPostponed?.(own)) return undefined
      const states = statesOf(own)
      if (known.last?.states !== states) known.last = { states, sinceMs: atMs }
      const times = { ageMs: atMs - sinceMs, quietMs: atMs - known.last.sinceMs }
      const decision = decide(fnId, rollout, own, times)
      if (groupOfRoute(route) === undefined) return decision && propose(decision, route, own)
      members.push({
        route,
        rollout,
        decision,
        reports: own,
        propose: chosen => propose(chosen, route, own),
        restartClock: () => {
          known.sinceMs = nowMs()
        },
      })
      return undefined
    })
    this.#deps.sequencer?.advance(members)
    await Promise.all(proposals)
  }
}

function statesOf(reports: readonly StandbyReport[]): string {
  return reports
    .map(({ node, state, workers = [] }) => [node, state, ...workers.map(one => one.state)].join())
    .sort()
    .join(' ')
}
