/** Appends chunks to new packs. They are hashed and flushed later, while the app runs. */

import { appendFileSync, mkdirSync, renameSync, rmSync, statSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { assert, FndError } from '../../base/errors.ts'
import { fsyncDirSync, fsyncFile } from '../../base/files/fsync.ts'
import { hashFile } from '../../base/files/hash-file.ts'
import { spaceForVolumes } from '../../store/disk/volume-space.ts'
import { chunkBytes, type PackRange, type PackRow } from './format.ts'
import { Handle, readFully } from './walk.ts'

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
  /** The total size of all appended chunks. */
  readonly bytes: number
  append(data: Uint8Array, origin?: ChunkOrigin): PackRange
  /** Finishes the packs written so far, and returns them. */
  publish(store: string): PackRow[]
}

export class PackWriter implements PackSink, Disposable {
  bytes = 0
  /** Whether to flush each full pack. Gigabytes of dirty data would delay Raft log flushes. */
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

  /** The sizes of the packs that have not been published, by their ids. */
  draftSizes(): Map<number, number> {
    this.requireWritten()
    return new Map(this.#ids.map(id => [id, statSync(this.#pathOf(id)).size]))
  }

  /** Makes the next chunk begin a new pack. */
  endPack(): void {
    this.requireWritten()
    this.#offset = packBytesMax
  }

  hasRoomFor(bytes: number): boolean {
    return spaceForVolumes(this.#drafts).spareBytes >= bytes + this.#buffered + this.#marginBytes
  }

  /** Appends again those chunks that are in an ended pack, and returns the locations of all. */
  copyFromDraft(id: number, chunks: readonly (PackRange | undefined)[]): (PackRange | undefined)[] {
    using draft = new Handle(this.#pathOf(id))
    const fd = draft.open()
    const buffer = Buffer.allocUnsafe(chunkBytes)
    const copies = chunks.map(location => {
      if (location?.[0] !== id) return location
      const [, offset, bytes] = location
      const chunk = buffer.subarray(0, bytes)
      const length = readFully(fd, chunk, offset)
      assert(length === bytes, 'a pack has all its chunks')
      return this.append(chunk)
    })
    this.requireWritten()
    return copies
  }

  deleteDraft(id: number): void {
    this.bytes -= statSync(this.#pathOf(id)).size
    this.#ids.splice(this.#ids.indexOf(id), 1)
    rmSync(this.#pathOf(id))
  }

  /** Moves the packs so far into the store, durably. */
  publish(store: string): PackRow[] {
    this.endPack()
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
    const hasFullPack = this.#mode === 'writing' && this.#ids.at(-1) === this.#id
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
