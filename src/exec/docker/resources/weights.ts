/**
 * Gives apps about equal CPU weights. Docker has a weight for each container only, so an app's
 * weight is divided among its containers that are not paused. A parent cgroup for each app would be
 * exact, but would escape the limits of a parent that the operator has set for the daemon.
 */

import { every } from '../../../base/faults.ts'
import { systemClock } from '../../../base/time/clock.ts'

export interface Weighted {
  readonly isActive: boolean
  /** Resolves even if the daemon refuses. */
  setCpuShares(shares: number): Promise<void>
}

interface Member {
  shares: number
  /** Undefined while the container is being created. */
  container?: Weighted
}

export interface Weight {
  /** The weight with which to create the container. */
  readonly shares: number
  attach(container: Weighted): void
  release(): void
}

/** Docker's default for one container, and the kernel's minimum. */
const appShares = 1024
const sharesMin = 2
const rebalanceMs = 2000
/**
 * An update makes the daemon run a program, so small differences are tolerated, and each round
 * makes only a few updates.
 */
const tolerance = 1.25
const updatesMax = 8

export class ContainerWeights implements Disposable {
  readonly #apps = new Map<string, Set<Member>>()
  #timer: Disposable | undefined
  #isRebalancing = false

  add(appId: string): Weight {
    this.#timer ??= every(systemClock, 'container weights', rebalanceMs, () => this.rebalance())
    const members = this.#apps.getOrInsert(appId, new Set())
    const member: Member = { shares: 0 }
    members.add(member)
    member.shares = fairShares(members)
    return {
      shares: member.shares,
      attach: container => {
        member.container = container
      },
      release: () => {
        if (members.delete(member) && members.size === 0) this.#apps.delete(appId)
        if (this.#apps.size === 0) this[Symbol.dispose]()
      },
    }
  }

  /** Corrects the weights that are furthest from their share. */
  async rebalance(): Promise<void> {
    if (this.#isRebalancing) return
    this.#isRebalancing = true
    try {
      const updates = [...this.#apps.values()].flatMap(updatesOf).sort((a, b) => b.ratio - a.ratio)
      for (const { member, shares } of updates.slice(0, updatesMax)) {
        member.shares = shares
        await member.container?.setCpuShares(shares)
      }
    } finally {
      this.#isRebalancing = false
    }
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]()
    this.#timer = undefined
  }
}

function fairShares(members: ReadonlySet<Member>): number {
  const active = [...members].filter(({ container }) => container?.isActive !== false)
  return Math.max(sharesMin, Math.round(appShares / Math.max(1, active.length)))
}

function updatesOf(members: ReadonlySet<Member>) {
  const shares = fairShares(members)
  return [...members].flatMap(member => {
    const ratio = Math.max(member.shares / shares, shares / member.shares)
    return member.container?.isActive && ratio > tolerance ? [{ member, shares, ratio }] : []
  })
}
