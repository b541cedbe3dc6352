/** The system calls that `node:fs` lacks, or makes too slowly for the pause of a snapshot. */
import { ptr } from 'bun:ffi'
import { closeSync, constants as fileConstants, openSync, renameSync } from 'node:fs'
import { constants } from 'node:os'
import { pageSize } from '../../exec/process/proc.ts'
import {
  AT_EMPTY_PATH,
  AT_FDCWD,
  AT_SYMLINK_NOFOLLOW,
  F_RDLCK,
  F_SETLEASE,
  F_SETSIG,
  F_UNLCK,
  O_CLOEXEC,
  O_NONBLOCK,
  O_PATH,
  POSIX_FADV_DONTNEED,
  RENAME_EXCHANGE,
  S_IFDIR,
  S_IFMT,
  S_IFREG,
  SEEK_DATA,
  STATX_BASIC_STATS,
  SYNC_FILE_RANGE_WRITE,
} from '../../linux/constants.ts'
import { fileSyscall } from '../../linux/libc.ts'
import { isOnBtrfs } from '../../store/disk/btrfs.ts'

const { EAGAIN, EINVAL, ENOENT, ENOSYS, ENXIO } = constants.errno
const { O_NOFOLLOW } = fileConstants

/** An entry of a directory. It is valid only during the call that receives it. */
export interface Listed {
  /** The name's bytes as Latin-1, because a name need not be UTF-8. */
  name(): string
  isDirectory: boolean
  /** The low 32 bits of the inode number. */
  inode: number
  diskBytes: number
  /** The latest time that the entry's `ctime` can stand for, given its limited resolution. */
  changedMs: number
}

export interface ListOptions {
  /** Limits the listing to these names. */
  readonly only?: Iterable<string> | undefined
  /** Is called before the times of an entry are read, with the address of its name. */
  readonly observe?: ((dirFd: number, nameAt: number) => void) | undefined
}

export interface Probe {
  readonly device: number
  readonly inode: number
  readonly writers: Writers
}

/** Whether any process has a file open or mapped for writing. */
type Writers = 'none' | 'some' | 'unknown'

const names = Buffer.from(new ArrayBuffer(65_536))
/** `struct statx`, which is the same on all architectures. */
const status = new Uint32Array(new ArrayBuffer(256))
const word = { mode: 7, inode: 8, blocks: 12, changedS: 24, changedNs: 26, major: 34, minor: 35 }
const field = (index: number) => status[index] ?? 0
/** Offsets in `struct linux_dirent64`. */
const [lengthAt, nameAt] = [16, 19]
const dot = 0x2e
const emptyPath = new Uint8Array(new ArrayBuffer(1))
/** `struct cachestat_range`, followed by `struct cachestat`. */
const cacheStatus = new BigUint64Array(new ArrayBuffer(56))
const fdPath = Buffer.from(new ArrayBuffer(32))

/** Lists a directory that has just been opened. `visit` must not list another. */
export function listDirectory(
  fd: number,
  visit: (entry: Listed) => void,
  { only, observe }: ListOptions = {},
): void {
  const [namesAt, statusAt] = [ptr(names), ptr(status)]
  let start = 0
  const name = () => names.toString('latin1', start, names.indexOf(0, start))
  const entry: Listed = { name, isDirectory: false, inode: 0, diskBytes: 0, changedMs: 0 }
  const inspect = () => {
    const at = namesAt + start
    observe?.(fd, at)
    const result = fileSyscall('statx', fd, at, AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS, statusAt)
    if (isGone(result, 'statx')) return
    entry.isDirectory = (field(word.mode) & S_IFMT) === S_IFDIR
    entry.inode = field(word.inode)
    entry.diskBytes = (field(word.blocks) + field(word.blocks + 1) * 2 ** 32) * 512
    entry.changedMs = latestTimeOf(field(word.changedS) * 1000 + field(word.changedNs) / 1e6)
    visit(entry)
  }
  for (const one of only ?? []) {
    names.write(`${one}\0`, 'latin1')
    inspect()
  }
  while (only === undefined) {
    const end = fileSyscall('getdents64', fd, namesAt, names.length)
    if (end === 0 || isGone(end, 'getdents')) return
    for (let at = 0; at < end; at += names.readUInt16LE(at + lengthAt)) {
      start = at + nameAt
      if (names[start] !== dot || !['.', '..'].includes(name())) inspect()
    }
  }
}

/** File times advance in ticks, and on some file systems in whole seconds. */
export function latestTimeOf(fileTimeMs: number): number {
  return fileTimeMs + (fileTimeMs % 1000 === 0 ? 2000 : 100)
}

