/** Opens the peer port. */

import { StartError } from '../base/errors.ts'
import { type Address, formatAddress } from '../base/parse/address.ts'
import { version } from '../base/version.ts'
import type { Config } from '../config/config.ts'
import type { Store } from '../store/replica.ts'
import { commandVersion } from '../store/state/codec.ts'
import type { ClusterCa } from './join/ca.ts'
import { ClusterPeers, type PeerEvents } from './link/peers.ts'
import type { PeerHandlers } from './link/types.ts'
import { countStart } from './members/data-directory/own-directory.ts'

export function listenToPeers(deps: {
  readonly config: Config
  readonly store: Pick<Store, 'identity'>
  readonly ca: ClusterCa
  readonly handlers: PeerHandlers
  readonly events: PeerEvents
  /** The port to bind. */
  readonly port: number
  /** The address to advertise. Port 0 stands for the port that was bound. */
  readonly ownAddress: Address
}): ClusterPeers {
  const { config, store, ca, handlers, events, port, ownAddress } = deps
  const { host } = config.cluster.peerListen
  try {
    return new ClusterPeers({
      clusterId: store.identity.clusterId,
      nodeId: store.identity.nodeId,
      commandVersion,
      version,
      handlers,
      events,
      host,
      port,
      groupId: 1,
      incarnation: crypto.randomUUID(),
      starts: countStart(config.dataDir),
      credentials: ca.credentials,
      advertise: bound => formatAddress({ host: ownAddress.host, port: ownAddress.port || bound }),
      wallMs: () => Date.now(),
      random: () => Math.random(),
    })
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw cause
    const address = formatAddress({ host, port })
    throw new StartError(`The peer port ${address} is in use. Choose another with --peer-listen.`, {
      cause,
    })
  }
}
