/**
 * Refuses, with `upgrade-pending`, every change that a member with an older fnd would misread. Both
 * the node that receives a request and the leader check, because either may be the older one. Below
 * the floor, it lets only changes of membership pass.
 */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import { floor } from '../../model/floor.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { Store } from '../../store/replica.ts'
import { commandVersion } from '../../store/state/codec.ts'
import type { Command } from '../../store/state/commands.ts'
import { type Feature, featuresOf } from '../../store/state/features.ts'
import type { State } from '../../store/state/state.ts'
import type { ClusterPeers } from '../link/peers.ts'
import type { ReadConsistency } from '../read-consistency.ts'
import { belowFloorWarning, isOnlyMember, outdatedNodes, upgradeRefusal } from './upgrade.ts'

export interface UpgradeGateDeps {
  readonly clock: TimerClock
  readonly store: Store
  readonly peers: Pick<ClusterPeers, 'states'>
  readonly readBarrier: Pick<ReadConsistency, 'linearize'>
}

/** How long a change waits for the leader to raise the version once all nodes are upgraded. */
const raiseMsMax = 10_000
const pollMs = 10

export class UpgradeGate {
  readonly #deps: UpgradeGateDeps

  constructor(deps: UpgradeGateDeps) {
    this.#deps = deps
  }

  /** Every member supports all of this node's features, so no change needs a check. */
  get isOpen(): boolean {
    return this.#deps.store.state.clusterVersion() >= commandVersion
  }

  /** True for the data of an older release, and for a new node that has not caught up. */
  get isBelowFloor(): boolean {
    return this.#deps.store.state.clusterVersion() < floor.commandVersion
  }

  /** Calls `listener` once, as soon as the cluster is at the floor or above it. */
  whenAtFloor(listener: () => void): void {
    let isCalled = false
    const check = () => {
      if (isCalled || this.isBelowFloor) return
      isCalled = true
      listener()
    }
    check()
    if (!isCalled) this.#deps.store.onTable('cluster-versions', check)
  }

  /** Names the members that keep the cluster below the floor. Undefined if there are none. */
  get floorWarning(): Warning | undefined {
    return this.isBelowFloor ? belowFloorWarning(this.#nodes()) : undefined
  }

  /** A cluster of one node needs nobody's consent, so it takes no change before its migration. */
  get isRaiseOverdue(): boolean {
    const { store } = this.#deps
    if (this.isOpen) return false
    const view = { conf: store.member.status().confState, nodes: store.state.nodes() }
    return isOnlyMember(store.identity.nodeId, view)
  }

  /** Raises the version of a cluster of one node, without waiting for the autopilot. */
  async raiseIfAlone(): Promise<void> {
    if (!this.isRaiseOverdue) return
    // An entry that has not been applied yet may add a member.
    await this.#deps.readBarrier.linearize()
    if (!this.isRaiseOverdue) return
    await this.#deps.store.state.proposeLocally({
      type: 'cluster.version',
      version: commandVersion,
    })
  }

  /** Calls `propose` if the command passes. */
  propose<T>(command: Command, propose: (command: Command) => Promise<T>): Promise<T> {
    if (this.isOpen || isMembershipCommand(command)) return propose(command)
    return this.check([command]).then(() => propose(command))
  }

  /** The API's state, whose changes pass this gate on their way to the leader. */
  stateWith(forward: State['propose']): State {
    return {
      ...this.#deps.store.state,
      propose: command => this.propose(command, forward),
      checkUpgrade: commands => this.check(commands),
    }
  }

  /** Rejects unless all members support the commands. */
  check(commands: readonly Command[]): Promise<void> {
    return this.require(commands.flatMap(command => featuresOf(command, this.#deps.store.state)))
  }

  /** Rejects unless the cluster has reached the floor, and all members support the features. */
  async require(features: readonly Feature[]): Promise<void> {
    const { clock, store, readBarrier } = this.#deps
    // A full disk must not keep a deletion from freeing space.
    await this.raiseIfAlone().catch(ignoreOperational)
    const needed = features.reduce<number>(
      (max, { since }) => Math.max(max, since),
      floor.commandVersion,
    )
    const isMet = () => store.state.clusterVersion() >= needed
    if (isMet()) return
    await readBarrier.linearize()
    const isDecided = () => isMet() || outdatedNodes(needed, this.#nodes()).length > 0
    await pollUntil(clock, isDecided, { pollMs, timeoutMs: raiseMsMax })
    if (this.isBelowFloor) throw new FndError('upgrade-incomplete')
    const clusterVersion = store.state.clusterVersion()
    const refusal = upgradeRefusal(features, { clusterVersion, nodes: this.#nodes() })
    if (refusal !== undefined) throw refusal
  }

  /** The rows, with the versions that nodes run now: a restarted node updates its row later. */
  #nodes() {
    const { store, peers } = this.#deps
    const connected = peers.states().filter(peer => peer.isConnected)
    const running = new Map(connected.map(peer => [peer.id, peer.commandVersion]))
    running.set(store.identity.nodeId, commandVersion)
    return store.state
      .nodes()
      .map(node => ({ ...node, commandVersion: running.get(node.id) ?? node.commandVersion }))
  }
}

/** Every release understands these, and a cluster needs them to reach the floor. */
function isMembershipCommand({ type }: Command): boolean {
  return type.startsWith('node.') || type === 'cluster.version'
}
