/**
 * Decides which node holds the virtual IP. Pure. A node holds it while a majority of the voters
 * renews its lease, and a voter grants the lease to one node at a time. No clocks are compared: the
 * claimant counts from when it sent a claim, and the voter from when it received it.
 */
import * as is from '../../base/shape.ts'
import type { ConfState, NodeId } from '../../raft/core/types.ts'

export type Claim = is.Infer<typeof isClaim>
export const isClaim = is.object({
  /** On the sender's monotonic clock; it orders the claims and releases of that sender. */
  sentMs: is.number,
  leaseMs: is.number,
  /** The sender has the address already. */
  isActive: is.boolean,
  addresses: is.array(is.text),
})

export interface ReceivedClaim extends Claim {
  readonly from: NodeId
  readonly untilMs: number
}

/** The lease as one node grants it. Every node does so, with or without an address of its own. */
export class Grantor {
  readonly #firstGrantMs: number
  #granted: ReceivedClaim | undefined
  #active: ReceivedClaim | undefined

  /** Nothing is granted before `firstGrantMs`, because a restart forgets the last grant. */
  constructor(firstGrantMs: number) {
    this.#firstGrantMs = firstGrantMs
  }

  claim(from: NodeId, claim: Claim, nowMs: number): boolean {
    const received = { ...claim, from, untilMs: nowMs + claim.leaseMs }
    if (claim.isActive) this.#active = received
    if (!this.isFreeFor(from, nowMs)) return false
    this.#granted = received
    return true
  }

  /** Expires the claims that `from` sent up to `sentMs`. */
  release(from: NodeId, sentMs: number): void {
    const expire = (claim: ReceivedClaim | undefined) =>
      claim?.from === from && claim.sentMs <= sentMs ? { ...claim, untilMs: 0 } : claim
    this.#granted = expire(this.#granted)
    this.#active = expire(this.#active)
  }

  isFreeFor(node: NodeId, nowMs: number): boolean {
    return nowMs >= this.#firstGrantMs && (this.grantee(nowMs) ?? node) === node
  }

  grantee(nowMs: number): NodeId | undefined {
    return unexpired(this.#granted, nowMs)?.from
  }

  /** The last claim of the node that has the address. */
  holder(nowMs: number): ReceivedClaim | undefined {
    return unexpired(this.#active, nowMs)
  }

  /** The node that was granted the lease last, even if it has expired. */
  get lastGrantee(): NodeId | undefined {
    return this.#granted?.from
  }
}

function unexpired(claim: ReceivedClaim | undefined, nowMs: number): ReceivedClaim | undefined {
  return claim !== undefined && nowMs < claim.untilMs ? claim : undefined
}

export type Voters = Pick<ConfState, 'voters' | 'votersOutgoing'>

export interface ClaimantInput {
  readonly nowMs: number
  readonly conf: Voters
  /** This node is ready and able to take the address. */
  readonly isEligible: boolean
  /** This node's own `Grantor` would grant it the lease. */
  readonly isFree: boolean
  /** How many ticks this node leaves to other claimants. */
  readonly rank: number
  /** Uniform in [0, 1). */
  readonly random: number
}

/**
 * `waiting`: another node has the lease, or this one may not claim it. `claiming`: it asks for the
 * lease. `holding`: it has the lease, and renews it.
 */
export type Phase = 'waiting' | 'claiming' | 'holding'

export const ticksPerLease = 8
/** The holder gives up so many ticks before the voters do: one to notice, one as a margin. */
const marginTicks = 2
const claimTicks = 4

/** The lease as one node competes for it. */
export class Claimant {
  readonly #leaseMs: number
  readonly #tickMs: number
  /** By node, when the newest claim that it granted was sent. */
  readonly #grants = new Map<NodeId, number>()
  #phase: Phase = 'waiting'
  /** While waiting, since when the lease is free; while claiming, when that began. */
  #sinceMs: number | undefined
  #releasedMs = Number.NEGATIVE_INFINITY
  #notBeforeMs = 0

  constructor(leaseMs: number) {
    this.#leaseMs = leaseMs
    this.#tickMs = leaseMs / ticksPerLease
  }

  get phase(): Phase {
    return this.#phase
  }

  granted(by: NodeId, sentMs: number): void {
    if (sentMs > this.#releasedMs) this.#grants.set(by, sentMs)
  }

  /** Returns the new phase. A change to `waiting` must be followed by a release to all nodes. */
  step(input: ClaimantInput): Phase {
    const { nowMs, conf, isEligible, isFree, rank, random } = input
    if (this.#phase === 'waiting') {
      const mayClaim = isEligible && isFree && nowMs >= this.#notBeforeMs
      this.#sinceMs = mayClaim ? (this.#sinceMs ?? nowMs) : undefined
      const isDue = this.#sinceMs !== undefined && nowMs >= this.#sinceMs + rank * this.#tickMs
      if (isDue) this.#beginClaim(nowMs)
    } else if (this.#hasMajority(conf, nowMs)) {
      // A holder that is no longer eligible keeps the lease until it has handed the address over.
      this.#phase = 'holding'
    } else if (this.#phase === 'holding') this.#beginClaim(nowMs)
    else if (!isEligible || nowMs >= (this.#sinceMs ?? 0) + claimTicks * this.#tickMs) {
      this.release(nowMs, this.#leaseMs * (0.5 + random))
    }
    return this.#phase
  }

  /** Gives up the lease or the claim to it, and makes no new claim for `pauseMs`. */
  release(nowMs: number, pauseMs: number): void {
    this.#phase = 'waiting'
    this.#sinceMs = undefined
    this.#grants.clear()
    this.#releasedMs = nowMs
    this.#notBeforeMs = nowMs + pauseMs
  }

  #beginClaim(nowMs: number): void {
    this.#phase = 'claiming'
    this.#sinceMs = nowMs
  }

  #hasMajority({ voters, votersOutgoing }: Voters, nowMs: number): boolean {
    const oldestMs = nowMs - this.#leaseMs + marginTicks * this.#tickMs
    const grants = (id: NodeId) => (this.#grants.get(id) ?? oldestMs) > oldestMs
    const agrees = (half: readonly NodeId[]) => half.filter(grants).length > half.length / 2
    return agrees(voters) && (votersOutgoing.length === 0 || agrees(votersOutgoing))
  }
}

/** Two claimants could block each other, so one withdraws: the holder wins, then the lower id. */
export function yieldsTo(self: NodeId, phase: Phase, from: NodeId, claim: Claim): boolean {
  return phase === 'claiming' && (claim.isActive || from < self)
}

/** Nodes claim in the order of their ids, without waiting for the one that had the lease. */
export function rankOf(self: NodeId, peers: readonly NodeId[], last: NodeId | undefined): number {
  return last === self ? 0 : peers.filter(id => id < self && id !== last).length
}
