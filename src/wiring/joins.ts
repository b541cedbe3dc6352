/** Wires the server that admits joining nodes. */
import { ensureAdminToken } from '../api/auth.ts'
import type { Authority } from '../cluster/join/authority.ts'
import { JoinServer } from '../cluster/join/server.ts'
import type { ClusterPeers } from '../cluster/link/peers.ts'
import { addressRefusal, joinRefusal } from '../cluster/members/upgrade.ts'
import type { Config } from '../config.ts'
import { FndError } from '../errors.ts'
import type { Logger } from '../log.ts'
import type { Store } from '../store/replica.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { Outcome } from '../store/state/applied.ts'
import type { Node } from '../store/state/objects.ts'

export function makeJoins(parts: {
  readonly store: Store
  readonly authority: Authority
  readonly secrets: SecretBox
  readonly peers: ClusterPeers
  readonly config: Config
  readonly log: Logger
}): JoinServer {
  const { store, authority, secrets, peers, config, log } = parts
  const { clusterId, nodeId } = store.identity
  return new JoinServer({
    ...{ clusterId, authority, wallMs: () => Date.now() },
    leader: () => {
      const { lead } = store.member
      if (lead === nodeId) return { kind: 'self' }
      const address = peers.states().find(({ id }) => id === lead)?.address
      return address === undefined ? { kind: 'none' } : { kind: 'other', address }
    },
    addresses: () => store.state.nodes().map(({ peerAddress }) => peerAddress),
    propose: async request => {
      // Ids are counted from 1, and that one is this node's.
      if (store.state.node(nodeId) === undefined) throw new FndError('no-leader')
      const { uuid, name, apiUrl, version: theirs, commandVersion: known, address } = request
      const view = { clusterVersion: store.state.clusterVersion(), nodes: store.state.nodes() }
      const isThere = (id: number) =>
        id === nodeId || peers.states().some(peer => peer.id === id && peer.isConnected)
      const refusal = joinRefusal(known, view) ?? addressRefusal(request, view.nodes, isThere)
      if (refusal !== undefined) throw new FndError('join-refused', { detail: refusal })
      const fields = { uuid, name, apiUrl, version: theirs, commandVersion: known }
      const join = { ...fields, peerAddress: address, atMs: Date.now() }
      const { outcome } = await store.state.proposeHere({ type: 'node.join', ...join })
      const joined = mustNode(outcome)
      log.info({ node: joined.id, name: joined.name, address }, 'a node joins')
      return { nodeId: joined.id, nodes: store.state.nodes() }
    },
    secrets: async () => ({
      adminToken: ensureAdminToken(config.dataDir),
      secretsKey: secrets.shared(),
    }),
    onPending: ({ fingerprint, name, remoteAddress }) =>
      log.warn(
        { fingerprint, name, remoteAddress },
        `a node asks to join: fnd nodes approve ${fingerprint}`,
      ),
    onBug: error => {
      throw error
    },
  })
}

function mustNode(outcome: Outcome): Node {
  if (!outcome.ok) throw new FndError(outcome.code)
  const { object } = outcome
  if (object === null || !('peerAddress' in object)) throw new FndError('internal')
  return object
}
