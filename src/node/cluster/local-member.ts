/** Opens the store and the keys, and checks that this data directory may still be a member. */

import { resolve } from 'node:path'
import { StartError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { type Address, formatAddress } from '../../base/parse/address.ts'
import { saveVolumesFirst } from '../../base/rejoin.ts'
import { systemClock, type TimerClock } from '../../base/time/clock.ts'
import { advertisedAddress } from '../../cluster/join/bootstrap.ts'
import { ClusterCa } from '../../cluster/join/ca.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import { throwIfRunningElsewhere } from '../../cluster/members/data-directory/own-directory.ts'
import { WipeDetector } from '../../cluster/members/data-directory/wipe-detector.ts'
import { checkJoinTargetCluster } from '../../cluster/members/discovery.ts'
import { PeerDirectory } from '../../cluster/members/peer-directory.ts'
import { throwIfSuperseded } from '../../cluster/recovery/markers.ts'
import type { Config } from '../../config/config.ts'
import type { Slices } from '../../exec/process/slices.ts'
import { DamageReports } from '../../health/damage.ts'
import { Problems } from '../../health/problems.ts'
import { SafeMode } from '../../health/safe-mode.ts'
import { NodeKeys } from '../../keys/keys.ts'
import type { RaftRecorder } from '../../metrics/raft-recorder.ts'
import type { Node } from '../../model/objects.ts'
import type { Store } from '../../store/replica.ts'
import { openMember } from './member.ts'
import { Removal } from './removal.ts'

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

export interface LocalMember extends ClusterNodeDeps {
  readonly clock: TimerClock
  readonly store: Store
  readonly ca: ClusterCa
  readonly keys: NodeKeys
  readonly directory: PeerDirectory
  /** The peer port to listen on. */
  readonly port: number
  readonly ownAddress: Address
  readonly isJoining: boolean
  readonly damage: DamageReports
  readonly wipe: WipeDetector
  readonly problems: Problems
  readonly safeMode: SafeMode
  readonly removal: Removal
  readonly stopRequest: PromiseWithResolvers<StartError | undefined>
}

export async function openLocalMember(
  opening: AsyncDisposableStack,
  deps: ClusterNodeDeps,
): Promise<LocalMember> {
  const { config, log, recorder, slices, onFatal } = deps
  const { dataDir } = config
  const clock = systemClock
  const damage = new DamageReports(log, clock)
  const { store, entry } = await openMember({ config, log, recorder, slices, damage, onFatal })
  opening.use(store)
  const { clusterId, nodeId } = store.identity
  const directory = new PeerDirectory(store, (entry?.joined?.nodes ?? []) as Node[])
  const removal = opening.use(new Removal(dataDir, log))
  // The node may have applied its own removal before it last stopped. Without any other member,
  // its row can only have been lost, and it has the last copy of the keys.
  if (directory.isRemoved(nodeId) && store.state.nodes().length > 0) removal.confirm()
  if (removal.isConfirmed || directory.isRemoved(nodeId))
    throw new StartError(removedMessage(nodeId))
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
  const port = entry?.port ?? config.cluster.peerListen.port
  const ownAddress = await advertisedAddress(config.cluster, port, config.cluster.join[0])
  await throwIfRunningElsewhere(store, ca, formatAddress(ownAddress))
  const wipe = makeWipeDetector(config, store, log)
  const problems = new Problems()
  const safeMode = opening.use(new SafeMode(config, log))
  problems.add(() => safeMode.warnings())
  problems.add(() => wipe.warnings())
  problems.add(() => keys.warnings())
  problems.add(() => damage.warnings())
  return {
    ...deps,
    clock,
    store,
    ca,
    keys,
    directory,
    port,
    ownAddress,
    isJoining,
    damage,
    wipe,
    problems,
    safeMode,
    removal,
    stopRequest: Promise.withResolvers(),
  }
}

export function removedMessage(nodeId: number): string {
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
