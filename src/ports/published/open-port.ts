/** What the TCP and UDP ports of a node have in common. */
import type { TimerClock } from '../../base/time/clock.ts'
import type { Relay } from '../relay.ts'
import type { Turns } from '../turns.ts'
import type { Slots } from './limits.ts'
import type { PlannedPort } from './plan.ts'
import type { Poller } from './poller.ts'
import type { Datagrams } from './sockets.ts'

export interface PortDeps {
  readonly clock: TimerClock
  readonly relay: Pick<Relay, 'join' | 'tryJoin'>
  readonly turns: Turns
  /** TCP and UDP each have their own, because a flow costs its sender only one datagram. */
  readonly slots: Slots
  readonly datagrams: Datagrams
  /** The poller is that of the port's service. */
  readonly poller: Poller
  /** Asks for calls of `sweep`. */
  readonly wake: () => void
}

/**
 * How long a client waits for an instance. fnd cannot probe whether a remote client has left, and
 * few wait longer.
 */
export const joinTimeoutMs = 60_000

export type Refusal = 'limit' | 'unavailable' | 'idle'

export class PortCounts {
  accepted = 0
  readonly bytes = { in: 0, out: 0 }
  readonly dropped: Record<Refusal, number> = { limit: 0, unavailable: 0, idle: 0 }
  /** When a client last met a limit. */
  limitedMs = -Infinity
  /** When a client last failed to reach a server. A later success resets it. */
  failedMs = -Infinity
}

export interface OpenPort extends Disposable {
  /** Replaced when the service's settings change. The new plan applies to new clients. */
  planned: PlannedPort
  readonly counts: PortCounts
  /** The number of open connections or flows. */
  readonly size: number
  /** Closes what has been idle for too long, and brings the counts of bytes up to date. */
  sweep(nowMs: number): void
}
