/**
 * Wires a node into its cluster: the replicated store, the peers, membership, and the transfers
 * between nodes. `node.ts` builds the rest around it.
 */

import { type BackupCollector, type Backups, makeBackups } from '../../backup/backup.ts'
import { shareWaitingFiles } from '../../backup/waiting-files.ts'
import { assert, ignoreOperational, type StartError } from '../../base/errors.ts'
import { pollUntil, withTimeout } from '../../base/time/wait.ts'
import type { ReplicatedBodies } from '../../cluster/files/bodies.ts'
import { Announcer } from '../../cluster/members/announcer.ts'
import type { WipeDetector } from '../../cluster/members/data-directory/wipe-detector.ts'
import type { Members } from '../../cluster/members/members.ts'
import type { UpgradeGate } from '../../cluster/members/upgrade-gate.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { RowGuard } from '../../cluster/repair/row-guard.ts'
import type { DamageReports } from '../../health/damage.ts'
import type { SafeMode } from '../../health/safe-mode.ts'
import type { NodeKeys } from '../../keys/keys.ts'
import { watchUnreadable } from '../../keys/unreadable.ts'
import { isOnlyVoter } from '../../raft/core/voters.ts'
import type { Store } from '../../store/replica.ts'
import type { SecretBox } from '../../store/secrets.ts'
import type { LazyVolumes } from '../../volumes/lazy-volumes.ts'
import { type ConnectedMember, connectMember, type LaterParts } from './connected-member.ts'
import type { FilesNode } from './files.ts'
import { type ClusterNodeDeps, openLocalMember } from './local-member.ts'
import { apiUrlOf, ownBuild } from './member.ts'
import { guardRows, watchPeers } from './watching.ts'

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
  /**
   * Lets a sole voter elect itself, so that its first clients do not find it without a leader. A
   * cluster of one node also migrates its rows.
   */
  waitForOwnElection(): Promise<void>
  /** Does nothing unless this node is the leader and another voter can take over. */
  transferLeadership(): Promise<void>
}

export async function openCluster(deps: ClusterNodeDeps): Promise<ClusterNode> {
  await using opening = new AsyncDisposableStack()
  const later: LaterParts = { drains: [], volumes: undefined }
  const local = await openLocalMember(opening, deps)
  const node = connectMember(opening, local, later)
  watchPeers(opening, node)
  const rows = guardRows(opening, node)
  await startRaft(opening, node)
  const announce = openAnnouncer(opening, node)

  const resources = opening.move()
  const { clock, handlers, store, state, keys, peers, members, readBarrier } = node
  const { problems, safeMode, damage, files, gate, wipe } = node
  return {
    clock,
    nodeId: store.identity.nodeId,
    handlers,
    store,
    state,
    secrets: keys.secrets,
    keys,
    backups: backupsOf(node, later),
    useVolumes(opened) {
      later.volumes = opened
    },
    peers,
    members,
    readBarrier,
    problems,
    safeMode,
    damage,
    rows,
    replicator: files.bundles,
    bodies: files.bodies,
    files,
    gate,
    wipe,
    address: peers.address,
    wasMember: !node.isJoining,
    stopRequested: node.stopRequest.promise,
    beforeLeaving: drain => void later.drains.push(drain),
    announce,
    waitForOwnElection: () => waitForOwnElection(node),
    transferLeadership: () => transferLeadership(store, members),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

/** Lets Raft exchange messages, and then checks this node's keys against the cluster's. */
async function startRaft(opening: AsyncDisposableStack, node: ConnectedMember): Promise<void> {
  const { clock, store, state, keys, peers, snapshots, comparison, problems, damage } = node
  await store.start({
    send: messages => peers.send(messages),
    sendSnapshot: (message, done) => snapshots.send(message, done),
  })
  await comparison.start(node.isJoining)
  opening.use(watchUnreadable({ clock, state, secrets: keys.secrets, problems, damage }))
}

function openAnnouncer(
  opening: AsyncDisposableStack,
  node: ConnectedMember,
): ClusterNode['announce'] {
  const { config, clock, store, state, peers, ownAddress } = node
  const { nodeId } = store.identity
  const isVoter = () => store.member.status().confState.voters.includes(nodeId)
  const announcer = new Announcer(clock, nodeId, state, isVoter)
  opening.defer(() => announcer.stop())
  return apiPort =>
    announcer.announce({
      uuid: store.identity.uuid,
      name: config.cluster.name,
      apiUrl: apiUrlOf(config, ownAddress.host, apiPort),
      version: ownBuild.version,
      commandVersion: ownBuild.commandVersion,
      peerAddress: peers.address,
    })
}

function backupsOf(node: ConnectedMember, later: LaterParts): ClusterNode['backups'] {
  const { config, log, store, keys, files, peers, handlers, readBarrier } = node
  const { nodeId } = store.identity
  const volumes = (): LazyVolumes => {
    assert(later.volumes !== undefined, 'volumes are opened before the API')
    return later.volumes
  }
  return makeBackups({
    store,
    keys,
    replicator: files.bundles,
    bodies: files.bodies,
    log,
    packs: files.packs,
    readBarrier,
    findWaitingFiles: shareWaitingFiles({ nodeId, peers, handlers }, store, config.dataDir),
    takeUnwrittenSnapshot: name => volumes().takeUnwrittenSnapshot(name),
    snapshotTogether: ids => volumes().snapshotTogether(ids),
  })
}

/** The vote must reach the disk. Calls need no leader, so a full or stalled disk ends the wait. */
async function waitForOwnElection({ clock, store, gate }: ConnectedMember): Promise<void> {
  const { member, identity } = store
  if (!isOnlyVoter(member.status().confState, identity.nodeId)) return
  const isOver = () => member.role === 'leader' || member.isDiskFull
  await pollUntil(clock, isOver, { pollMs: 1, timeoutMs: 5000 })
  if (member.isDiskFull) return
  await withTimeout(clock, gate.raiseIfAlone().catch(ignoreOperational), 5000)
}

async function transferLeadership(store: Store, members: Members): Promise<void> {
  const { role, confState } = store.member.status()
  if (role !== 'leader' || confState.voters.length < 2) return
  // Without a successor, the other nodes elect a leader after this one has stopped.
  await members.transfer(undefined).catch(ignoreOperational)
}
