/** Wires the server that admits joining nodes. */

import { FndError } from '../../base/errors.ts'
import { reportFault } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import type { ClusterCa } from '../../cluster/join/ca.ts'
import { JoinServer } from '../../cluster/join/server.ts'
import type { ClusterPeers } from '../../cluster/link/peers.ts'
import { addressRefusal, joinRefusal } from '../../cluster/members/upgrade.ts'
import type { NodeKeys } from '../../keys/keys.ts'
import { joinTokenKeyOf } from '../../model/access.ts'
import type { Node } from '../../model/objects.ts'
import type { Store } from '../../store/replica.ts'
import type { Outcome } from '../../store/state/applied.ts'
import { joinTokensVersion } from '../../store/state/kinds/access/join-tokens.ts'

export function makeJoins(deps: {
  readonly store: Store
  readonly ca: ClusterCa
  readonly keys: NodeKeys
  readonly peers: ClusterPeers
  readonly linearize: () => Promise<void>
  readonly log: Logger
}): JoinServer {
  const { store, ca, keys, peers, linearize, log } = deps
  const { clusterId, nodeId } = store.identity
  return new JoinServer({
    clusterId,
    ca,
    wallMs: () => Date.now(),
    leader: () => {
      const { lead } = store.member
      if (lead === nodeId) return { kind: 'self' }
      const address = peers.states().find(({ id }) => id === lead)?.address
      return address === undefined ? { kind: 'none' } : { kind: 'other', address }
    },
    addresses: () => store.state.nodes().map(({ peerAddress }) => peerAddress),
    factsOf: token => {
      const { id, sha256 } = joinTokenKeyOf(token)
      const isStored = store.state.joinToken(id)?.sha256 === sha256
      return { epoch: store.state.joinEpoch(), tokenId: isStored ? id : undefined }
    },
    catchUp: () =>
      linearize().then(
        () => true,
        error => (error instanceof FndError ? false : Promise.reject(error)),
      ),
    propose: async (request, token) => {
      // The first node must have its own row first, or the joining node would get its id.
      if (store.state.node(nodeId) === undefined) throw new FndError('no-leader')
      const { uuid, name, apiUrl, version, commandVersion, address } = request
      const view = { clusterVersion: store.state.clusterVersion(), nodes: store.state.nodes() }
      const isReachable = (id: number) =>
        id === nodeId || peers.states().some(peer => peer.id === id && peer.isConnected)
      const refusal =
        joinRefusal(commandVersion, view) ?? addressRefusal(request, view.nodes, isReachable)
      if (refusal !== undefined) throw new FndError('join-refused', { detail: refusal })
      const { outcome } = await store.state.proposeLocally({
        type: 'node.join',
        uuid,
        name,
        apiUrl,
        version,
        commandVersion,
        peerAddress: address,
        atMs: Date.now(),
        admission: view.clusterVersion >= joinTokensVersion ? token : undefined,
      })
      const joined = mustNode(outcome)
      log.info(
        { node: joined.id, name: joined.name, address, joinToken: token?.tokenId },
        'node joined the cluster',
      )
      return { nodeId: joined.id, nodes: store.state.nodes() }
    },
    secrets: async () => ({
      adminToken: keys.adminTokens.current.text,
      secretsKey: keys.secrets.exportKey(),
    }),
    onPending: ({ fingerprint, name, remoteAddress }) =>
      log.warn(
        { fingerprint, name, remoteAddress },
        `a node is waiting to join; to admit it, run: fnd nodes approve ${fingerprint}`,
      ),
    onBug: error => void reportFault(error, { operation: 'joining a node' }),
  })
}

function mustNode(outcome: Outcome): Node {
  if (!outcome.ok) throw new FndError(outcome.code)
  const { object } = outcome
  if (object === null || !('peerAddress' in object)) throw new FndError('internal')
  return object
}
