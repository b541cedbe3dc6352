/** Holds calls while this node's state may be stale, so that none is routed by outdated rows. */

import { FndError } from '../base/errors.ts'
import { SingleFlight } from '../base/serial.ts'
import { pollUntil, resolvesWithin, withTimeout } from '../base/time/wait.ts'
import type { WipeDetector } from '../cluster/members/data-directory/wipe-detector.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import { isOnlyVoter } from '../raft/core/voters.ts'
import type { CatchUp } from './catch-up.ts'

interface CatchUpCluster extends ClusterParts {
  readonly wipe: WipeDetector
  readonly wasMember: boolean
}

interface LoadReports {
  waitForLoadReports(): Promise<void>
}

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
  /**
   * Resolves when this node has caught up after its start, and knows its peers' instances. It also
   * resolves if a former member reaches no majority, which then serves from the state that it has.
   */
  readonly current: Promise<void>
  readonly #cluster: CatchUpCluster
  readonly #balancing: LoadReports
  #isCurrent = false
  /** One read at a time serves all waiting calls, but only those that arrived before it began. */
  readonly #reads = new SingleFlight(() => this.#read())

  constructor(cluster: CatchUpCluster, balancing: LoadReports) {
    this.#cluster = cluster
    this.#balancing = balancing
    this.current = this.#start(connectMsMax.ready).then(() => {
      this.#isCurrent = true
    })
    if (this.isSingle) return
    // `current` fails for the same reasons, and `NodeLifecycle` reports that.
    const caughtUp = this.#start(connectMsMax.call).catch(() => undefined)
    this.starting = withTimeout(cluster.clock, caughtUp, holdMsMax).then(() => {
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
      if (await resolvesWithin(this.#cluster.clock, this.#reads.runFresh(), holdMsMax)) return
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
    }
    throw new FndError('catching-up')
  }

  async #start(connectMs: number): Promise<void> {
    const { clock, readBarrier, peers, wasMember } = this.#cluster
    // Before its connections are up, a node would conclude that there is no majority.
    const haveConnected = () =>
      peers.states().every(one => one.isConnected || one.problem !== undefined)
    await pollUntil(clock, haveConnected, { pollMs, timeoutMs: connectMs })
    const hasPeer = peers.states().some(peer => peer.isConnected)
    if (hasPeer || !wasMember) await readBarrier.current(wasMember)
    await this.#balancing.waitForLoadReports()
  }

  async #read(): Promise<void> {
    await this.#cluster.readBarrier.linearize()
    if (!this.#isCurrent) await this.#balancing.waitForLoadReports()
  }
}
