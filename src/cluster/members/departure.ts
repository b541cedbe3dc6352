/** A node leaves its cluster: it drains its calls, then polls until it has been removed. */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import type { ClusterCall } from './cluster-call.ts'
import type { MembersParts } from './ports.ts'

type DepartureParts = Pick<
  MembersParts,
  'nodeId' | 'rows' | 'config' | 'monotonicMs' | 'drainCalls' | 'onOut' | 'log'
>

const askEveryMs = 250
const askTimeoutMs = 1000

export class Departure {
  readonly #parts: DepartureParts
  readonly #clusterCall: ClusterCall
  #hasBegun = false
  #isTurnedAway = false
  #isStopped = false

  constructor(parts: DepartureParts, clusterCall: ClusterCall) {
    this.#parts = parts
    this.#clusterCall = clusterCall
  }

  get hasBegun(): boolean {
    return this.#hasBegun
  }

  /** A peer refused this node as a non-member, which confirms the removal. */
  turnedAway(): void {
    this.#isTurnedAway = true
  }

  begin(): void {
    if (this.#hasBegun) return
    this.#hasBegun = true
    this.#parts.log.info('leaving the cluster')
    void this.#leave()
  }

  stop(): void {
    this.#isStopped = true
  }

  async #leave(): Promise<void> {
    const { drainCalls, onOut, log, monotonicMs, config } = this.#parts
    await drainCalls()
    let heardMs = monotonicMs()
    while (!this.#isStopped) {
      const answer = this.#isTurnedAway ? 'out' : await this.#askWhetherOut()
      // A leaving node that reaches nobody may stop: the others remove it anyway.
      const isGivenUp = monotonicMs() - heardMs > config.voterDeadAfterMs
      if (answer === 'out' || isGivenUp) {
        log.info(isGivenUp ? 'no other node answers: going' : 'out of the cluster')
        return onOut()
      }
      if (answer === 'in') heardMs = monotonicMs()
      await Bun.sleep(askEveryMs)
    }
  }

  /** The members send nothing to a node that is out, so it has to ask. */
  async #askWhetherOut(): Promise<'in' | 'out' | 'unanswered'> {
    const { rows, nodeId } = this.#parts
    const own = rows.nodes().find(row => row.id === nodeId)
    if (own === undefined) return 'out'
    const asks = [
      ...(own.state === 'leaving' ? [] : [async () => rows.setState(nodeId, 'leaving')]),
      ...this.#others().map(id => async () => {
        const state = await this.#clusterCall.ask(id, { op: 'row', id: nodeId }, askTimeoutMs)
        if (state === null) throw new FndError('node-removed')
      }),
    ]
    let answer: 'in' | 'unanswered' = 'unanswered'
    for (const ask of asks) {
      try {
        await ask()
        answer = 'in'
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        if (error.code === 'node-removed' || error.code === 'node-not-found') return 'out'
      }
    }
    return answer
  }

  #others(): NodeId[] {
    const { rows, nodeId } = this.#parts
    return rows
      .nodes()
      .map(row => row.id)
      .filter(id => id !== nodeId)
  }
}
