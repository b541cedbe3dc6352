/** Routes the traffic of the virtual IP to this node while it has the lease. */
import type { Warning } from '../../model/warnings/health.ts'

/** The TCP ports of the clients that wait for a response of this node. */
export type AwaitingPorts = () => ReadonlySet<number>

export interface AddressDriver extends Disposable {
  /** Why this node cannot take the address now. */
  unavailableReason(): Warning | undefined
  /**
   * Resolves when the address routes to this node, or with the reason of the failure. `isAlone`
   * means that no other node confirmed the lease, so another cluster may hold the address.
   */
  acquire(isAlone: boolean): Promise<Warning | undefined>
  /** Called regularly while the lease holds. Returns the reason of a failure. */
  renew(): Warning | undefined
  /** Prepares the connections of clients for a planned move. */
  drain(awaitingPorts: AwaitingPorts): Promise<void>
  /** Gives the address up at once, and cancels `acquire`. */
  release(): void
  /** How long a successor's `acquire` may take. */
  readonly acquireMsMax: number
}
