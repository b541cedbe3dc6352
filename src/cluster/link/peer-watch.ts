/** Polls the connections to other nodes, for the log and the metrics. */
import type { Logger } from '../../base/log.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { PeerState } from './types.ts'

/** Why there is no connection, where that is known. */
type ObservedState = PeerState & { readonly problem?: string | undefined }

export interface PeerWatchDeps {
  readonly states: () => readonly ObservedState[]
  readonly log: Logger
  /** Called once for each new round-trip time. */
  readonly rtt: (peer: NodeId, ms: number) => void
  /** Called when a node is no longer a peer. */
  readonly forget: (peer: NodeId) => void
}

export class PeerWatch {
  readonly #deps: PeerWatchDeps
  #known = new Map<NodeId, ObservedState>()

  constructor(deps: PeerWatchDeps) {
    this.#deps = deps
  }

  /** Must be called about as often as peers are pinged, and after each connection event. */
  poll(): void {
    const { states, rtt, forget } = this.#deps
    const seen = new Map(states().map(state => [state.id, state]))
    for (const [id, state] of seen) {
      const before = this.#known.get(id)
      // A float: two round trips never take exactly as long.
      if (state.rttMs !== undefined && state.rttMs !== before?.rttMs) rtt(id, state.rttMs)
      if (state.isConnected !== (before?.isConnected ?? false)) this.#logChange(state)
    }
    for (const id of this.#known.keys()) if (!seen.has(id)) forget(id)
    this.#known = seen
  }

  #logChange({ id, address, isConnected, problem }: ObservedState): void {
    const { log } = this.#deps
    const why = problem === undefined ? {} : { why: problem }
    if (isConnected) log.info({ node: id, address }, 'connected to peer')
    else log.warn({ node: id, address, ...why }, 'lost connection to peer')
  }
}
