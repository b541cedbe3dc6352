/** What the reconciler needs of its node. The simulation has its own disk and processes. */

import type { Logger } from '../base/log.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { SnapshotTimes } from '../model/settings/sections/volume.ts'
import type { StoredSnapshot, Volume } from '../model/volumes/volume.ts'
import type { Audit } from '../store/state/kinds/access/audit.ts'
import type { Captured, CaptureRequest } from './disk/capture.ts'
import type { VolumeGate } from './gate.ts'
import type { VolumeServers } from './snapshots/plan.ts'

export interface CaptureOptions
  extends Pick<
    CaptureRequest,
    'limitBytes' | 'compacts' | 'marginBytes' | 'watchedFilesMin' | 'isFrequent' | 'mergesTiny'
  > {
  /** Whether anything may be writing. If not, the length of the pause does not matter. */
  readonly hasWriters?: boolean
  /** Called after the first copy, made while the app runs, to decide whether to call `frozen`. */
  readonly needsPause: (hasChanges: boolean) => Promise<boolean>
  /** Runs a task while nothing writes. */
  readonly frozen: (task: () => Promise<void>) => Promise<void>
}

export interface VolumeDisk {
  /** Whether this node has the directory of the volume's epoch. */
  has(volume: Volume): boolean
  /** The age of the latest change that the times of the files show. */
  changedAgoMs(volume: Volume): Promise<number>
  /** The same without a scan. Undefined unless the files are watched, and no change is reported. */
  unchangedForMs?(volume: Volume): number | undefined
  /** Resolves when a majority has the packs. */
  capture(volume: Volume, options: CaptureOptions): Promise<Captured>
  /** Builds or updates a copy. After a failure, call `unstage`. */
  stage(id: string, snapshot: StoredSnapshot): Promise<void>
  /** Makes the staged copy, or else an empty directory, the directory of the volume's epoch. */
  install(volume: Volume): Promise<void>
  unstage(id: string): void
  /** Throws `FndError` if the disk is too full for any volume to be mounted. */
  checkRoom?(): void
}

/** The functions that use volumes, by the name of the volume. */
export interface VolumeUsers {
  /** The version that should run, by the name of each function that mounts the volume. */
  versionsOf(name: string): ReadonlyMap<string, string>
  /** Sorts users into groups that stop one after the other, clients first. */
  stopGroupsOf?(name: string, users: readonly string[]): (readonly string[])[]
  serversIn?(app: string): VolumeServers
  settingsOf(name: string): { readonly limitBytes: number; readonly failsOver: boolean }
  /** Undefined if fnd chooses the times of the periodic snapshots. */
  snapshotTimesOf?(name: string): readonly SnapshotTimes[] | undefined
  /** Lets running calls finish, and stops the instances. */
  evict(name: string, user: string, reason: string): Promise<void>
  /** Called just before the instances are killed, with their running calls. */
  onKill?(name: string, reason: string): void
  /**
   * Finds the containers that mount the volume without the gate's knowledge. Adds those of the
   * versions that should run to the gate, and stops the others. Rejects if some may remain.
   */
  settleStrays?(name: string, gate: VolumeGate): Promise<void>
  /** Resolves when the clients that leave this node together with the volume have stopped. */
  waitForClients?(name: string): Promise<void>
  /** Called when the gate changes for `user`, or for all users if that is undefined. */
  onGateChange(name: string, user?: string): void
  /** Fetches the code. Rejects with `FndError` if this node cannot run it. */
  prepare(name: string): Promise<void>
  /** The nodes that have the runtimes of all the volume's functions. Undefined if all nodes do. */
  fittingNodes(name: string): Promise<readonly number[] | undefined>
}

/** The replica groups of the functions that use volumes, by the name of the volume. */
export interface VolumeGroups {
  groupOf(name: string): string | undefined
  /** The volumes of the other members. */
  apartFrom(name: string): string[]
  /** Resolves when no other member is restarting, or at once if `only` names no member. */
  waitForOthers(name: string, only?: readonly string[]): Promise<void>
  /** Rejects with `FndError` if stopping these users would cost their group its quorum. */
  checkMayRelease(name: string, only?: readonly string[]): Promise<void>
  /** On the leader: takes the next step for a member whose home is connected. */
  lead(volume: Volume): Promise<void>
  moveAllOff(node: number): Promise<void>
}

export interface VolumeDeps {
  readonly groups?: VolumeGroups
  readonly cluster: ClusterParts
  readonly disk: VolumeDisk
  readonly users: VolumeUsers
  readonly auditLimits: Pick<Audit, 'recordsMax' | 'daysMax'>
  readonly log: Logger
}
