/**
 * Wires a node into its cluster: the replicated store, the peers, membership, and the transfers
 * between nodes. `node.ts` builds the rest around it.
 */

import { resolve } from 'node:path'
import type { Backups } from '../../backup/backup.ts'
import { type BackupCollector, makeBackups } from '../../backup/backup.ts'
import { shareWaitingFiles } from '../../backup/waiting-files.ts'
import { assert, FndError, ignoreOperational, StartError } from '../../base/errors.ts'
import { every, reportFault } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { formatAddress } from '../../base/parse/address.ts'
import { saveVolumesFirst } from '../../base/rejoin.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { ReplicatedBodies } from '../../cluster/files/bodies.ts'
import { Forwarder } from '../../cluster/forward.ts'
import { advertisedAddress } from '../../cluster/join/bootstrap.ts'
import { ClusterCa } from '../../cluster/join/ca.ts'
import { mintToken } from '../../cluster/join/token.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import { PeerWatch } from '../../cluster/link/peer-watch.ts'
import type { PeerEvents } from '../../cluster/link/peers.ts'
import { Announcer } from '../../cluster/members/announcer.ts'
import {
  CopyDetector,
  lostEntries,
  rolledBackMessage,
} from '../../cluster/members/data-directory/copied-directory.ts'
import {
  markRolledBack,
  throwIfRunningElsewhere,
} from '../../cluster/members/data-directory/own-directory.ts'
import { WipeDetector } from '../../cluster/members/data-directory/wipe-detector.ts'
import { checkJoinTargetCluster, Discovery } from '../../cluster/members/discovery.ts'
import { Members } from '../../cluster/members/members.ts'
import { makeNodeRows } from '../../cluster/members/node-rows.ts'
import { PeerDirectory } from '../../cluster/members/peer-directory.ts'
import { UpgradeGate } from '../../cluster/members/upgrade-gate.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import { listenToPeers } from '../../cluster/peer-port.ts'
import { ReadConsistency } from '../../cluster/read-consistency.ts'
import { throwIfSuperseded } from '../../cluster/recovery/markers.ts'
import { RowGuard } from '../../cluster/repair/row-guard.ts'
import { SnapshotTransfer } from '../../cluster/snapshot-transfer.ts'
import type { Config } from '../../config/config.ts'
import type { Slices } from '../../exec/process/slices.ts'
import { DamageReports } from '../../health/damage.ts'
import { Problems } from '../../health/problems.ts'
import { SafeMode } from '../../health/safe-mode.ts'
import { KeyComparison } from '../../keys/comparison.ts'
import { NodeKeys } from '../../keys/keys.ts'
import { proposeSealed } from '../../keys/reseal.ts'
import { watchUnreadable } from '../../keys/unreadable.ts'
import type { RaftRecorder } from '../../metrics/raft-recorder.ts'
import type { Node } from '../../model/objects.ts'
import type { Store } from '../../store/replica.ts'
import type { SecretBox } from '../../store/secrets.ts'
import { framesOf } from '../../store/snapshot/frames.ts'
import type { Command } from '../../store/state/commands.ts'
import type { LazyVolumes } from '../../volumes/lazy-volumes.ts'
import { type FilesNode, openFiles } from './files.ts'
import { makeJoins } from './joins.ts'
import { apiUrlOf, makeRaftObserver, openMember, ownBuild } from './member.ts'
import { openFence } from './recovery.ts'

export interface ClusterNodeDeps {
  readonly config: Config
  readonly log: Logger
  readonly recorder: RaftRecorder
  readonly slices: Slices
  readonly handlers: PeerHandlerRegistry
  readonly onFatal: (error: Error) => void
  /** Called when calls can, or can no longer, be forwarded to a peer. */
  readonly onTakesCalls: (nodeId: number, isReady: boolean) => void
}

export interface ClusterNode extends ClusterParts, AsyncDisposable {
  readonly secrets: SecretBox
  readonly keys: NodeKeys
  readonly backups: Backups & BackupCollector
  readonly members: Members
  readonly safeMode: SafeMode
  readonly damage: DamageReports
  readonly rows: RowGuard
  readonly bodies: ReplicatedBodies
  readonly files: FilesNode
  readonly gate: UpgradeGate
  readonly wipe: WipeDetector
  /** The address at which peers reach this node. */
  readonly address: string
  /** Whether the node was already a member before this start. */
  readonly wasMember: boolean
  /** Resolves when the node has left the cluster, or with an error when it was expelled. */
  readonly stopRequested: Promise<StartError | undefined>
  /** Registers work that a node finishes before it leaves the cluster, such as running calls. */
  beforeLeaving(drain: () => Promise<void>): void
  /** Lets backups and the removal of nodes take care of volumes, which are opened later. */
  useVolumes(volumes: LazyVolumes): void
  /** Publishes the URL of the HTTP API to the cluster, once its port is open. */
  announce(apiPort: number): void
  /** Does nothing unless this node is the leader and another voter can take over. */
  transferLeadership(): Promise<void>
}

