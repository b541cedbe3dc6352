/** Compares files with what they should hold. It blocks, so large comparisons run in a thread. */

import { lstatSync, readdirSync, readlinkSync, type Stats } from 'node:fs'
import { ignoreCodes } from '../../base/errors.ts'
import { hashFile } from '../../base/files/hash-file.ts'
import { quoted, type TreeEntry } from './trees/entries.ts'

export interface Difference {
  readonly path: string
  readonly how: 'changed' | 'missing' | 'extra'
}

export interface Effort {
  /** Hashes also the files that the file system says are unchanged. */
  readonly isFull?: boolean
  /** For the event loop: throws `TooLarge` instead of doing much work. */
  readonly isBrief?: boolean
  readonly bytesPerS?: number
}

export class TooLarge extends Error {}

/** Opening a file takes about as long as hashing this much. */
const bytesPerFile = 8 * 1024
const briefBytesMax = 256 * 1024
/** File times lag behind the clock by up to a tick of the kernel. */
const tickMs = 20
const damageCodes = ['ENOENT', 'ENOTDIR', 'EISDIR', 'EIO', 'EBADMSG', 'EUCLEAN', 'ELOOP', 'EACCES']

/** Undefined if the file is missing or unreadable. Other errors, such as EMFILE, are thrown. */
export function unlessDamaged<T>(read: () => T): T | undefined {
  return ignoreCodes(damageCodes, read)
}

export function statOf(path: string): Stats | undefined {
  return unlessDamaged(() => lstatSync(path, { throwIfNoEntry: false }))
}

/** Whether hashing all of it costs too little to matter. */
export function isTiny(entries: readonly TreeEntry[]): boolean {
  return entries.reduce((sum, { bytes = 0 }) => sum + bytes + bytesPerFile, 0) <= briefBytesMax / 2
}

export function describe([first, ...others]: readonly Difference[]): string | undefined {
  if (first === undefined) return undefined
  const how = { changed: 'has changed', missing: 'is missing', extra: 'was added' }[first.how]
  const more = others.length > 0 ? `, and ${others.length} more differ` : ''
  return `${quoted(first.path)} ${how}${more}`
}

export class Comparison {
  readonly #effort: Effort
  readonly #startedMs = performance.now()
  /** Results by inode, since an object and its links need only one hash. */
  readonly #hashes = new Map<number, string | undefined>()
  #bytes = 0
  /** The ids of the files that were found intact, and have further hard links. */
  readonly linked = new Set<string>()

  constructor(effort: Effort) {
    this.#effort = effort
  }

  /** A file that has not changed since `verifiedMs` is trusted, unless the comparison is full. */
  isIntact(path: string, stats: Stats, id: string, verifiedMs: number): boolean {
    if (!stats.isFile() || (id.endsWith('x') && (stats.mode & 0o100) === 0)) return false
    if (!this.#effort.isFull && stats.ctimeMs < verifiedMs - tickMs) return true
    const isShared = stats.nlink > 1 && Number.isSafeInteger(stats.ino)
    let sha256 = isShared ? this.#hashes.get(stats.ino) : undefined
    if (sha256 === undefined) {
      this.#spend(stats.size + bytesPerFile)
      sha256 = unlessDamaged(() => hashFile(path, stats.size, bytes => this.#pace(bytes)).sha256)
      if (isShared) this.#hashes.set(stats.ino, sha256)
    }
    return sha256 !== undefined && id.startsWith(sha256)
  }

  /** `layers` are merged as in an overlay, top first. */
  differences(
    layers: readonly string[],
    entries: readonly TreeEntry[],
    verifiedMs: readonly number[],
  ): Difference[] {
    const expected = new Map(entries.map(entry => [entry.path, entry]))
    const found: Difference[] = []
    const visit = (prefix: string, indexes: readonly number[]): void => {
      const namesIn = (at: number) => unlessDamaged(() => readdirSync(`${layers[at]}/${prefix}`))
      const holders = new Map<string, number[]>()
      for (const at of indexes) {
        for (const name of namesIn(at) ?? []) holders.getOrInsert(name, []).push(at)
      }
      for (const [name, all] of holders) {
        const [top = 0] = all
        const path = prefix + name
        const file = `${layers[top]}/${path}`
        const stats = statOf(file)
        // A character device is a whiteout.
        if (stats === undefined || (stats.isCharacterDevice() && top < layers.length - 1)) continue
        const entry = expected.get(path)
        expected.delete(path)
        if (entry === undefined) found.push({ path, how: 'extra' })
        else if (!this.#matches(file, stats, entry, verifiedMs[top] ?? 0)) {
          found.push({ path, how: 'changed' })
        } else if (stats.isDirectory()) visit(`${path}/`, all)
      }
    }
    visit('', [...layers.keys()])
    return [...found, ...Array.from(expected.keys(), path => ({ path, how: 'missing' as const }))]
  }

  #matches(file: string, stats: Stats, entry: TreeEntry, verifiedMs: number): boolean {
    const { id, bytes, target } = entry
    if (id !== undefined) {
      const isIntact = stats.size === bytes && this.isIntact(file, stats, id, verifiedMs)
      if (isIntact && stats.nlink > 1) this.linked.add(id)
      return isIntact
    }
    if (target === undefined) return stats.isDirectory()
    return stats.isSymbolicLink() && unlessDamaged(() => readlinkSync(file)) === target
  }

  #spend(bytes: number): void {
    if (!this.#effort.isBrief) return this.#pace(bytesPerFile)
    this.#bytes += bytes
    if (this.#bytes > briefBytesMax) throw new TooLarge()
  }

  #pace(bytes: number): void {
    const { bytesPerS } = this.#effort
    if (bytesPerS === undefined) return
    this.#bytes += bytes
    const aheadMs = (this.#bytes / bytesPerS) * 1000 - (performance.now() - this.#startedMs)
    if (aheadMs >= 10) Bun.sleepSync(aheadMs)
  }
}

export function isFileIntact(path: string, sha256: string, effort: Effort): boolean {
  const stats = statOf(path)
  return stats !== undefined && new Comparison(effort).isIntact(path, stats, sha256, 0)
}

/** Whether a directory that fnd filled at `writtenMs` still holds these entries. Never slow. */
export function isCopyIntact(dir: string, entries: readonly TreeEntry[], writtenMs: number) {
  try {
    const comparison = new Comparison({ isBrief: true, isFull: isTiny(entries) })
    return comparison.differences([dir], entries, [writtenMs + 1 + tickMs]).length === 0
  } catch (cause) {
    if (cause instanceof TooLarge) return false
    throw cause
  }
}
