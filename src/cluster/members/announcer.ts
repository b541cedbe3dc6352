import { FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { Node } from '../../model/objects.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { Outcome } from '../../store/state/applied.ts'
import type { Command } from '../../store/state/commands.ts'

/** The fields of its row that a node sets itself. */
type SelfReportedFields = Pick<
  Node,
  'uuid' | 'name' | 'apiUrl' | 'version' | 'commandVersion' | 'peerAddress'
>

interface Rows {
  node(id: NodeId): Node | undefined
  nextNodeId(): number
  propose(command: Command): Promise<Outcome>
}

const retryMs = 500

/** Keeps this node's row up to date with its addresses and versions. */
export class Announcer {
  readonly #nodeId: NodeId
  readonly #rows: Rows
  readonly #isVoter: () => boolean
  readonly #clock: TimerClock
  #cancelRetry: (() => void) | undefined
  #isStopped = false

  /** `isVoter` goes by the locally applied configuration. */
  constructor(clock: TimerClock, nodeId: NodeId, rows: Rows, isVoter: () => boolean) {
    this.#clock = clock
    this.#nodeId = nodeId
    this.#rows = rows
    this.#isVoter = isVoter
  }

  /** Retries until the row matches. */
  announce(fields: SelfReportedFields): void {
    void this.#proposeUntilApplied(fields)
  }

  stop(): void {
    this.#isStopped = true
    this.#cancelRetry?.()
  }

  async #proposeUntilApplied(fields: SelfReportedFields): Promise<void> {
    if (this.#isStopped || this.#isUpToDate(fields)) return
    try {
      const atMs = this.#clock.nowMs()
      await this.#rows.propose({ type: 'node.join', ...fields, id: this.#nodeId, atMs })
    } catch (error) {
      // Retried until a leader accepts the change.
      if (!(error instanceof FndError)) throw error
      this.#cancelRetry = this.#clock.after(retryMs, () => void this.#proposeUntilApplied(fields))
    }
  }

  #isUpToDate(fields: SelfReportedFields): boolean {
    const row = this.#rows.node(this.#nodeId)
    // A removed node must not add itself again. A voter without a row is the first node of a
    // recovered or restored cluster.
    if (row === undefined) return this.#nodeId < this.#rows.nextNodeId() && !this.#isVoter()
    return Object.entries(fields).every(([key, value]) => row[key as keyof Node] === value)
  }
}
