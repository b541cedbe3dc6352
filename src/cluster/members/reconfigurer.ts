/** Carries out changes of voters and leadership on the leader, for the autopilot and operators. */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import {
  type Action,
  type Planned,
  plan,
  planDemotion,
  planPromotion,
  successors,
} from './autopilot.ts'
import type { ClusterView } from './cluster-view.ts'
import { handOver } from './hand-over.ts'
import type { MembersParts } from './ports.ts'

type ReconfigurerParts = Pick<
  MembersParts,
  'nodeId' | 'raft' | 'rows' | 'config' | 'monotonicMs' | 'log'
>

export class Reconfigurer {
  readonly #parts: ReconfigurerParts
  readonly #cluster: ClusterView
  /** The step of the autopilot that is under way. */
  #step: Promise<void> | undefined

  constructor(parts: ReconfigurerParts, cluster: ClusterView) {
    this.#parts = parts
    this.#cluster = cluster
  }

  /** Begins the next step of the autopilot, if there is one to take and none under way. */
  look(): void {
    if (this.#step !== undefined) return
    const action = plan(this.#cluster.view())
    if (action !== undefined) this.#run(action)
  }

  /** Resolves when the step that is under way has ended. */
  async settled(): Promise<void> {
    await this.#step
  }

  promote(id: NodeId): Promise<null> {
    return this.#carryOut(planPromotion(this.#cluster.view(), id))
  }

  demote(id: NodeId): Promise<null> {
    return this.#carryOut(planDemotion(this.#cluster.view(), id))
  }

  /** Transfers leadership to `wanted`, or to the first voter that takes it. */
  async handOver(wanted: NodeId | undefined): Promise<NodeId> {
    const { raft, nodeId, monotonicMs, config } = this.#parts
    const view = this.#cluster.view()
    if (view.isBusy) throw new FndError('cluster-busy')
    const to = wanted ?? successors(view)[0]
    if (to === undefined) throw new FndError('no-successor')
    if (!view.rows.some(row => row.id === to)) throw new FndError('node-not-found', { field: 'to' })
    if (to === nodeId) throw new FndError('node-is-leader', { field: 'to' })
    if (!view.confState.voters.includes(to)) throw new FndError('node-is-learner', { field: 'to' })
    return handOver({
      raft,
      nodeId,
      to,
      others: () => (wanted === undefined ? successors(this.#cluster.view()) : []),
      electionTimeoutMs: config.electionTimeoutMs,
      monotonicMs,
    })
  }

  async #carryOut(planned: Planned): Promise<null> {
    if (!planned.ok) throw new FndError(planned.refusal)
    const { raft } = this.#parts
    await raft.proposeConf(planned.change)
    const { voters } = raft.status().confState
    for (const { type, nodeId } of planned.change.changes) {
      // The core puts an empty entry in the place of a change that comes too soon after another.
      const isDone = voters.includes(nodeId) === (type === 'add-voter')
      if (!isDone) throw new FndError('cluster-busy')
    }
    return null
  }

  #run(action: Action): void {
    const { log } = this.#parts
    const { reason, ...what } = action
    log.info({ ...what }, `autopilot: ${reason}`)
    this.#step = this.#do(action)
      .catch((error: unknown) => {
        // The next look finds what is left to do.
        if (!(error instanceof FndError)) throw error
        log.warn({ ...what, code: error.code }, `autopilot: ${error.message}`)
      })
      .finally(() => {
        this.#step = undefined
      })
  }

  async #do(action: Action): Promise<void> {
    const { raft, rows } = this.#parts
    switch (action.type) {
      case 'change':
        return raft.proposeConf(action.change)
      case 'transfer':
        await this.handOver(undefined)
        return
      case 'remove-row':
        return rows.removeRow(action.id)
      case 'raise-version':
        return rows.raiseVersion(action.version)
    }
  }
}
