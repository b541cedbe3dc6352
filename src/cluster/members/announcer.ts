import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Outcome } from '../../store/state/applied.ts'
import type { Command } from '../../store/state/commands.ts'
import type { Node } from '../../store/state/objects.ts'

/** The fields of its row that a node sets itself. */
type Own = Pick<Node, 'uuid' | 'name' | 'apiUrl' | 'version' | 'commandVersion' | 'peerAddress'>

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
  #timer: Timer | undefined
  #isStopped = false

  /** `isVoter`: by the configuration that is applied here. */
  constructor(nodeId: NodeId, rows: Rows, isVoter: () => boolean) {
    this.#nodeId = nodeId
    this.#rows = rows
    this.#isVoter = isVoter
  }

  /** Retries until the row matches. */
  announce(own: Own): void {
    void this.#step(own)
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#timer)
  }

  async #step(own: Own): Promise<void> {
    if (this.#isStopped || this.#isTold(own)) return
    try {
      await this.#rows.propose({ type: 'node.join', ...own, id: this.#nodeId, atMs: Date.now() })
    } catch (error) {
      // Retried until a leader accepts the change.
      if (!(error instanceof FndError)) throw error
      this.#timer = setTimeout(() => void this.#step(own), retryMs)
    }
  }

  #isTold(own: Own): boolean {
    const row = this.#rows.node(this.#nodeId)
    // A removed node must not add itself again. A voter without a row is the first node of a
    // recovered or restored cluster.
    if (row === undefined) return this.#nodeId < this.#rows.nextNodeId() && !this.#isVoter()
    return Object.entries(own).every(([key, value]) => row[key as keyof Node] === value)
  }
}
