/** What the protection against a full disk must do differently on Btrfs. */

import { ptr } from 'bun:ffi'
import { closeSync, ftruncateSync, openSync, readFileSync, type StatsFs, statfsSync } from 'node:fs'
import { join } from 'node:path'
import {
  BTRFS_IOC_FS_INFO,
  BTRFS_SUPER_MAGIC,
  FS_IOC_GETFLAGS,
  FS_IOC_SETFLAGS,
  FS_NOCOW_FL,
} from '../../linux/constants.ts'
import { isSystemError } from '../../linux/errors.ts'
import { fileSyscall } from '../../linux/libc.ts'

/** `struct btrfs_ioctl_fs_info_args`. */
const info = Buffer.from(new ArrayBuffer(1024))
const [idAt, idEnd] = [16, 32]
const noCopyFlags = new Uint32Array(new ArrayBuffer(8)).fill(FS_NOCOW_FL, 0, 1)
const presentFlags = new Uint32Array(new ArrayBuffer(8))

export function isOnBtrfs(path: string, { type }: StatsFs = statfsSync(path)): boolean {
  return type >>> 0 === BTRFS_SUPER_MAGIC
}

/**
 * Btrfs counts written data in `statfs` only after its next commit, up to 30 s later. An app or a
 * snapshot could fill the disk unnoticed in that time, so this subtracts what sysfs reports.
 */
export function availableBytesOf(dir: string, stats: StatsFs = statfsSync(dir)): number {
  const reportedBytes = stats.bavail * stats.bsize
  if (!isOnBtrfs(dir, stats)) return reportedBytes
  try {
    return Math.max(0, reportedBytes - uncommittedBytesOf(dir))
  } catch (cause) {
    // A container may hide sysfs, and a lack of descriptors must not stop the log.
    if (!isSystemError(cause)) throw cause
    return reportedBytes
  }
}

/** Lets a file be overwritten on a full disk, where Btrfs permits it. The file must be empty. */
export function turnOffCopyOnWrite(path: string, fd: number): void {
  if (isOnBtrfs(path)) fileSyscall('ioctl', fd, FS_IOC_SETFLAGS, ptr(noCopyFlags))
}

/**
 * SQLite and LMDB write to these files through memory maps. If such a write needs a new block on a
 * full disk, the kernel kills fnd with SIGBUS. The store must be locked and not open yet, because a
 * file of an earlier release is emptied. Its content matters only while a process has it open.
 */
export function prepareMappedFiles(storeDir: string): void {
  if (!isOnBtrfs(storeDir)) return
  for (const name of ['state.db-shm', 'log.mdb-lock', 'queue.mdb-lock', 'redis.mdb-lock']) {
    const path = join(storeDir, name)
    const fd = openSync(path, 'a', 0o600)
    if (hasCopyOnWrite(fd)) {
      ftruncateSync(fd)
      turnOffCopyOnWrite(path, fd)
    }
    closeSync(fd)
  }
}

function hasCopyOnWrite(fd: number): boolean {
  fileSyscall('ioctl', fd, FS_IOC_GETFLAGS, ptr(presentFlags.fill(0)))
  return ((presentFlags[0] ?? 0) & FS_NOCOW_FL) === 0
}

function uncommittedBytesOf(dir: string): number {
  const fd = openSync(dir, 'r')
  fileSyscall('ioctl', fd, BTRFS_IOC_FS_INFO, ptr(info.fill(0)))
  closeSync(fd)
  const id = info.toString('hex', idAt, idEnd).replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  const counters = `/sys/fs/btrfs/${id}/allocation/data`
  const read = (name: string): number => Number(readFileSync(`${counters}/${name}`, 'utf8'))
  // Bytes go from the second counter to the first, and then to `statfs`. Reading them in the
  // opposite order counts none twice.
  return read('bytes_reserved') + read('bytes_may_use')
}
