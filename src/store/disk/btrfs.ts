/** What the protection against a full disk must do differently on Btrfs. */

import { ptr } from 'bun:ffi'
import {
  closeSync,
  existsSync,
  ftruncateSync,
  openSync,
  readdirSync,
  readFileSync,
  type StatsFs,
  statfsSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import {
  BTRFS_FIRST_FREE_OBJECTID,
  BTRFS_IOC_FS_INFO,
  BTRFS_IOC_INO_LOOKUP,
  BTRFS_SUPER_MAGIC,
  F_OFD_SETLK,
  F_WRLCK,
  FS_NOCOW_FL,
} from '../../linux/constants.ts'
import { isSystemError } from '../../linux/errors.ts'
import { fileSyscall } from '../../linux/libc.ts'
import { flagsOf, setInheritedFlags } from './btrfs-attributes.ts'

/** `struct btrfs_ioctl_fs_info_args`. */
const info = Buffer.from(new ArrayBuffer(1024))
const [idAt, idEnd] = [16, 32]
/** `struct btrfs_ioctl_ino_lookup_args` has the id of a subvolume, and then an inode. */
const [lookupBytes, lookupInodeAt] = [4096, 8]
/** `struct flock` begins with the type. Zeros in its other fields stand for the whole file. */
const wholeFileLock = new Int16Array(new ArrayBuffer(32)).fill(F_WRLCK, 0, 1)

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
  if (isOnBtrfs(path)) setInheritedFlags(fd, FS_NOCOW_FL)
}

/** The store must not be open in this process; see `prepareMappedFile`. */
export function prepareMappedFiles(storeDir: string): void {
  for (const name of ['state.db-shm', 'log.mdb-lock', 'queue.mdb-lock', 'redis.mdb-lock'])
    prepareMappedFile(join(storeDir, name))
}

/**
 * SQLite and LMDB write to such a file through a memory map. If a write needs a new block on a full
 * disk, the kernel kills fnd with SIGBUS. A file with copy-on-write is emptied, because its content
 * matters only while a process has it open. Such a process, for example the `sqlite3` shell, holds
 * a lock on the file, which is then left for the next start. This process must not hold one:
 * closing the file would release it.
 */
export function prepareMappedFile(path: string): void {
  if (!isOnBtrfs(dirname(path))) return
  using resources = new DisposableStack()
  const fd = resources.adopt(openSync(path, 'a', 0o600), closeSync)
  if (flagsOf(fd) & FS_NOCOW_FL || fileSyscall('fcntl', fd, F_OFD_SETLK, ptr(wholeFileLock)) < 0)
    return
  ftruncateSync(fd)
  turnOffCopyOnWrite(path, fd)
}

/**
 * The quota groups with a limit that `dir` may belong to, such as `0/5`. Only a privileged process
 * can list the members of the groups above level 0, so all of those are included.
 */
export function findLimitedQuotaGroups(dir: string): string[] {
  const groupsDir = `${sysfsDirOf(dir)}/qgroups`
  if (!existsSync(groupsDir)) return []
  const lookup = Buffer.from(new ArrayBuffer(lookupBytes))
  lookup.writeUInt32LE(BTRFS_FIRST_FREE_OBJECTID, lookupInodeAt)
  control(dir, BTRFS_IOC_INO_LOOKUP, lookup)
  const own = `0_${lookup.readBigUInt64LE()}`
  const hasLimit = (group: string): boolean =>
    ['max_referenced', 'max_exclusive'].some(
      name => Number(readFileSync(join(groupsDir, group, name), 'utf8')) > 0,
    )
  return readdirSync(groupsDir)
    .filter(group => (group === own || /^[1-9]\d*_\d+$/.test(group)) && hasLimit(group))
    .map(group => group.replace('_', '/'))
}

function control(dir: string, request: number, args: Buffer): void {
  const fd = openSync(dir, 'r')
  fileSyscall('ioctl', fd, request, ptr(args))
  closeSync(fd)
}

function sysfsDirOf(dir: string): string {
  control(dir, BTRFS_IOC_FS_INFO, info.fill(0))
  const id = info.toString('hex', idAt, idEnd).replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  return `/sys/fs/btrfs/${id}`
}

function uncommittedBytesOf(dir: string): number {
  const counters = `${sysfsDirOf(dir)}/allocation/data`
  const read = (name: string): number => Number(readFileSync(`${counters}/${name}`, 'utf8'))
  // Bytes go from the second counter to the first, and then to `statfs`. Reading them in the
  // opposite order counts none twice.
  return read('bytes_reserved') + read('bytes_may_use')
}
