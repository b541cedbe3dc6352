/** Opens the peer port, and builds the paths of changes, reads, files and snapshots over it. */

import { FndError } from '../../base/errors.ts'
import { Forwarder, type ProposalPort } from '../../cluster/forward.ts'
import type { JoinServer } from '../../cluster/join/server.ts'
import { mintToken } from '../../cluster/join/token.ts'
import type { ClusterPeers } from '../../cluster/link/peers.ts'
import { Members } from '../../cluster/members/members.ts'
import { makeNodeRows } from '../../cluster/members/node-rows.ts'
import { UpgradeGate } from '../../cluster/members/upgrade-gate.ts'
import { listenToPeers } from '../../cluster/peer-port.ts'
import { ReadConsistency } from '../../cluster/read-consistency.ts'
import { SnapshotTransfer } from '../../cluster/snapshot-transfer.ts'
import { KeyComparison } from '../../keys/comparison.ts'
import { proposeSealed } from '../../keys/reseal.ts'
import { framesOf } from '../../store/snapshot/frames.ts'
import type { Command } from '../../store/state/commands.ts'
import type { State } from '../../store/state/state.ts'
import type { LazyVolumes } from '../../volumes/lazy-volumes.ts'
import { type FilesNode, openFiles } from './files.ts'
import { makeJoins } from './joins.ts'
import type { LocalMember } from './local-member.ts'
import { makeRaftObserver } from './member.ts'
import { makePeerEvents } from './peer-events.ts'

/** What parts of the node register after the cluster has opened. */
export interface LaterParts {
  readonly drains: (() => Promise<void>)[]
  volumes: LazyVolumes | undefined
}

export interface ConnectedMember extends LocalMember {
  readonly peers: ClusterPeers
  readonly comparison: KeyComparison
  readonly files: FilesNode
  readonly members: Members
  readonly readBarrier: ReadConsistency
  readonly snapshots: SnapshotTransfer
  readonly gate: UpgradeGate
  /** Sends a command to the leader as it is, without the checks of `state`. */
  readonly forward: Forwarder['propose']
  readonly state: State
}

/** Peer events use parts that are built after the port has opened, so this must not await. */
export function connectMember(
  opening: AsyncDisposableStack,
  local: LocalMember,
  later: LaterParts,
): ConnectedMember {
  const { config, log, clock, store, ca, keys, handlers, damage, port, ownAddress } = local
  const { dataDir } = config
  const { electionTimeoutMs } = config.cluster
  const { member } = store
  const events = makePeerEvents(local, {
    peers: () => peers,
    joins: () => joins,
    members: () => members,
  })
  const peers: ClusterPeers = listenToPeers({
    config,
    store,
    ca,
    handlers,
    events,
    port,
    ownAddress,
  })
  opening.defer(() => peers.close())
  const isMember = () => keys.isMember
  const comparison = opening.use(
    new KeyComparison({ dataDir, files: keys.files, peers, damage, isMember }),
  )
  handlers.register({ calls: comparison.calls })
  const linearize = (): Promise<void> => readBarrier.linearize()
  const joins: JoinServer = makeJoins({ store, ca, keys, peers, linearize, log })
  opening.defer(() => joins.stop())
  const files = opening.use(openFiles({ clock, dataDir, store, peers, handlers, damage, log }))

  // A full disk keeps this node from leading, and may do the same to the others.
  const whyLeaderless = () =>
    member.isDiskFull ? new FndError('disk-full') : members.whyLeaderless()
  const forwarder = makeForwarder(local, peers, whyLeaderless, command =>
    gate.propose(command, files.propose),
  )
  const members: Members = makeMembers(local, later, { peers, forwarder, files, joins })
  store.onNodes(() => members.wake())
  const readBarrier = new ReadConsistency({ clock, member, electionTimeoutMs, whyLeaderless })
  const snapshots = makeSnapshotTransfer(local, peers)
  opening.defer(() => snapshots.close())
  opening.use(members)
  handlers.register(snapshots.handlers())
  handlers.register({ calls: members.calls })
  handlers.register({ calls: forwarder.calls })
  const gate: UpgradeGate = new UpgradeGate({ clock, store, peers, readBarrier })
  const forward = (command: Command) =>
    local.wipe.isWiped ? Promise.reject(new FndError('node-wiped')) : forwarder.propose(command)
  const state = gate.stateWith(async command => {
    const outcome = await proposeSealed(keys.secrets, command, forward)
    if (outcome.ok && command.audit !== undefined) local.safeMode.onOperatorChange()
    return outcome
  })
  return {
    ...local,
    peers,
    comparison,
    files,
    members,
    readBarrier,
    snapshots,
    gate,
    forward,
    state,
  }
}

function makeForwarder(
  { config, clock, store }: LocalMember,
  peers: ClusterPeers,
  whyLeaderless: Members['whyLeaderless'],
  propose: ProposalPort['propose'],
): Forwarder {
  const { member } = store
  const { nodeId } = store.identity
  const { electionTimeoutMs } = config.cluster
  return new Forwarder({
    nodeId,
    peers,
    electionTimeoutMs,
    clock,
    whyLeaderless,
    member: {
      propose,
      get lead() {
        return member.lead
      },
      get appliedIndex() {
        return member.appliedIndex
      },
      sendCommitIndex: () => member.sendCommitIndex(),
      onChange: listener => member.onChange(listener),
    },
  })
}

function makeMembers(
  { config, log, clock, store, ca, removal, stopRequest }: LocalMember,
  later: LaterParts,
  parts: { peers: ClusterPeers; forwarder: Forwarder; files: FilesNode; joins: JoinServer },
): Members {
  const { peers, forwarder, files, joins } = parts
  const { member } = store
  const { clusterId, nodeId } = store.identity
  return new Members({
    nodeId,
    clusterId,
    name: config.cluster.name,
    peers,
    log,
    config: config.cluster,
    raft: {
      status: () => member.status(),
      transfer: to => member.transfer(to),
      proposeConf: change => store.group.proposeConf(change),
    },
    rows: makeNodeRows(store, forwarder, clock),
    files: files.forMembers,
    volumes: () => later.volumes?.evacuation,
    joins: {
      pending: () => joins.pending(),
      approve: fingerprint => joins.approve(fingerprint),
      mint: ttlMs => {
        const expiresMs = Date.now() + ttlMs
        const token = mintToken(ca.pair, expiresMs, store.state.joinEpoch())
        return { token, expiresMs, address: peers.address }
      },
    },
    clock,
    drainCalls: async () => {
      for (const drain of later.drains) await drain()
    },
    onOut: isConfirmed => {
      if (isConfirmed) removal.confirm()
      stopRequest.resolve(undefined)
    },
  })
}

function makeSnapshotTransfer(local: LocalMember, peers: ClusterPeers): SnapshotTransfer {
  const { config, log, recorder, store } = local
  return new SnapshotTransfer({
    nodeId: store.identity.nodeId,
    peers,
    take: () => store.snapshots.take(),
    framesOf,
    staging: store.staging,
    observer: makeRaftObserver(config, recorder, log),
    receive: messages => store.member.receive(messages),
    onFailure: (to, error) => log.warn({ node: to, err: error }, 'failed to send a snapshot'),
  })
}
