/**
 * Driver events for metrics and logs. They are called on the write path, so every method must
 * return at once, allocate nothing, and not throw.
 */
import { contained } from '../base/faults.ts'
import type { NodeId, ProposalRefusal, Role } from './core/types.ts'

/** The outcome of a proposal submitted on this node. */
export type ProposalOutcome =
  /** Durable on a majority, and applied locally. */
  | 'committed'
  | ProposalRefusal
  /** Refused before it was appended: too many are pending, or the disk is full. */
  | 'write-overload'
  | 'disk-full'
  | 'shutting-down'
  /** Appended, then overwritten by another leader's entry. */
  | 'lost'
  /** May or may not be committed. */
  | 'outcome-unknown'

export type SnapshotEvent = 'built' | 'sent' | 'send-failed' | 'installed' | 'install-failed'

export interface DriverObserver {
  /** A log write became durable; `ms` runs from the call of `LogStore.write` to its `done`. */
  fsync(ms: number): void
  /** One batch went through `StateMachine.apply`. */
  applied(count: number, ms: number): void
  /** `count` proposals were submitted on this node. */
  proposed(count: number): void
  /** `count` proposals finished. Those refused immediately were reported as `proposed` too. */
  proposal(outcome: ProposalOutcome, count: number): void
  /**
   * Leader: the time between two rounds of heartbeats. Follower: the time between two messages
   * from the same leader.
   */
  heartbeatGap(ms: number): void
  /** Event loop lag: how late a tick fired. Called for each tick. */
  stall(ms: number): void
  /**
   * `peer`: the other side, 0 when there is none (`built`). `bytes` and `ms` are those of this
   * event, 0 where they are not known.
   */
  snapshot(event: SnapshotEvent, peer: NodeId, bytes: number, ms: number): void
  /** The role, leader (0 if unknown) or term changed. Also called once at startup. */
  leaderChanged(role: Role, lead: NodeId, term: number): void
  /** This node campaigns, because the leader was unresponsive or an election had no winner. */
  electionTimeout(term: number): void
  /** A write failed because the disk is full; none of it was stored. */
  diskFull(): void
}

const noop = (): void => undefined

/** An observer that ignores all events. */
export const noObserver: DriverObserver = {
  fsync: noop,
  applied: noop,
  proposed: noop,
  proposal: noop,
  heartbeatGap: noop,
  stall: noop,
  snapshot: noop,
  leaderChanged: noop,
  electionTimeout: noop,
  diskFull: noop,
}

/** An observer that calls `first`, then `second`. Their bugs do not reach Raft. */
export function combineObservers(first: DriverObserver, second: DriverObserver): DriverObserver {
  const both = (name: keyof DriverObserver) =>
    contained({ operation: 'observing Raft' }, (...args: unknown[]) => {
      Reflect.apply(first[name], first, args)
      Reflect.apply(second[name], second, args)
    })
  const names = Object.keys(noObserver) as (keyof DriverObserver)[]
  return { ...noObserver, ...Object.fromEntries(names.map(name => [name, both(name)])) }
}
