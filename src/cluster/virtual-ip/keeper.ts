/**
 * Competes for the lease on the virtual IP, and holds the address while this node has it.
 *
 * Every node has a `Grantor`, which promises the address to one node at a time. A ready node that
 * finds the address free sends a claim to all peers, and holds the lease once a majority of the
 * voters has granted it. It renews the lease by repeating the claim at each tick. Without such a
 * majority it drops the address, and when it is no longer ready it hands it over. Raft and the disk
 * take no part. The `AddressDriver` does the work of adding and removing the address.
 */

import { ignoreOperational } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { Peers } from '../link/types.ts'
import type { AddressDriver, AwaitingPorts } from './driver.ts'
import { claimMethod, type LocalClaimant, releaseMethod } from './grants.ts'
import {
  type Claim,
  Claimant,
  type Grantor,
  rankOf,
  ticksPerLease,
  type Voters,
  yieldsTo,
} from './lease.ts'

export interface KeeperDeps {
  readonly nodeId: NodeId
  readonly addresses: readonly string[]
  readonly leaseMs: number
  readonly grantor: Grantor
  readonly driver: AddressDriver
  readonly peers: Pick<Peers, 'call' | 'states'>
  readonly conf: () => Voters
  readonly isReady: () => boolean
  readonly awaitingPorts: AwaitingPorts
  readonly log: Logger
}

/** Backoff after a failure, which lets other nodes try and spares a cloud's API. */
const retryMs = { first: 2000, max: 30_000 } as const
/** A node makes no new attempt while another holds the address, so its warning has to expire. */
const failureShownMs = 10 * 60_000
/**
 * A node without peers may be a member of another cluster that lost its data. Its old peers redial
 * every second and then make it unready, so it leaves them this long before it claims the address.
 */
const aloneWaitMs = 3000
const pollMs = 10

export class Keeper implements LocalClaimant, Disposable {
  readonly #deps: KeeperDeps
  readonly #claimant: Claimant
  readonly #timer: Timer
  /** Peers that have not responded to the last claim. */
  readonly #awaited = new Set<NodeId>()
  /** Exists from winning the lease until losing it. */
  #tenure: { isActive: boolean; handOver?: Promise<void> } | undefined
  #failure: { readonly warning: Warning; readonly atMs: number; readonly count: number } | undefined
  #isRetired = false
  readonly #firstClaimMs: number
  #heldMs: number
  /** Whether clients should be asked to close their connections. */
  isHandingOver = false

  constructor(deps: KeeperDeps) {
    this.#deps = deps
    this.#claimant = new Claimant(deps.leaseMs)
    this.#firstClaimMs = performance.now() + (this.#isAlone ? aloneWaitMs : 0)
    this.#heldMs = this.#firstClaimMs
    this.#timer = setInterval(() => this.#tick(), deps.leaseMs / ticksPerLease)
  }