const peerWatchMs = 1000

export async function openCluster(deps: ClusterNodeDeps): Promise<ClusterNode> {
  const { config, log, recorder, slices, handlers, onFatal, onTakesCalls } = deps
  const { dataDir } = config
  const clock = systemClock
  const { electionTimeoutMs, name } = config.cluster
  const stopRequest = Promise.withResolvers<StartError | undefined>()
  const drains: (() => Promise<void>)[] = []
  let volumes: LazyVolumes | undefined
  const damage = new DamageReports(log, clock)
  await using opening = new AsyncDisposableStack()

  // The store, and the checks that this data directory may still take part in the cluster.
  const { store, entry } = await openMember({ config, log, recorder, slices, damage, onFatal })
  opening.use(store)
  const { member } = store
  const { clusterId, nodeId } = store.identity
  throwIfSuperseded(dataDir)
  await checkJoinTargetCluster(config, store.identity, store.state.nodes())
  const ca = await ClusterCa.open({
    dataDir,
    clusterId,
    nodeId,
    wallMs: () => Date.now(),
    isFirst: store.state.nodes().every(({ id }) => id === nodeId),
  })
  opening.defer(() => ca.stop())
  const isJoining = entry?.joined !== undefined
  const keys = opening.use(new NodeKeys({ dataDir, store, caKey: ca.pair.key, log, isJoining }))
  const { secrets } = keys
  const directory = new PeerDirectory(store, (entry?.joined?.nodes ?? []) as Node[])
  const port = entry?.port ?? config.cluster.peerListen.port
  const ownAddress = await advertisedAddress(config.cluster, port, config.cluster.join[0])
  // The node may have applied its own removal before it last stopped.
  if (directory.isRemoved(nodeId)) throw new StartError(removedMessage(nodeId))
  await throwIfRunningElsewhere(store, ca, formatAddress(ownAddress))
  const hadLeft = store.state.node(nodeId)?.state === 'leaving'
  const wipe = makeWipeDetector(config, store, log)
  const problems = new Problems()
  const safeMode = opening.use(new SafeMode(config, log))
  problems.add(() => safeMode.warnings())
  problems.add(() => wipe.warnings())
  problems.add(() => keys.warnings())
  problems.add(() => damage.warnings())
  const copies: CopyDetector = new CopyDetector({
    processOf: id => peers.processOf(id),
    monotonicMs: () => performance.now(),
  })
  problems.addForCluster(() => copies.warnings())
  let rolledBack: Promise<void> | undefined
  const stopAsRolledBack = (message: string) => {
    rolledBack ??= markRolledBack(dataDir, message).then(stopRequest.resolve)
  }

  // Peer events use `joins` and `members`, so nothing may be awaited until those exist.
  const events: PeerEvents = {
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
      members.onRejectedByPeer()
      // A node that left before this start must say why it cannot run, instead of exiting quietly.
      if (hadLeft || !members.isDeparting) stopRequest.resolve(new StartError(refusal.message))
    },
    refused: (refusal, hello, remoteAddress) =>
      log.warn({ node: hello.nodeId, remoteAddress, refusal: refusal.code }, refusal.message),
    skew: (node, skewMs) =>
      log.warn({ node, skewMs }, 'clock skew between nodes; synchronize their clocks with NTP'),
    joiner: (link, hello) => joins.serve(link, hello),
    notice: notice => wipe.receive(notice),
    takesCalls: onTakesCalls,
    protocolError: (node, what) =>
      log.error({ node, what }, 'protocol error from peer; connection closed'),
    bug: error => void reportFault(error, { operation: 'request from a peer' }),
  }
  const peers = listenToPeers({ config, store, ca, handlers, events, port, ownAddress })
  opening.defer(() => peers.close())
  const isMember = () => keys.isMember
  const comparison = opening.use(
    new KeyComparison({ dataDir, files: keys.files, peers, damage, isMember }),
  )
  handlers.register({ calls: comparison.calls })
  const linearize = (): Promise<void> => readBarrier.linearize()
  const joins = makeJoins({ store, ca, keys, peers, linearize, log })
  opening.defer(() => joins.stop())
  const files = opening.use(openFiles({ clock, dataDir, store, peers, handlers, damage, log }))
  const { bundles: replicator, bodies } = files

  // A full disk keeps this node from leading, and may do the same to the others.
  const whyLeaderless = () =>
    member.isDiskFull ? new FndError('disk-full') : members.whyLeaderless()
  const forwarder = new Forwarder({
    nodeId,
    peers,
    electionTimeoutMs,
    clock,
    whyLeaderless,
    member: {
      propose: (command: Command) => gate.propose(command, files.propose),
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
  const members: Members = new Members({
    nodeId,
    clusterId,
    name,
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
    volumes: () => volumes?.evacuation,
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
      for (const drain of drains) await drain()
    },
    onOut: () => stopRequest.resolve(undefined),
  })
  store.onNodes(() => members.wake())
  const readBarrier = new ReadConsistency({ clock, member, electionTimeoutMs, whyLeaderless })
  const snapshots = new SnapshotTransfer({
    nodeId,
    peers,
    take: () => store.snapshots.take(),
    framesOf,
    staging: store.staging,
    observer: makeRaftObserver(config, recorder, log),
    receive: messages => member.receive(messages),
    onFailure: (to, error) => log.warn({ node: to, err: error }, 'failed to send a snapshot'),
  })
  opening.defer(() => snapshots.close())
  opening.use(members)
  handlers.register(snapshots.handlers())
  handlers.register({ calls: members.calls })
  handlers.register({ calls: forwarder.calls })
  const gate: UpgradeGate = new UpgradeGate({ clock, store, peers, replicator, readBarrier })
  const forward = (command: Command) =>
    wipe.isWiped ? Promise.reject(new FndError('node-wiped')) : forwarder.propose(command)
  const state = gate.stateWith(async command => {
    const outcome = await proposeSealed(secrets, command, forward)
    if (outcome.ok && command.audit !== undefined) safeMode.onOperatorChange()
    return outcome
  })

  // Background work, and last the Raft member itself.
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
      clusterId,
      ca: ca.pair.certificate,
      isLeaderless: () => member.lead === 0,
      peers,
    }),
  )
  const fence = opening.use(
    openFence({ config, log, store, ca, peers, handlers, onExpelled: stopRequest.resolve }),
  )
  problems.add(() => fence.problems())
  const rows = opening.use(
    new RowGuard({
      dataDir,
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
  await store.start({
    send: messages => peers.send(messages),
    sendSnapshot: (message, done) => snapshots.send(message, done),
  })
  await comparison.start(isJoining)
  opening.use(watchUnreadable({ clock, state, secrets, problems, damage }))
  const isVoter = () => member.status().confState.voters.includes(nodeId)
  const announcer = new Announcer(clock, nodeId, state, isVoter)
  opening.defer(() => announcer.stop())

  const resources = opening.move()
  return {
    clock,
    nodeId,
    handlers,
    store,
    state,
    secrets,
    keys,
    backups: makeBackups({
      store,
      keys,
      replicator,
      bodies,
      log,
      packs: files.packs,
      readBarrier,
      findWaitingFiles: shareWaitingFiles({ nodeId, peers, handlers }, dataDir),
      takeUnwrittenSnapshot: name => {
        assert(volumes !== undefined, 'volumes are opened before the API')
        return volumes.takeUnwrittenSnapshot(name)
      },
      snapshotVolume: id => {
        assert(volumes !== undefined, 'volumes are opened before the API')
        return volumes.snapshot(id)
      },
    }),
    useVolumes(opened) {
      volumes = opened
    },
    peers,
    members,
    readBarrier,
    problems,
    safeMode,
    damage,
    rows,
    replicator,
    bodies,
    files,
    gate,
    wipe,
    address: peers.address,
    wasMember: !isJoining,
    stopRequested: stopRequest.promise,
    beforeLeaving: drain => void drains.push(drain),
    announce: apiPort =>
      announcer.announce({
        uuid: store.identity.uuid,
        name,
        apiUrl: apiUrlOf(config, ownAddress.host, apiPort),
        version: ownBuild.version,
        commandVersion: ownBuild.commandVersion,
        peerAddress: peers.address,
      }),
    transferLeadership: () => transferLeadership(store, members),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

function removedMessage(nodeId: number): string {
  return (
    `Node ${nodeId} was removed from the cluster and cannot rejoin under the same id. Empty ` +
    `its data directory and start it with --join. ${saveVolumesFirst}`
  )
}

function makeWipeDetector(config: Config, store: Store, log: Logger): WipeDetector {
  const { state } = store
  // The log of a restored or recovered cluster does not begin at its first entry.
  const isUnused = () =>
    store.identity.nodeId === 1 &&
    state.nextNodeId() <= 2 &&
    store.status().firstIndex <= 1 &&
    state.apps({}, { after: '', limit: 1 }).length === 0
  const dataDir = resolve(config.dataDir)
  return new WipeDetector({ isUnused, dataDir, log, monotonicMs: () => performance.now() })
}

async function transferLeadership(store: Store, members: Members): Promise<void> {
  const { role, confState } = store.member.status()
  if (role !== 'leader' || confState.voters.length < 2) return
  // Without a successor, the other nodes elect a leader after this one has stopped.
  await members.transfer(undefined).catch(ignoreOperational)
}