/** Looks for the writers of an entry, and opens nothing but a regular file. Undefined if gone. */
export function probeEntry(dirFd: number, nameAt: number): Probe | undefined {
  const pathFd = fileSyscall('openat', dirFd, nameAt, O_PATH | O_CLOEXEC | O_NOFOLLOW)
  if (isGone(pathFd, 'openat')) return undefined
  try {
    const flags = AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW
    const result = fileSyscall('statx', pathFd, emptyPath, flags, STATX_BASIC_STATS, ptr(status))
    if (isGone(result, 'statx')) return undefined
    const writers = (field(word.mode) & S_IFMT) === S_IFREG ? reopenForWriters(pathFd) : 'none'
    const device = field(word.major) * 2 ** 20 + field(word.minor)
    return { device, inode: field(word.inode), writers }
  } finally {
    fileSyscall('close', pathFd)
  }
}

function reopenForWriters(pathFd: number): Writers {
  fdPath.write(`/proc/self/fd/${pathFd}\0`, 'latin1')
  const fd = fileSyscall('openat', AT_FDCWD, fdPath, O_NONBLOCK | O_CLOEXEC)
  // Assume a writer: the app may have removed its own read permission, or hold a lease itself.
  if (fd < 0) return 'some'
  const writers = writersOf(fd)
  fileSyscall('close', fd)
  return writers
}

function isGone(result: number, what: string): boolean {
  if (result < 0 && result !== -ENOENT) throw new Error(`${what} failed with errno ${-result}`)
  return result < 0
}

/** Skips a hole of a sparse file. Infinity if no data follows. */
export function nextDataOffset(fd: number, offset: number): number {
  const found = fileSyscall('lseek', fd, offset, SEEK_DATA)
  return found === -ENXIO ? Infinity : Math.max(found, offset)
}

/** Drops the first bytes of a file from the page cache. */
export function dropFromCache(fd: number, bytes: number): void {
  fileSyscall('fadvise64', fd, 0, bytes, POSIX_FADV_DONTNEED)
}

/** How much of a file's first bytes, or of all, is in the page cache. Needs Linux 6.5. */
export function cachedBytesOf(fd: number, bytes = 0): { all: number; dirty: number } | undefined {
  cacheStatus[1] = BigInt(bytes)
  if (fileSyscall('cachestat', fd, ptr(cacheStatus), ptr(cacheStatus, 16)) < 0) return undefined
  return { all: Number(cacheStatus[2]) * pageSize(), dirty: Number(cacheStatus[3]) * pageSize() }
}

/**
 * Starts to write a file's dirty pages, which makes them clean. It must not wait for them: the
 * kernel would then hide an error of the disk from an app that opens the file later to flush it.
 */
export function writeBack(fd: number): boolean {
  return fileSyscall('sync_file_range', fd, 0, 0, SYNC_FILE_RANGE_WRITE) === 0
}

/** The kernel refuses a read lease while a file has writers, and to all but its owner and root. */
export function writersOf(fd: number): Writers {
  // A writer that opens the file during the lease would otherwise kill fnd with SIGIO.
  if (fileSyscall('fcntl', fd, F_SETSIG, constants.signals.SIGURG) < 0) return 'unknown'
  const result = fileSyscall('fcntl', fd, F_SETLEASE, F_RDLCK)
  if (result < 0) return result === -EAGAIN ? 'some' : 'unknown'
  fileSyscall('fcntl', fd, F_SETLEASE, F_UNLCK)
  return 'none'
}

/** Takes disk space without writing, where the file system can. */
export function allocate(path: string, bytes: number): void {
  const fd = openSync(path, 'a')
  // Btrfs frees only whole extents when a file shrinks, and each call makes extents of its own.
  const stepBytes = isOnBtrfs(path) ? 4 * 2 ** 20 : bytes
  for (let offset = 0; offset < bytes; offset += stepBytes)
    if (fileSyscall('fallocate', fd, 0, offset, Math.min(stepBytes, bytes - offset)) < 0) break
  closeSync(fd)
}

/**
 * Puts `from` in the place of `to` in one step, so a crash leaves one of them there, complete.
 * `from` must be inside a scratch directory, which receives the former files.
 */
export function replaceDirectory(from: Buffer, to: Buffer): void {
  const paths = Buffer.from(new ArrayBuffer(from.length + to.length + 2))
  from.copy(paths)
  to.copy(paths, from.length + 1)
  const toAt = ptr(paths) + from.length + 1
  const result = fileSyscall('renameat2', AT_FDCWD, paths, AT_FDCWD, toAt, RENAME_EXCHANGE)
  if (result === 0) return
  if (result !== -EINVAL && result !== -ENOSYS)
    throw new Error(`renameat2 failed with errno ${-result}`)
  // NFS and older ZFS cannot exchange. A crash there can leave no directory, but never a mix.
  const former = Buffer.concat([from, Buffer.from(`.${crypto.randomUUID()}`)])
  renameSync(to, former)
  try {
    renameSync(from, to)
  } catch (error) {
    renameSync(former, to)
    throw error
  }
}

export function syncFileSystem(dir: string): void {
  const fd = openSync(dir, 'r')
  const result = fileSyscall('syncfs', fd)
  closeSync(fd)
  if (result < 0) throw new Error(`syncfs failed with errno ${-result}`)
}
