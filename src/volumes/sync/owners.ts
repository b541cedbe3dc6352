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

interface Access extends Ids {
  readonly mode: number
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
    const isApplied = !created.has(path) && result.permissions === before?.permissions
    // fnd 0.9.0 let everybody read a key of two users.
    const isTooOpen =
      (stats.mode & 0o004) !== 0 && otherReadersOf(job, { ...stated, path }).length > 0
    if (isApplied && !isTooOpen) continue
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

/** The users that must read this private file through the other mounts, if any differs. */
function otherReadersOf({ state, place }: OwnersJob, wanted: Permission): number[] {
  const reader = readerOf(wanted)
  if (reader === undefined) return []
  const others = place.liveKeys
    .filter(key => key !== place.key)
    .flatMap(key => state.mounts.get(key)?.readers ?? [])
    .flatMap(([file, uid]) => (file === wanted.path ? uid : []))
  return others.some(uid => uid !== reader) ? [...new Set(others)] : []
}

function setAccess(job: OwnersJob, present: Access, wanted: Permission): void {
  const { tree, created, root } = job
  const { path, owner, mode, isDefaultOwner } = wanted
  // The files of a new mount may have been taken over from a container, and belong to root.
  const isUnowned = created.has(path) || (present.uid === root.uid && present.gid === root.gid)
  if (owner !== undefined && isDefaultOwner && !isUnowned) return
  const others = otherReadersOf(job, wanted).map(uid => root.uid + uid)
  const own = owner && hostIdsOf(owner, root)
  const shared =
    own && mode !== undefined && others.length > 0
      ? shareAccess(present, { ...own, mode }, others)
      : undefined
  if (own !== undefined) setOwner(tree.fileOf(path), shared ?? own)
  if (mode !== undefined) chmodSync(tree.fileOf(path), shared?.mode ?? mode)
}

/**
 * Lets the users in `others` use a private file too. One user owns it, and the second has the same
 * rights through the group. Only an ACL could name a third, and snapshots do not keep those.
 */
function shareAccess(present: Access, wanted: Access, others: readonly number[]): Access {
  const mode = wanted.mode | ((wanted.mode & 0o700) >> 3)
  const [other, third] = others
  if (other !== undefined && third === undefined) return { uid: other, gid: wanted.gid, mode }
  const isShared = (present.mode & 0o044) === 0o040
  if (isShared && (present.uid === wanted.uid || present.gid === wanted.gid))
    return { uid: present.uid, gid: present.gid, mode }
  return { ...wanted, mode: wanted.mode | 0o044 }
}