  /** Hands the address over permanently. Resolves when another node has it, or none claims it. */
  async retire(): Promise<void> {
    this.#isRetired = true
    await this.#handOver()
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
    this.#isRetired = true
    if (this.#claimant.phase !== 'waiting') this.#release(0)
  }

  onClaim(from: NodeId, claim: Claim): void {
    if (yieldsTo(this.#deps.nodeId, this.#claimant.phase, from, claim)) this.#release(0)
  }

  onRelease(): void {
    if (this.#claimant.phase === 'waiting') this.#tick()
  }

  problems(): Warning[] {
    const { addresses, driver, grantor, leaseMs } = this.#deps
    const nowMs = performance.now()
    const isRecent = nowMs - (this.#failure?.atMs ?? 0) < failureShownMs
    const found = [driver.unavailableReason(), isRecent ? this.#failure?.warning : undefined]
    const holder = grantor.holder(nowMs)
    if (holder !== undefined && holder.addresses.join() !== addresses.join()) {
      found.push({
        code: 'virtual-ip-mismatch',
        message:
          `its --virtual-ip is "${addresses.join()}", but node ${holder.from} holds ` +
          `"${holder.addresses.join()}"`,
        hint: 'give all nodes the same --virtual-ip',
      })
    }
    if (holder === undefined && nowMs - this.#heldMs > 3 * leaseMs) {
      found.push({
        code: 'virtual-ip-unheld',
        message: 'no node holds the virtual IP',
        hint:
          'it needs a ready node with --virtual-ip (see /readyz there) that reaches a majority ' +
          'of the voters, and those must run a release that has --virtual-ip',
      })
    }
    return found.filter(warning => warning !== undefined)
  }

  #tick(): void {
    const { grantor, nodeId } = this.#deps
    const nowMs = performance.now()
    if (grantor.holder(nowMs) !== undefined) this.#heldMs = nowMs
    if (this.#claimant.phase === 'holding' && !this.#isEligible()) void this.#handOver()
    this.#step(grantor.isFreeFor(nodeId, nowMs))
    if (this.#claimant.phase !== 'waiting') this.#claim()
  }

  get #isAlone(): boolean {
    return this.#deps.peers.states().length === 0
  }

  #isEligible(): boolean {
    if (this.#isAlone && performance.now() < this.#firstClaimMs) return false
    const { isReady, driver } = this.#deps
    return !this.#isRetired && isReady() && driver.unavailableReason() === undefined
  }

  #step(isFree: boolean): void {
    const { nodeId, grantor, driver, conf, peers, log } = this.#deps
    const before = this.#claimant.phase
    const connected = peers.states().flatMap(({ id, isConnected }) => (isConnected ? id : []))
    const phase = this.#claimant.step({
      nowMs: performance.now(),
      conf: conf(),
      isEligible: isFree && this.#isEligible(),
      isFree,
      rank: rankOf(nodeId, connected, grantor.lastGrantee),
      random: Math.random(),
    })
    if (phase === 'holding') {
      if (this.#tenure === undefined) void this.#acquire()
      else if (this.#tenure.isActive) this.#failIf(driver.renew())
    } else if (before === 'holding') {
      log.warn('gave up the virtual IP: a majority of the voters did not renew the lease')
      this.#dropAddress()
    } else if (before === 'claiming' && phase === 'waiting') this.#sendRelease()
  }

  #claim(): void {
    const { nodeId, grantor, peers, leaseMs, addresses } = this.#deps
    const sentMs = performance.now()
    const claim = { sentMs, leaseMs, addresses, isActive: this.#tenure?.isActive === true }
    const granted = (by: NodeId) => {
      this.#claimant.granted(by, sentMs)
      if (this.#claimant.phase === 'claiming') this.#step(true)
    }
    for (const { id, isConnected } of peers.states()) {
      if (!isConnected || this.#awaited.has(id)) continue
      this.#awaited.add(id)
      void claimMethod
        .call(peers, id, claim)
        .catch(ignoreOperational)
        .then(isGranted => {
          this.#awaited.delete(id)
          if (isGranted === true) granted(id)
        })
    }
    if (grantor.claim(nodeId, claim, sentMs)) granted(nodeId)
  }

  async #acquire(): Promise<void> {
    const { driver, addresses, log } = this.#deps
    const tenure = { isActive: false }
    this.#tenure = tenure
    const failure = await driver.acquire(this.#isAlone)
    if (this.#tenure !== tenure) return
    if (failure !== undefined) return this.#failIf(failure)
    tenure.isActive = true
    this.#failure = undefined
    log.info({ addresses }, 'this node holds the virtual IP')
    this.#claim()
  }

  #failIf(warning: Warning | undefined): void {
    if (warning === undefined) return
    this.#deps.log.error({ reason: warning.message }, 'this node cannot hold the virtual IP')
    const count = (this.#failure?.count ?? 0) + 1
    this.#failure = { warning, count, atMs: performance.now() }
    this.#release(backoffMs(count, retryMs.first, retryMs.max))
  }

  #handOver(): Promise<void> {
    const tenure = this.#tenure
    if (tenure === undefined) return Promise.resolve()
    const { driver, leaseMs, awaitingPorts, log } = this.#deps
    tenure.handOver ??= (async () => {
      this.isHandingOver = true
      await driver.drain(awaitingPorts)
      if (this.#tenure === tenure) this.#release(leaseMs)
      log.info('released the virtual IP')
      await this.#untilTakenOver()
      this.isHandingOver = false
    })()
    return tenure.handOver
  }

  /** With a command, the address routes to this node until the successor's command is done. */
  async #untilTakenOver(): Promise<void> {
    const { grantor, driver, leaseMs, peers } = this.#deps
    const startMs = performance.now()
    // A node that has just started makes no claim for the time of one lease.
    let claimedMs = startMs + leaseMs
    while (peers.states().some(({ isConnected }) => isConnected)) {
      const nowMs = performance.now()
      if (grantor.grantee(nowMs) !== undefined) claimedMs = nowMs
      const isLate = nowMs > Math.min(claimedMs, startMs + driver.acquireMsMax) + leaseMs
      if (isLate || grantor.holder(nowMs) !== undefined) return
      await Bun.sleep(pollMs)
    }
  }

  #release(pauseMs: number): void {
    this.#dropAddress()
    this.#claimant.release(performance.now(), pauseMs)
    this.#sendRelease()
  }

  #dropAddress(): void {
    if (this.#tenure !== undefined) this.#deps.driver.release()
    this.#tenure = undefined
  }

  #sendRelease(): void {
    const { nodeId, grantor, peers } = this.#deps
    const nowMs = performance.now()
    grantor.release(nodeId, nowMs)
    for (const { id, isConnected } of peers.states()) {
      if (isConnected) void releaseMethod.call(peers, id, nowMs).catch(ignoreOperational)
    }
  }
}
