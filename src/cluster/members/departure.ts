/** A node leaves its cluster: it drains its calls, then polls until it has been removed. */
import { FndError } from '../../base/errors.ts'
import { sleep } from '../../base/time/wait.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { ClusterRpc } from './cluster-rpc.ts'
import type { MembersDeps } from './ports.ts'

type DepartureDeps = Pick<
  MembersDeps,
  'nodeId' | 'rows' | 'config' | 'clock' | 'drainCalls' | 'onOut' | 'log'
>

const pollEveryMs = 250
const pollTimeoutMs = 1000

export class Departure {
  readonly #deps: DepartureDeps
  readonly #rpc: ClusterRpc
  #hasBegun = false
  #hasFinishedCalls = false
  #isRejected = false
  #isStopped = false

  constructor(deps: DepartureDeps, rpc: ClusterRpc) {
    this.#deps = deps
    this.#rpc = rpc
  }

  get hasBegun(): boolean {
    return this.#hasBegun
  }

  get hasFinishedCalls(): boolean {
    return this.#hasFinishedCalls
  }

  /** A peer refused this node as a non-member, which confirms the removal. */
  onRejectedByPeer(): void {
    this.#isRejected = true
  }

  begin(): void {
    if (this.#hasBegun) return
    this.#hasBegun = true
    this.#deps.log.info('leaving the cluster')
    void this.#leave()
  }

  stop(): void {
    this.#isStopped = true
  }

  async #leave(): Promise<void> {
    const { drainCalls, onOut, log, clock, config } = this.#deps
    await drainCalls()
    this.#hasFinishedCalls = true
    let lastResponseMs = clock.monotonicMs()
    while (!this.#isStopped) {
      const membership = this.#isRejected ? 'removed' : await this.#pollMembership()
      // A leaving node that reaches nobody may stop: the others remove it anyway.
      const isTimedOut = clock.monotonicMs() - lastResponseMs > config.voterDeadAfterMs
      if (membership === 'removed' || isTimedOut) {
        if (membership === 'removed') log.info('left the cluster')
        else log.warn("no peer responds; leaving without confirmation, with the cluster's keys")
        return onOut(membership === 'removed')
      }
      if (membership === 'member') lastResponseMs = clock.monotonicMs()
      await sleep(clock, pollEveryMs)
    }
  }

  /** Members send nothing to a removed node, so it has to poll. */
  async #pollMembership(): Promise<'member' | 'removed' | 'unknown'> {
    const { rows, nodeId } = this.#deps
    const own = rows.nodes().find(row => row.id === nodeId)
    if (own === undefined) return 'removed'
    const checks = [
      ...(own.state === 'leaving' ? [] : [async () => rows.setState(nodeId, 'leaving')]),
      ...this.#others().map(id => async () => {
        const state = await this.#rpc.send(id, { op: 'row', id: nodeId }, pollTimeoutMs)
        if (state === null) throw new FndError('node-removed')
      }),
    ]
    let membership: 'member' | 'unknown' = 'unknown'
    for (const check of checks) {
      try {
        await check()
        membership = 'member'
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        if (error.code === 'node-removed' || error.code === 'node-not-found') return 'removed'
      }
    }
    return membership
  }

  #others(): NodeId[] {
    const { rows, nodeId } = this.#deps
    return rows
      .nodes()
      .map(row => row.id)
      .filter(id => id !== nodeId)
  }
}
