/** The background work of a member, which is in place before Raft starts. */

import { every } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import { PeerWatch } from '../../cluster/link/peer-watch.ts'
import { Discovery } from '../../cluster/members/discovery.ts'
import { RowGuard } from '../../cluster/repair/row-guard.ts'
import type { ConnectedMember } from './connected-member.ts'
import { openFence } from './recovery.ts'

const peerWatchMs = 1000

/** Keeps the connections to peers possible, and notices a cluster that has replaced this one. */
export function watchPeers(opening: AsyncDisposableStack, node: ConnectedMember): void {
  const { config, log, recorder, store, ca, peers, handlers } = node
  const { directory, problems, stopRequest } = node
  directory.attach(peers)
  ca.scheduleRenewal(
    credentials => peers.renew(credentials),
    error => log.error({ err: error }, "failed to renew this node's peer certificate"),
  )
  const peerWatch = new PeerWatch({
    states: () => peers.states(),
    log,
    rtt: (peer, ms) => recorder.rtt(peer, ms),
    forget: peer => recorder.forgetPeer(peer),
  })
  opening.use(every(systemClock, 'watching peers', peerWatchMs, () => peerWatch.poll()))
  opening.use(
    new Discovery({
      targets: config.cluster.join,
      clusterId: store.identity.clusterId,
      ca: ca.pair.certificate,
      isLeaderless: () => store.member.lead === 0,
      peers,
    }),
  )
  const fence = opening.use(
    openFence({ config, log, store, ca, peers, handlers, onExpelled: stopRequest.resolve }),
  )
  problems.add(() => fence.problems())
  problems.add(() => [node.gate.floorWarning ?? []].flat())
}

/** Looks for damaged rows, and repairs them from a peer. */
export function guardRows(opening: AsyncDisposableStack, node: ConnectedMember): RowGuard {
  const { config, log, store, peers, handlers, onFatal } = node
  const { damage, forward, members, readBarrier, problems } = node
  const rows = opening.use(
    new RowGuard({
      dataDir: config.dataDir,
      store,
      peers,
      handlers,
      log,
      onFatal,
      reports: damage,
      propose: forward,
      transfer: to => members.transfer(to),
      whenApplied: index => readBarrier.atLeast(index),
    }),
  )
  problems.add(() => rows.warnings())
  return rows
}
