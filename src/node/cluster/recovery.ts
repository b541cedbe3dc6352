/** Wires the fence between a recovered cluster and the members of the one that it replaced. */

import type { StartError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { formatAddress } from '../../base/parse/address.ts'
import type { ClusterCa } from '../../cluster/join/ca.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import type { ClusterPeers } from '../../cluster/link/peers.ts'
import { Fence } from '../../cluster/recovery/fence.ts'
import type { Config } from '../../config/config.ts'
import type { Store } from '../../store/replica.ts'

export function openFence(deps: {
  readonly config: Config
  readonly log: Logger
  readonly store: Store
  readonly ca: ClusterCa
  readonly peers: ClusterPeers
  readonly handlers: PeerHandlerRegistry
  /** Called when this node must stop, because a recovered cluster has replaced its own. */
  readonly onExpelled: (reason: StartError) => void
}): Fence {
  const { config, log, store, ca, peers, handlers, onExpelled } = deps
  let recoveries = store.state.recoveries()
  store.onTable('recoveries', () => {
    recoveries = store.state.recoveries()
  })
  const fence = new Fence({
    dataDir: config.dataDir,
    nodeId: store.identity.nodeId,
    credentials: () => ca.credentials,
    recoveries: () => recoveries,
    seeds: () => (store.member.lead === 0 ? config.cluster.join.map(formatAddress) : []),
    peers,
    stop: onExpelled,
    log,
  })
  handlers.register(fence.handlers())
  return fence
}
