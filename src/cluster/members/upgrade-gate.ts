/**
 * Refuses, with `upgrade-pending`, every change that a member with an older fnd would misread. Both
 * the node that receives a request and the leader check, because either may be the older one.
 */

import { FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import type { TryStart } from '../../exec/instances/trial.ts'
import {
  bundleFeatures,
  readBundleCode,
  webServer,
  webServices,
} from '../../store/bundles/features.ts'
import type { Store } from '../../store/replica.ts'
import { commandVersion } from '../../store/state/codec.ts'
import type { Command } from '../../store/state/commands.ts'
import { type Feature, featuresOf, newImagesOf } from '../../store/state/features.ts'
import type { State } from '../../store/state/state.ts'
import type { Bundles as BundlesPort } from '../files/bundle-port.ts'
import type { ReplicatedBundles } from '../files/bundles.ts'
import type { ClusterPeers } from '../link/peers.ts'
import type { ReadConsistency } from '../read-consistency.ts'
import { outdatedNodes, upgradeRefusal } from './upgrade.ts'

export interface UpgradeGateDeps {
  readonly clock: TimerClock
  readonly store: Store
  readonly peers: Pick<ClusterPeers, 'states'>
  readonly replicator: ReplicatedBundles
  readonly readBarrier: Pick<ReadConsistency, 'linearize'>
}

/** How long a change waits for the leader to raise the version once all nodes are upgraded. */
const raiseMsMax = 10_000
const pollMs = 10
const bundlePrefix = 'bundle:'

export class UpgradeGate {
  readonly #deps: UpgradeGateDeps

  constructor(deps: UpgradeGateDeps) {
    this.#deps = deps
  }

  /** Every member supports all of this node's features, so no change needs a check. */
  get isOpen(): boolean {
    return this.#deps.store.state.clusterVersion() >= commandVersion
  }

  /** Calls `propose` if the command passes. */
  propose<T>(command: Command, propose: (command: Command) => Promise<T>): Promise<T> {
    return this.isOpen ? propose(command) : this.#checkAndPropose(command, propose)
  }

  /** The API's state, whose changes pass this gate on their way to the leader. */
  stateWith(forward: State['propose']): State {
    return {
      ...this.#deps.store.state,
      propose: command => this.propose(command, forward),
      checkUpgrade: commands => this.check(commands),
    }
  }

  /** Rejects unless all members support the commands and the code that they deploy. */
  async check(commands: readonly Command[]): Promise<void> {
    const { state } = this.#deps.store
    const features = commands.flatMap(command => featuresOf(command, state))
    for (const image of new Set(commands.flatMap(command => newImagesOf(command, state)))) {
      if (!image.startsWith(bundlePrefix)) continue
      features.push(...(await this.#featuresOfBundle(image.slice(bundlePrefix.length))))
    }
    await this.require(features)
  }

  /** Rejects unless all members support the features. */
  async require(features: readonly Feature[]): Promise<void> {
    const { clock, store, readBarrier } = this.#deps
    const needed = features.reduce((max, { since }) => Math.max(max, since), 0)
    const isMet = () => store.state.clusterVersion() >= needed
    if (isMet()) return
    await readBarrier.linearize()
    const isDecided = () => isMet() || outdatedNodes(needed, this.#nodes()).length > 0
    await pollUntil(clock, isDecided, { pollMs, timeoutMs: raiseMsMax })
    const clusterVersion = store.state.clusterVersion()
    const refusal = upgradeRefusal(features, { clusterVersion, nodes: this.#nodes() })
    if (refusal !== undefined) throw refusal
  }

  /** The API's bundles. An upload is checked before it is copied, which older nodes may refuse. */
  get bundles(): BundlesPort {
    const { store, replicator } = this.#deps
    const check = async (hash: string) => this.require(await this.#featuresOfBundle(hash))
    return {
      trees: store.bundles.trees,
      get: hash => replicator.get(hash),
      fetch: hash => replicator.ensure(hash),
      tar: hash => replicator.tar(hash),
      put: async (hash, body, limits) => {
        if (!this.isOpen) {
          await store.bundles.put(hash, body, limits)
          await check(hash)
        }
        return replicator.put(hash, body, limits)
      },
      checkTreeSupport: () => this.require([webServices]),
      putTree: async (hash, frames, limits) => {
        if (this.isOpen) return replicator.putTree(hash, frames, limits)
        const missing = await store.bundles.putTree(hash, frames, limits)
        if (missing.ids.length > 0) return missing
        await check(hash)
        return replicator.putTree(hash, [], limits)
      },
      confirm: async hash => {
        if (!this.isOpen && replicator.get(hash) !== undefined) {
          // A response to HEAD has no body, so make the client upload and get the error then.
          const features = await this.#featuresOfBundle(hash)
          if (features.some(({ since }) => since > store.state.clusterVersion())) return false
        }
        return replicator.confirm(hash)
      },
    }
  }

  /** Wraps the trial start of a deploy: only a start shows that a program is a web server. */
  guardTrial(tryStart: TryStart): TryStart {
    return async (...args) => {
      const trial = await tryStart(...args)
      if (trial.servesHttp) await this.require([webServer])
      return trial
    }
  }

  async #checkAndPropose<T>(command: Command, propose: (command: Command) => Promise<T>) {
    await this.check([command])
    return propose(command)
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

  async #featuresOfBundle(hash: string): Promise<Feature[]> {
    try {
      const { dir, manifest } = await this.#deps.replicator.ensure(hash)
      return bundleFeatures(await readBundleCode(dir, manifest))
    } catch (error) {
      // A function may name a bundle that is uploaded, and checked, later.
      if (error instanceof FndError && error.code === 'bundle-not-found') return []
      throw error
    }
  }
}
