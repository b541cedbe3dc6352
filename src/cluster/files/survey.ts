/** Finds out which files this node and the other nodes lack. Each scan also starts the repair. */

import { FndError } from '../../base/errors.ts'
import { SingleFlight } from '../../base/serial.ts'
import * as is from '../../base/shape.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { inBoth, inHead } from '../link/formats.ts'
import { PeerMethod } from '../link/peer-method.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'
import type { Census, NodeFiles } from './census.ts'
import type { FileReplicator } from './replicator.ts'

export interface SurveyDeps {
  readonly clock: TimerClock
  readonly nodeId: NodeId
  readonly replicators: readonly FileReplicator[]
  readonly peers: Pick<Peers, 'call' | 'states'>
  readonly appliedIndex: () => number
  /** Resolves with false when the entry is not applied locally in time. */
  readonly whenApplied: (index: number, timeoutMs: number) => Promise<boolean>
  /** Lets the followers of this node learn its commit index without delay. */
  readonly sendCommitIndex: () => void
}

const scanMethod = new PeerMethod('files.scan', {
  request: inHead(is.object({ index: is.count })),
  response: inBoth(
    is.object({ total: is.count, problem: is.optional(is.text) }),
    is.array(is.tuple(is.text, is.number)),
  ),
  timeoutMs: 5000,
})
const catchUpMs = 1000

export class Survey {
  readonly #deps: SurveyDeps
  readonly #scans = new SingleFlight(() => this.#scan())
  /** When the last scan of this node finished, on the monotonic clock, and how long it took. */
  lastScan = { endMs: Number.NEGATIVE_INFINITY, durationMs: 0 }

  constructor(deps: SurveyDeps) {
    this.#deps = deps
  }

  get calls(): PeerHandlers['calls'] {
    return scanMethod.serve(async ({ index }) => {
      // A node that is behind would not list the files that it does not know yet.
      const isCurrent = await this.#deps.whenApplied(index, catchUpMs)
      if (!isCurrent) throw new FndError('node-behind')
      const { total, missing, problem } = await this.scan()
      return { head: { total, problem }, body: [...missing] }
    })
  }

  /** Scans this node, starting after the call. Rejects with `FndError`. */
  scan(): Promise<NodeFiles> {
    return this.#scans.runFresh()
  }

  async #scan(): Promise<NodeFiles> {
    const { clock } = this.#deps
    const startMs = clock.monotonicMs()
    const reports = await Promise.all(this.#deps.replicators.map(one => one.scan()))
    this.lastScan = { endMs: clock.monotonicMs(), durationMs: clock.monotonicMs() - startMs }
    return {
      total: reports.reduce((sum, { total }) => sum + total, 0),
      missing: new Map(reports.flatMap(({ missing }) => [...missing])),
      problem: reports.find(({ problem }) => problem !== undefined)?.problem,
    }
  }

  /** Resolves when no scan reads the store any more. */
  async settled(): Promise<void> {
    await this.#scans.settled()
  }

  /** Scans this node and those of `ids` that respond, each as of this node's state or later. */
  async census(ids: readonly NodeId[]): Promise<Census> {
    const { nodeId, peers, appliedIndex, sendCommitIndex } = this.#deps
    const index = appliedIndex()
    sendCommitIndex()
    const connected = peers
      .states()
      .filter(({ id, isConnected }) => isConnected && ids.includes(id))
    const [own, ...others] = await Promise.all([
      this.scan(),
      ...connected.map(({ id }) => this.#requestScan(id, index)),
    ])
    const census = new Map([[nodeId, own]])
    for (const [at, { id }] of connected.entries()) {
      const report = others[at]
      if (report !== undefined) census.set(id, report)
    }
    return census
  }

  async #requestScan(id: NodeId, index: number): Promise<NodeFiles | undefined> {
    try {
      const { head, body } = await scanMethod.call(this.#deps.peers, id, { index })
      return { ...head, missing: new Map(body) }
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      return undefined
    }
  }
}
