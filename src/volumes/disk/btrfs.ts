/** Subvolumes of Btrfs and their snapshots. None of these calls needs a privilege or a program. */

import { ptr } from 'bun:ffi'
import { closeSync, lstatSync, mkdirSync, openSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { removeTree } from '../../exec/files/remove-tree.ts'
import {
  BTRFS_EMPTY_SUBVOL_DIR_OBJECTID,
  BTRFS_FIRST_FREE_OBJECTID,
  BTRFS_IOC_SNAP_CREATE,
  BTRFS_IOC_SNAP_DESTROY,
  BTRFS_IOC_SUBVOL_CREATE,
} from '../../linux/constants.ts'
import { SyscallError } from '../../linux/errors.ts'
import { fileSyscall } from '../../linux/libc.ts'
import { isOnBtrfs } from '../../store/disk/btrfs.ts'
import { attributesForVolumes, setAttributes } from '../../store/disk/btrfs-attributes.ts'
import { spaceForVolumes } from '../../store/disk/volume-space.ts'
import { Handle, isRoot, Walk } from './walk.ts'

/** `struct btrfs_ioctl_vol_args` has a descriptor of 64 bits, and then a name. */
const args = Buffer.from(new ArrayBuffer(4096))
const nameAt = 8

export function isSubvolume(path: string): boolean {
  const stats = lstatSync(path, { throwIfNoEntry: false })
  return stats?.ino === BTRFS_FIRST_FREE_OBJECTID && isOnBtrfs(path)
}

/**
 * Creates a subvolume with the attributes that the operator has given `volumesDir`. Where that is
 * impossible it creates a plain directory, which `findObstacle` reports.
 */
export function makeSubvolume(path: string, volumesDir: string): void {
  if (!isOnBtrfs(dirname(path))) return void mkdirSync(path, { recursive: true })
  control(BTRFS_IOC_SUBVOL_CREATE, path)
  mkdirSync(path, { recursive: true })
  const attributes = attributesForVolumes(volumesDir)
  if (attributes !== undefined) setAttributes(path, attributes)
}

/** Creates a Btrfs snapshot of `source` at `target`. Returns the reason if that fails. */
export function snapshotSubvolume(source: string, target: string): string | undefined {
  using handle = new Handle(source)
  const result = control(BTRFS_IOC_SNAP_CREATE, target, handle.open())
  return result < 0 ? new SyscallError('Btrfs refused a snapshot', result).message : undefined
}

/**
 * Deletes a subvolume, file by file if necessary: deleting it as a whole needs CAP_SYS_ADMIN, or
 * the mount option `user_subvol_rm_allowed`.
 */
export function removeSubvolume(path: string): void {
  if (!isSubvolume(path) || control(BTRFS_IOC_SNAP_DESTROY, path) < 0) removeTree(path)
}

/** Why the directory of an epoch on Btrfs cannot be read from a snapshot. */
export function findObstacle(dir: string): string | undefined {
  if (!isSubvolume(dir)) return 'its directory is not a subvolume'
  // While a snapshot exists, overwriting a file takes space, and deleting one frees none.
  const { spareBytes, reserveBytes } = spaceForVolumes(dir)
  return spareBytes < reserveBytes / 2 ? 'its disk is almost full' : findForeignDirectory(dir)
}

/**
 * Searches a subvolume or its snapshot for a directory that a snapshot omits, or that fnd could not
 * delete from one. Returns the reason if there is one.
 */
export function findForeignDirectory(dir: string): string | undefined {
  const { dev, uid } = lstatSync(dir)
  let found: string | undefined
  const inspect = (path: string | Buffer): void => {
    const stats = lstatSync(path, { throwIfNoEntry: false })
    if (stats === undefined) return
    if (stats.dev !== dev || stats.ino === BTRFS_EMPTY_SUBVOL_DIR_OBJECTID)
      found = 'it contains another subvolume or a mount'
    else if (!isRoot && stats.uid !== uid)
      found = 'it has directories of other users, and fnd is not root'
  }
  inspect(join(dir, 'files'))
  using top = new Handle(join(dir, 'files'))
  new Walk().descend(top, '', (parent, entry) => {
    if (entry.isDirectory) inspect(parent.pathOf(entry.name()))
  })
  return found
}

/** Returns `-errno` on failure. */
function control(request: number, path: string, sourceFd = 0): number {
  const parentFd = openSync(dirname(path), 'r')
  args.fill(0).writeInt32LE(sourceFd)
  args.write(basename(path), nameAt)
  const result = fileSyscall('ioctl', parentFd, request, ptr(args))
  closeSync(parentFd)
  return result
}
