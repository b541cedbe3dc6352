/** Appends chunks to new packs. They are hashed and flushed later, while the app runs. */

import { appendFileSync, mkdirSync, renameSync, rmSync, statSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDirSync, fsyncFile } from '../../base/files/fsync.ts'
import { hashFile } from '../../base/files/hash-file.ts'
import { spaceForVolumes } from '../../store/disk/volume-space.ts'
import type { PackRange, PackRow } from './format.ts'

export const packBytesMax = 32 * 2 ** 20

/** Throws `FndError` unless that much can be written. */
export function requireSpace(dir: string, bytes: number): void {
  if (spaceForVolumes(dir).spareBytes < bytes) throw new FndError('disk-full')
}

/** A snapshot does not fit on the disk. */
export class NoRoomError extends FndError {
  readonly wantedBytes: number

  constructor(wantedBytes: number) {
    super('disk-full')
    this.wantedBytes = wantedBytes
  }
}

/** Where a chunk is in the files of a volume. */
export interface ChunkOrigin {
  readonly path: string
  readonly offset: number
}

export interface PackSink {
  /** The total of all that has been appended. */
  readonly bytes: number
  append(data: Uint8Array, origin?: ChunkOrigin): PackRange
  /** Ends the packs so far, and returns them. */
  publish(store: string): PackRow[]
}

export class PackWriter implements PackSink, Disposable {
  bytes = 0
  /** Whether to flush each full pack. Gigabytes of unwritten data would delay the log's flushes. */
  flushesEarly = true
  readonly #drafts: string
  readonly #ids: number[] = []
  readonly #buffer = Buffer.allocUnsafe(2 ** 20)
  readonly #marginBytes: number
  /** Once the disk is full, chunks are only counted, to learn how much room must be made. */
  #mode: 'writing' | 'counting' = 'writing'
  #buffered = 0
  #id = 0
  #offset = packBytesMax

  /** `marginBytes` is the spare space to leave. */
  constructor(drafts: string, marginBytes = 0) {
    this.#marginBytes = marginBytes
    this.#drafts = drafts
    rmSync(drafts, { recursive: true, force: true })
    mkdirSync(drafts)
  }

  append(data: Uint8Array): PackRange {
    if (this.#offset >= packBytesMax) this.#beginPack()
    if (this.#buffered + data.length > this.#buffer.length) this.#drain()
    if (data.length > this.#buffer.length) this.#write(data)
    else {
      this.#buffer.set(data, this.#buffered)
      this.#buffered += data.length
    }
    this.#offset += data.length
    this.bytes += data.length
    return [this.#id, this.#offset - data.length, data.length]
  }

  /** Throws `NoRoomError` unless all chunks so far have been written. */
  requireWritten(): void {
    this.#drain()
    if (this.#mode === 'counting') throw new NoRoomError(this.bytes)
  }

  /** Moves the packs so far into the store, durably. */
  publish(store: string): PackRow[] {
    this.requireWritten()
    this.#offset = packBytesMax
    const packs = this.#ids.splice(0).map(id => {
      const path = this.#pathOf(id)
      fsyncFile(path)
      return { id, hash: hashFile(path).sha256, bytes: statSync(path).size }
    })
    for (const { id, hash } of packs) {
      // The store collects unused files by their age.
      utimesSync(this.#pathOf(id), new Date(), new Date())
      renameSync(this.#pathOf(id), join(store, hash))
    }
    if (packs.length > 0) fsyncDirSync(store)
    return packs
  }

  [Symbol.dispose](): void {
    rmSync(this.#drafts, { recursive: true, force: true })
  }

  #beginPack(): void {
    this.#drain()
    const hasFullPack = this.#mode === 'writing' && this.#ids.length > 0
    if (this.flushesEarly && hasFullPack) fsyncFile(this.#pathOf(this.#id))
    // Loading `node:crypto` would take almost half of the start of this thread.
    this.#id = crypto.getRandomValues(Buffer.alloc(6)).readUIntBE(0, 6)
    this.#ids.push(this.#id)
    this.#offset = 0
  }

  #drain(): void {
    if (this.#buffered > 0) this.#write(this.#buffer.subarray(0, this.#buffered))
    this.#buffered = 0
  }

  #write(data: Uint8Array): void {
    if (this.#mode === 'counting') return
    // A tiny snapshot may use the margin, because deleting it would gain nothing.
    const marginBytes = this.bytes < this.#buffer.length ? 0 : this.#marginBytes
    if (spaceForVolumes(this.#drafts).spareBytes >= data.length + marginBytes) {
      appendFileSync(this.#pathOf(this.#id), data)
      return
    }
    this.#mode = 'counting'
    rmSync(this.#drafts, { recursive: true, force: true })
  }

  #pathOf(id: number): string {
    return join(this.#drafts, String(id))
  }
}
