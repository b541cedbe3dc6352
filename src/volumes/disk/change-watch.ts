/**
 * Collects what may have changed in a directory during one snapshot, or during a series of
 * frequent ones, with fanotify(7).
 *
 * The events name inodes, so it does not matter through which link, mount or descriptor a file is
 * changed. Writes through a memory map and asynchronous writes cause no event, but they need a file
 * that is open for writing. Such a file was open when it was last observed, or has been opened
 * since, which is an event. docs/decisions/0030-volumes.md has the reasons for this design.
 */
import { ptr } from 'bun:ffi'
import { closeSync, statfsSync } from 'node:fs'
import { constants } from 'node:os'
import {
  BTRFS_SUPER_MAGIC,
  EXT4_SUPER_MAGIC,
  FAN_ATTRIB,
  FAN_CLOEXEC,
  FAN_CREATE,
  FAN_DELETE,
  FAN_EVENT_INFO_TYPE_DFID_NAME,
  FAN_MARK_ADD,
  FAN_MARK_DONT_FOLLOW,
  FAN_MARK_FILESYSTEM,
  FAN_MODIFY,
  FAN_MOVE,
  FAN_NONBLOCK,
  FAN_ONDIR,
  FAN_OPEN,
  FAN_Q_OVERFLOW,
  FAN_REPORT_DFID_NAME,
  FAN_REPORT_FID,
  FAN_UNLIMITED_MARKS,
  TMPFS_MAGIC,
  XFS_SUPER_MAGIC,
} from '../../linux/constants.ts'
import { SyscallError } from '../../linux/errors.ts'
import { fileSyscall } from '../../linux/libc.ts'
import { probeEntry } from './system.ts'
import { Handle } from './walk.ts'

const { EAGAIN, ENOENT } = constants.errno

/** Inodes are the low 32 bits of their numbers, as in the catalog. */
export interface Changes {
  /** The inodes whose content or attributes may have changed. */
  readonly inodes: Set<number>
  /** The names that were added, removed or replaced, by the inode of their directory. */
  readonly names: Map<number, Set<string>>
}

/** A watch between two snapshots, which any thread can resume. Its holder must close `fd`. */
export interface SuspendedWatch {
  readonly fd: number
  readonly topInode: number
  readonly device: number | undefined
  readonly marksEachInode: boolean
  readonly changes: Changes
}

/**
 * A lasting watch marks each inode. With a mark on the file system, the events of other programs
 * would fill its queue while nobody reads it.
 */
type WatchStart = 'brief' | 'lasting' | SuspendedWatch

/**
 * The offset of the inode number in a file handle, by file system. On other file systems the offset
 * is unknown, or files can change without this kernel's knowledge.
 */
const inodeOffsets: ReadonlyMap<number, number> = new Map([
  [EXT4_SUPER_MAGIC, 0],
  [XFS_SUPER_MAGIC, 0],
  [BTRFS_SUPER_MAGIC, 0],
  [TMPFS_MAGIC, 4],
])

const nameEvents = FAN_CREATE | FAN_DELETE | FAN_MOVE
const allEvents = nameEvents | FAN_OPEN | FAN_MODIFY | FAN_ATTRIB | FAN_ONDIR
/** Offsets in `struct fanotify_event_metadata`. */
const event = { headerBytesAt: 6, maskAt: 8, pidAt: 20 }
/** Offsets in `struct fanotify_event_info_fid`. A name follows the handle. */
const record = { bytesAt: 2, handleBytesAt: 12, handleAt: 20 }
const changesMax = 100_000
/** Each observation causes an event itself, and the kernel's queue holds 16,384 by default. */
const observationsPerRead = 256
const dot = new Uint8Array(new ArrayBuffer(2)).fill(0x2e, 0, 1)
const buffer = Buffer.from(new ArrayBuffer(65_536))

export class ChangeWatch implements Disposable {
  /** Why changes may have been missed. Once it is set, the watch does nothing more. */
  failure: string | undefined
  readonly topInode: number
  readonly #inodeOffset: number
  #device: number | undefined
  #fd = -1
  /** Normally one mark covers the file system. Without CAP_SYS_ADMIN, each inode needs its own. */
  #marksEachInode = false
  #isProven = false
  #changes: Changes = { inodes: new Set(), names: new Map() }
  #nameCount = 0
  #observations = 0

