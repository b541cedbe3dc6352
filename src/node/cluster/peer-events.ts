/** What a member does when a peer connects, sends messages or refuses it. */

import { StartError } from '../../base/errors.ts'
import { reportFault } from '../../base/faults.ts'
import type { JoinServer } from '../../cluster/join/server.ts'
import type { ClusterPeers, PeerEvents } from '../../cluster/link/peers.ts'
import {
  CopyDetector,
  lostEntries,
  rolledBackMessage,
} from '../../cluster/members/data-directory/copied-directory.ts'
import { markRolledBack } from '../../cluster/members/data-directory/own-directory.ts'
import type { Members } from '../../cluster/members/members.ts'
import { type LocalMember, removedMessage } from './local-member.ts'

/**
 * Parts that are built after the event handlers, because the peer port needs the handlers first.
 */
interface PeerEventTargets {
  readonly peers: () => ClusterPeers
  readonly joins: () => JoinServer
  readonly members: () => Members
}

export function makePeerEvents(local: LocalMember, later: PeerEventTargets): PeerEvents {
  const { config, log, store, directory, problems, wipe, stopRequest, onTakesCalls } = local
  const { member } = store
  const { nodeId } = store.identity
  const hadLeft = store.state.node(nodeId)?.state === 'leaving'
  const copies = new CopyDetector({
    processOf: id => later.peers().processOf(id),
    monotonicMs: () => performance.now(),
  })
  problems.addForCluster(() => copies.warnings())
  let rolledBack: Promise<void> | undefined
  const stopAsRolledBack = (message: string) => {
    rolledBack ??= markRolledBack(config.dataDir, message).then(stopRequest.resolve)
  }

  return {
    messages: (_from, messages) => {
      for (const message of messages) {
        const loss = lostEntries(message, member)
        if (loss !== undefined) stopAsRolledBack(rolledBackMessage(nodeId, loss))
      }
      if (rolledBack === undefined) member.receive(messages)
    },
    unreachable: peer => member.unreachable(peer),
    admit: (peer, hello) =>
      directory.isRemoved(peer)
        ? { code: 'not-member', message: removedMessage(peer) }
        : copies.admit(hello),
    hello: (peer, hello) => directory.onHello(peer, hello.address),
    problem: (node, reason, refusal) => {
      if (refusal === undefined) log.warn({ node, reason }, 'peer is unreachable')
      else log.error({ node, refusal: refusal.code }, refusal.message)
      if (refusal?.code === 'cloned') stopRequest.resolve(new StartError(refusal.message))
      if (refusal?.code === 'rolled-back') stopAsRolledBack(refusal.message)
      if (refusal?.code !== 'not-member') return
      local.removal.confirm()
      later.members().onRejectedByPeer()
      // A node that left before this start must say why it cannot run, instead of exiting quietly.
      if (hadLeft || !later.members().isDeparting)
        stopRequest.resolve(new StartError(refusal.message))
    },
    refused: (refusal, hello, remoteAddress) =>
      log.warn({ node: hello.nodeId, remoteAddress, refusal: refusal.code }, refusal.message),
    skew: (node, skewMs) =>
      log.warn({ node, skewMs }, 'clock skew between nodes; synchronize their clocks with NTP'),
    joiner: (link, hello) => later.joins().serve(link, hello),
    notice: notice => wipe.receive(notice),
    takesCalls: onTakesCalls,
    protocolError: (node, what) =>
      log.error({ node, what }, 'protocol error from peer; connection closed'),
    bug: error => void reportFault(error, { operation: 'request from a peer' }),
  }
}
