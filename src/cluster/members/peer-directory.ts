import type { Node } from '../../model/objects.ts'
import type { NodeId } from '../../raft/core/types.ts'

interface Rows {
  readonly state: {
    nodes(): readonly Node[]
    node(id: NodeId): Node | undefined
    /** A node without a row whose id is below this was removed. */
    nextNodeId(): number
  }
  onNodes(listener: () => void): void
}

interface Listener {
  setMembers(members: readonly { readonly id: NodeId; readonly address: string }[]): void
}

/** The peers and their addresses: from the rows, and from hellos that precede the rows. */
export class PeerDirectory {
  readonly #rows: Rows
  readonly #announced = new Map<NodeId, string>()
  #peers: Listener | undefined

  /** `given` is the member list that a node received when it joined. */
  constructor(rows: Rows, initial: readonly Node[]) {
    this.#rows = rows
    for (const { id, peerAddress } of initial) this.#announced.set(id, peerAddress)
    rows.onNodes(() => this.#refresh())
  }

  attach(peers: Listener): void {
    this.#peers = peers
    this.#refresh()
  }

  /** Records the address in a member's hello, until its row arrives. */
  onHello(id: NodeId, address: string): void {
    if (this.#announced.get(id) === address || this.#rows.state.node(id) !== undefined) return
    this.#announced.set(id, address)
    this.#refresh()
  }

  isRemoved(id: NodeId): boolean {
    return id < this.#rows.state.nextNodeId() && this.#rows.state.node(id) === undefined
  }

  #refresh(): void {
    const members = new Map<NodeId, string>()
    for (const [id, address] of this.#announced) if (!this.isRemoved(id)) members.set(id, address)
    for (const { id, peerAddress } of this.#rows.state.nodes()) members.set(id, peerAddress)
    this.#peers?.setMembers([...members].map(([id, address]) => ({ id, address })))
  }
}