  constructor(files: string, start: WatchStart = 'brief') {
    using top = new Handle(files)
    this.topInode = top.inode
    this.#inodeOffset = inodeOffsets.get(statfsSync(files).type >>> 0) ?? -1
    if (typeof start === 'object') this.#resume(start)
    else if (this.#inodeOffset < 0) this.#fail('its file system does not report changes reliably')
    else this.#start(top, start === 'lasting')
  }

  /** Must be called for each entry, before its times are read. `nameAt` points to its name. */
  readonly observe = (dirFd: number, nameAt: number): void => {
    if (this.#marksEachInode) this.#mark(dirFd, nameAt)
    if (this.failure !== undefined) return
    const probe = probeEntry(dirFd, nameAt)
    if (probe === undefined) return
    if (probe.device !== this.#device) this.#fail('it spans several file systems')
    if (probe.writers === 'unknown') this.#fail('fnd cannot tell which of its files are open')
    if (probe.writers === 'some') this.#changes.inodes.add(probe.inode)
    if (++this.#observations % observationsPerRead === 0) this.readEvents()
  }

  /** Empties the kernel's queue, which long work must do now and then. */
  readEvents(): void {
    while (this.failure === undefined) {
      const end = fileSyscall('read', this.#fd, buffer, buffer.length)
      if (end === -EAGAIN) return
      if (end < 0) this.#failWith('read', end)
      for (let at = 0; at < end; at += buffer.readUInt32LE(at)) this.#noteEvent(at)
      if (this.#changes.inodes.size + this.#nameCount > changesMax)
        this.#fail('too many files changed at once')
    }
  }

  /** Returns the changes since the last call, or undefined if some may be missing. */
  take(): Changes | undefined {
    this.readEvents()
    const changes = this.#changes
    this.#changes = { inodes: new Set(), names: new Map() }
    this.#nameCount = 0
    return this.failure === undefined ? changes : undefined
  }

  /** Hands the watch over to the caller. Undefined if it has failed. */
  suspend(): SuspendedWatch | undefined {
    this.readEvents()
    if (this.failure !== undefined) return undefined
    const fd = this.#fd
    this.#fd = -1
    this.#fail('the watch is suspended')
    return {
      fd,
      topInode: this.topInode,
      device: this.#device,
      marksEachInode: this.#marksEachInode,
      changes: this.#changes,
    }
  }

  /** Closing takes some milliseconds, so a watch that fails in the pause is only closed here. */
  [Symbol.dispose](): void {
    this.#fail('the watch is closed')
    if (this.#fd >= 0) closeSync(this.#fd)
    this.#fd = -1
  }

  #resume({ fd, topInode, device, marksEachInode, changes }: SuspendedWatch): void {
    this.#fd = fd
    this.#device = device
    this.#marksEachInode = marksEachInode
    this.#changes = changes
    this.#isProven = true
    if (topInode !== this.topInode) this.#fail('its directory was replaced')
    this.readEvents()
  }

  #start(top: Handle, isLasting: boolean): void {
    const dirFd = top.open()
    this.#device = probeEntry(dirFd, ptr(dot))?.device
    const flags = FAN_CLOEXEC | FAN_NONBLOCK | FAN_REPORT_FID | FAN_REPORT_DFID_NAME
    if (isLasting) this.#fd = fileSyscall('fanotify_init', flags | FAN_UNLIMITED_MARKS)
    if (this.#fd < 0) this.#fd = fileSyscall('fanotify_init', flags)
    if (this.#fd < 0) return this.#failWith('fanotify_init', this.#fd)
    const wide = FAN_MARK_ADD | FAN_MARK_FILESYSTEM
    this.#marksEachInode =
      isLasting || fileSyscall('fanotify_mark', this.#fd, wide, allEvents, dirFd) < 0
    if (this.#marksEachInode) this.#mark(dirFd, ptr(dot))
    // Self-test: opening the directory must cause an event whose file handle can be decoded.
    top.open()
    this.#isProven = this.take()?.inodes.has(top.inode) === true
    if (!this.#isProven) this.#fail('its file system did not report that a directory was opened')
  }

  #mark(dirFd: number, nameAt: number): void {
    if (this.failure !== undefined) return
    const flags = FAN_MARK_ADD | FAN_MARK_DONT_FOLLOW
    const result = fileSyscall('fanotify_mark', this.#fd, flags, allEvents, dirFd, nameAt)
    if (result < 0 && result !== -ENOENT) this.#failWith('fanotify_mark', result)
  }

  #noteEvent(start: number): void {
    const mask = buffer.readUInt32LE(start + event.maskAt)
    if (mask & FAN_Q_OVERFLOW) return this.#fail("the kernel's queue of changes overflowed")
    // Opens cannot lead to writes if they are of a directory, or by fnd, which maps no volume file.
    if (mask === (FAN_OPEN | FAN_ONDIR) && this.#isProven) return
    if (mask === FAN_OPEN && buffer.readInt32LE(start + event.pidAt) === process.pid) return
    const end = start + buffer.readUInt32LE(start)
    let isNoted = false
    let at = start + buffer.readUInt16LE(start + event.headerBytesAt)
    for (; at < end; at += buffer.readUInt16LE(at + record.bytesAt)) {
      if (this.#noteRecord(at, mask)) isNoted = true
    }
    if (!isNoted) this.#fail('the kernel reported a change without its file')
  }

  /** Returns false for a record that only says in which directory a changed file is. */
  #noteRecord(at: number, mask: number): boolean {
    const { inodes, names } = this.#changes
    const inode = buffer.readUInt32LE(at + record.handleAt + this.#inodeOffset)
    const nameAt = at + record.handleAt + buffer.readUInt32LE(at + record.handleBytesAt)
    const hasName = buffer[at] === FAN_EVENT_INFO_TYPE_DFID_NAME
    const name = hasName ? buffer.toString('latin1', nameAt, buffer.indexOf(0, nameAt)) : '.'
    if (name === '.') inodes.add(inode)
    else if (mask & nameEvents) {
      const known = names.get(inode) ?? new Set()
      if (!known.has(name)) this.#nameCount += 1
      names.set(inode, known.add(name))
    } else return false
    return true
  }

  #failWith(call: string, result: number): void {
    this.#fail(`its files cannot be watched (${new SyscallError(call, result).message})`)
  }

  #fail(reason: string): void {
    this.failure ??= reason
  }
}
