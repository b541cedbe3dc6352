/** Gives the project's files in a volume the owners and modes that a service needs. */

import { chmodSync } from 'node:fs'
import {
  type FilePermissions,
  hostIdsOf,
  type Ids,
  type Permission,
  permissionAt,
  permissionsWithin,
} from '../../model/images/file-modes.ts'
import { defaultModeOf, directory, joinPath, pathBelow } from './decide.ts'
import type { MountPlace } from './project-files.ts'
import type { AppliedMount, SyncState } from './state.ts'
import { type FileTree, setOwner, textOfName } from './tree.ts'

export interface MountUsers extends FilePermissions {
  readonly target: string
  readonly isReadOnly: boolean
  /** The ids that the container's root has on this machine. */
  readonly root: Ids
}

interface OwnersJob extends MountUsers {
  readonly place: MountPlace
  readonly tree: FileTree
  readonly state: SyncState
  readonly wanted: ReadonlyMap<string, string>
  readonly created: ReadonlySet<string>
}

export function applyOwners(
  job: OwnersJob,
): Pick<AppliedMount, 'uid' | 'permissions' | 'pathsWithMode' | 'readers'> {
  const uid = job.isReadOnly ? 0 : job.user.uid
  if (uid !== 0) {
    giveToWriter(job)
    shareWithWriter(job)
  }
  return {
    uid,
    ...applyPermissions({ ...job, permissions: permissionsWithin(job.permissions, job.target) }),
  }
}

/**
 * Gives the files to the writing service. Another service, which runs as root or only reads, may
 * have been the first to mount them.
 */
function giveToWriter({ place, tree, state, user, root }: OwnersJob): void {
  const formerUid = state.mounts.get(place.key)?.uid ?? 0
  if (formerUid === user.uid) return
  const isInUse = [...state.mounts].some(([key, one]) => key !== place.key && one.uid === formerUid)
  const takenUids = [0, root.uid, ...(isInUse ? [] : [root.uid + formerUid])]
  for (const [path, { uid, gid }] of tree.walk(place.subpath)) {
    // Root's file with another group has been given to that group on purpose.
    const isOfGroup = uid === root.uid && gid !== root.gid
    if (takenUids.includes(uid) && !isOfGroup) setOwner(tree.fileOf(path), hostIdsOf(user, root))
  }
}

/**
 * Lets a second user write through the group, because MySQL ignores configuration that everyone can
 * write. Files become world-writable only for a third user.
 */
function shareWithWriter({ tree, state, wanted, user, root }: OwnersJob): void {
  const others = Array.from(state.mounts.values(), one => one.uid)
    .filter(uid => uid !== 0 && uid !== user.uid)
    .map(uid => root.uid + uid)
  if (others.length === 0) return
  for (const path of wanted.keys()) {
    const stats = tree.statsOf(path)
    if (stats === undefined || stats.isSymbolicLink() || !others.includes(stats.uid)) continue
    if ((stats.mode & 0o004) === 0) continue
    const { gid } = hostIdsOf(user, root)
    const isGroupTaken = (stats.mode & 0o020) !== 0 && stats.gid !== gid
    if (!isGroupTaken) setOwner(tree.fileOf(path), { uid: stats.uid, gid })
    chmodSync(tree.fileOf(path), stats.mode | (isGroupTaken ? 0o002 : 0o020))
  }
}

function applyPermissions(
  job: OwnersJob,
): Pick<AppliedMount, 'permissions' | 'pathsWithMode' | 'readers'> {
  const { place, tree, wanted, created, target } = job
  const before = job.state.mounts.get(place.key)
  const hadMode = new Set(before?.pathsWithMode)
  const result = {
    permissions: JSON.stringify(job.permissions),
    pathsWithMode: [] as string[],
    readers: [] as [string, number][],
  }
  if (job.permissions.length + hadMode.size === 0) return result
  for (const [path, content] of wanted) {
    const stats = tree.statsOf(path)
    if (stats === undefined || stats.isSymbolicLink()) continue
    if (stats.isDirectory() !== (content === directory)) continue
    const seenAt = joinPath(target, textOfName(pathBelow(path, place.subpath)))
    const stated = permissionAt(job.permissions, seenAt, defaultModeOf(content))
    if (stated.mode !== undefined) result.pathsWithMode.push(path)
    const reader = readerOf(stated)
    if (reader !== undefined) result.readers.push([path, reader])
    if (!created.has(path) && result.permissions === before?.permissions) continue
    const mode = stated.mode ?? (hadMode.has(path) ? defaultModeOf(content) : undefined)
    setAccess(job, stats, { ...stated, path, mode })
  }
  return result
}

/**
 * The uid that must be able to read a private file. Undefined unless the file is private, and its
 * container depends on its owner.
 */
function readerOf({ mode = 0o644, owner, isDefaultOwner }: Permission): number | undefined {
  return (mode & 0o007) === 0 && !isDefaultOwner ? owner?.uid : undefined
}

function setAccess(job: OwnersJob, { uid, gid }: Ids, wanted: Permission): void {
  const { tree, state, place, created, root } = job
  const { path, owner, isDefaultOwner } = wanted
  // The files of a new mount may have been taken over from a container, and belong to root.
  const isUnowned = created.has(path) || (uid === root.uid && gid === root.gid)
  if (owner !== undefined && isDefaultOwner && !isUnowned) return
  // No private mode would let the users of two services read the same key.
  const reader = readerOf(wanted)
  const others = place.liveKeys.filter(key => key !== place.key && reader !== undefined)
  const isContested = others
    .flatMap(key => state.mounts.get(key)?.readers ?? [])
    .some(([file, other]) => file === path && other !== reader)
  if (owner !== undefined) setOwner(tree.fileOf(path), hostIdsOf(owner, root))
  if (wanted.mode !== undefined)
    chmodSync(tree.fileOf(path), wanted.mode | (isContested ? 0o044 : 0))
}
