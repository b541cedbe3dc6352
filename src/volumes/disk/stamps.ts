/**
 * Knows which files have not changed since they were read, although they are open for writing or
 * were opened since.
 *
 * A stamp is a file's inode, size and `ctime`. It is recorded only if every later write must change
 * that time. Two kinds of write need not: a store into a mapped page that is dirty already, and a
 * write that has set the time but has not finished. docs/decisions/0030-volumes.md has the reasons.
 */
import { type Stats, statfsSync } from 'node:fs'
import { BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC } from '../../linux/constants.ts'
import { bootId, type Catalog } from './catalog.ts'
import { cachedBytesOf, latestTimeOf, writeBack } from './system.ts'

export interface VisitedFile {
  readonly path: string
  readonly fd: number
  /** From before the file is read. */
  readonly stats: Stats
  readonly mayHaveWriters: boolean
}

/** These update a file's time when a clean page is written through a map. tmpfs does not. */
const exactFileSystems = [EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC]
/** A write that began this long ago has finished. The kernel gives up on a disk after 30 s. */
const writeMsMax = 60_000
/** Writing more would hold up the snapshot and the app's own flushes. */
const flushedBytesMax = 16 * 2 ** 20
/** A smaller file without writers is cheaper to read again than to keep a stamp of. */
const closedBytesMin = 256 * 1024
/** Marks a stamp that holds only while the whole file is in the page cache. */
const whileCached = ' cached'

type Condition = '' | typeof whileCached

export class Stamps {
  readonly #catalog: Catalog
  readonly #isFrozen: boolean
  readonly #boot = bootId()
  /** By device. */
  readonly #isExact = new Map<number, boolean>()

  constructor(catalog: Catalog, isFrozen: boolean) {
    this.#catalog = catalog
    this.#isFrozen = isFrozen
  }

  isUnchanged(file: VisitedFile): boolean {
    const stored = this.#catalog.value('SELECT stamp FROM stamps WHERE path = ?', file.path)
    const stamp = this.#stampOf(file.stats)
    if (stored === stamp) return true
    if (stored !== stamp + whileCached) return false
    const haveWritesEnded = restedMsOf(file) > writeMsMax
    if (!isCachedAndClean(file)) return false
    if (haveWritesEnded) this.#put(file, '')
    return true
  }

  forget(path: string): void {
    this.#catalog.run('DELETE FROM stamps WHERE path = ?', path)
  }

  /** `read` must read the whole file. */
  record(file: VisitedFile, read: () => void): void {
    const condition = this.#prepare(file)
    read()
    if (condition === undefined) return
    if (condition === '' || isCachedAndClean(file)) this.#put(file, condition)
  }

  #put({ path, stats }: VisitedFile, condition: Condition): void {
    this.#catalog.run('REPLACE INTO stamps VALUES (?, ?)', path, this.#stampOf(stats) + condition)
  }

  /** Returns the condition under which a read that begins now stays valid, if there is one. */
  #prepare(file: VisitedFile): Condition | undefined {
    const { fd, stats, mayHaveWriters } = file
    const restedMs = restedMsOf(file)
    if (restedMs <= 0 || (!mayHaveWriters && stats.size < closedBytesMin)) return undefined
    if (!this.#hasExactTimes(file)) return undefined
    if (!mayHaveWriters) return ''
    // A frozen process is in no system call and no page fault, but a direct write may be under way.
    if (this.#isFrozen) return isClean(fd) ? whileCached : undefined
    if (restedMs > writeMsMax) return writeBack(fd) && !cachedBytesOf(fd)?.dirty ? '' : undefined
    // This lets the pause find the pages clean.
    if ((cachedBytesOf(fd)?.dirty ?? 0) <= flushedBytesMax) writeBack(fd)
    return undefined
  }

  #hasExactTimes({ fd, stats }: VisitedFile): boolean {
    const isExact =
      this.#isExact.get(stats.dev) ??
      exactFileSystems.includes(statfsSync(`/proc/self/fd/${fd}`).type >>> 0)
    this.#isExact.set(stats.dev, isExact)
    return isExact
  }

  /** A power cut can undo writes but keep the time, so a stamp does not outlast a reboot. */
  #stampOf({ ino, size, ctimeMs }: Stats): string {
    return `${this.#boot} ${ino} ${size} ${ctimeMs}`
  }
}

function restedMsOf({ stats }: VisitedFile): number {
  return Date.now() - latestTimeOf(stats.ctimeMs)
}

function isClean(fd: number): boolean {
  return cachedBytesOf(fd)?.dirty === 0
}

/** When a direct write finishes, the kernel drops its pages from the page cache. */
function isCachedAndClean({ fd, stats }: VisitedFile): boolean {
  const cached = cachedBytesOf(fd, stats.size)
  return cached?.dirty === 0 && cached.all >= stats.size
}
