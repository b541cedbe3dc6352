/** Holds calls while this node's state may be stale, so that none is routed by outdated rows. */

import { FndError } from '../base/errors.ts'
import type { PeerStatus } from '../cluster/link/peers.ts'
import type { CatchUp } from '../gateway/catch-up.ts'
import { isOnlyVoter } from '../raft/core/voters.ts'
import type { BalancerNode } from './balancer.ts'
import type { ClusterNode } from './cluster/cluster.ts'

/** The longest that a call is held, after a start or because its function is not found. */
const holdMsMax = 3000
/**
 * How long to wait for a peer that neither accepts nor refuses a connection, such as a machine that
 * is switched off. `/readyz` can afford to wait longer than a call.
 */
const connectMsMax = { call: 750, ready: 3000 }
const pollMs = 10

export class NodeCatchUp implements CatchUp {
  starting: Promise<void> | undefined
  /** Resolves when this node has caught up after its start, and knows its peers' instances. */
  readonly current: Promise<void>
  readonly #cluster: ClusterNode
  readonly #balancing: BalancerNode
  #isCurrent = false
  #running: Promise<void> | undefined
  #next: Promise<void> | undefined

  constructor(cluster: ClusterNode, balancing: BalancerNode) {
    this.#cluster = cluster
    this.#balancing = balancing
    this.current = this.#start(connectMsMax.ready).then(() => {
      this.#isCurrent = true
    })
    if (this.isSingle) return
    // `current` fails for the same reasons, and `Lifecycle` reports that.
    const caughtUp = this.#start(connectMsMax.call).catch(() => undefined)
    this.starting = within(holdMsMax, caughtUp).then(() => {
      this.starting = undefined
    })
  }

  /** A single node has applied its whole log before it listens. */
  get isSingle(): boolean {
    const { member, identity } = this.#cluster.store
    const { confState } = member.status()
    return isOnlyVoter(confState, identity.nodeId) && confState.learners.length === 0
  }

  async confirm(): Promise<void> {
    this.#cluster.wipe.throwIfWiped()
    this.#cluster.store.quarantine.throwIfRoutesAreDamaged()
    if (this.isSingle) return
    try {
      if (await within(holdMsMax, this.#readSoon())) return
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
    }
    throw new FndError('catching-up')
  }

  async #start(connectMs: number): Promise<void> {
    const { readBarrier, peers, wasMember } = this.#cluster
    // Before its connections are up, a node would conclude that there is no majority.
    const deadlineMs = performance.now() + connectMs
    while (peers.states().some(isConnecting) && performance.now() < deadlineMs)
      await Bun.sleep(pollMs)
    const hasPeer = peers.states().some(peer => peer.isConnected)
    if (hasPeer || !wasMember) await readBarrier.current(wasMember)
    await this.#balancing.waitForLoadReports()
  }

  /** One read at a time serves all waiting calls, but only those that arrived before it began. */
  #readSoon(): Promise<void> {
    if (this.#running === undefined) {
      this.#running = this.#read().finally(() => {
        this.#running = undefined
      })
      return this.#running
    }
    const again = () => {
      this.#next = undefined
      return this.#readSoon()
    }
    this.#next ??= this.#running.then(again, again)
    return this.#next
  }

  async #read(): Promise<void> {
    await this.#cluster.readBarrier.linearize()
    if (!this.#isCurrent) await this.#balancing.waitForLoadReports()
  }
}

function isConnecting({ isConnected, problem }: PeerStatus): boolean {
  return !isConnected && problem === undefined
}

/** Whether `work` resolved in time. */
async function within(timeoutMs: number, work: Promise<void>): Promise<boolean> {
  const { promise: timedOut, resolve } = Promise.withResolvers<boolean>()
  const timer = setTimeout(resolve, timeoutMs, false)
  try {
    return await Promise.race([work.then(() => true), timedOut])
  } finally {
    clearTimeout(timer)
  }
}
