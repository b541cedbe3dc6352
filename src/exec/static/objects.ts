/** Reads the index and the files of stored trees, and checks each against its hash before use. */

import { stat } from 'node:fs/promises'
import { Claim } from '../../base/buffers.ts'
import { FndError } from '../../base/errors.ts'
import { mebibyte } from '../../base/parse/size.ts'
import { joinOrRun, Lanes } from '../../base/serial.ts'
import { free } from '../../http/relay.ts'
import {
  parsePage,
  parseRoot,
  rootBytesMax,
  rootIdOf,
  type TreeEntry,
} from '../../store/bundles/trees/entries.ts'
import type { Layout } from '../../store/bundles/trees/layout.ts'
import { Cache } from './cache.ts'

export interface ObjectDeps {
  readonly layout: Pick<Layout, 'object'>
  /** Checks a tree in full, and fetches what is damaged from a peer. Rejects with `FndError`. */
  readonly repair: (hash: string) => Promise<void>
}

export interface StoredFile {
  /** The hash of the tree in which the file was found. */
  readonly hash: string
  readonly id: string
  readonly bytes: number
}

/** `end` is exclusive. */
export interface ByteRange {
  readonly start: number
  readonly end: number
}

/** A file up to this size is kept in memory. A larger one is read in pieces. */
const keptBytesMax = 256 * 1024
/** A download holds one piece until its client takes it. Bytes beyond `min` need the budget. */
const pieceBytes = { min: 16 * 1024, max: 512 * 1024 }
/** The limit on the cache together with files that have left it but are still being sent. */
const liveBytesMax = 80 * mebibyte
/** Bounds the time that parsing takes. A page that `fnd deploy` wrote has about 16 kB. */
const pageBytesMax = 2 * mebibyte

export class Objects {
  readonly #deps: ObjectDeps
  readonly #roots = new Cache<string[]>(4 * mebibyte, pages => 100 * pages.length)
  readonly #pages = new Cache<TreeEntry[]>(16 * mebibyte, page => 2 * JSON.stringify(page).length)
  readonly #contents = new Cache<Uint8Array>(64 * mebibyte, bytes => bytes.length)
  #liveBytes = 0
  /** Many responses share a file's bytes, so only the collector knows when all are done. */
  readonly #collected = new FinalizationRegistry<number>(bytes => {
    this.#liveBytes -= bytes
  })
  /** The large files that were hashed since they last changed. */
  readonly #checked = new Cache<true>(4 * mebibyte, () => 0)
  readonly #repairs = new Map<string, Promise<void>>()
  /** Limits parallel reads, so that other work of the thread pool never waits behind many. */
  readonly #reads = new Lanes(4)

  constructor(deps: ObjectDeps) {
    this.#deps = deps
  }

  /** Searches the sorted pages, so that the size of a site hardly matters. Follows no link. */
  async find(hash: string, path: string): Promise<StoredFile | undefined> {
    const textOf = async (id: string, bytesMax: number): Promise<string> =>
      new TextDecoder().decode(await this.#load(hash, id, bytesMax))
    const pages = await this.#roots.get(hash, () =>
      textOf(rootIdOf(hash), rootBytesMax).then(parseRoot),
    )
    for (let low = 0, high = pages.length; low < high;) {
      const middle = (low + high) >> 1
      const pageId = pages[middle] ?? ''
      const page = await this.#pages.get(pageId, () => textOf(pageId, pageBytesMax).then(parsePage))
      if (path < (page[0]?.path ?? '')) high = middle
      else if (path > (page.at(-1)?.path ?? '')) low = middle + 1
      else {
        const { id, bytes = 0 } = page.find(entry => entry.path === path) ?? {}
        return id === undefined ? undefined : { hash, id, bytes }
      }
    }
    return undefined
  }

  async open(
    file: StoredFile,
    range?: ByteRange,
    appId = '',
  ): Promise<Uint8Array | ReadableStream<Uint8Array>> {
    const { hash, id, bytes } = file
    if (!this.#mayKeep(file)) {
      await this.#withRepair(hash, () => this.#checkLarge(file))
      return this.#stream(id, range ?? { start: 0, end: bytes }, appId)
    }
    const content = await this.#contents.get(id, () => this.#loadShared(file))
    return range === undefined ? content : content.subarray(range.start, range.end)
  }

  #mayKeep({ id, bytes }: StoredFile): boolean {
    if (bytes > keptBytesMax) return false
    return bytes <= pieceBytes.min || this.#liveBytes < liveBytesMax || this.#contents.has(id)
  }

  async #loadShared({ hash, id, bytes }: StoredFile): Promise<Uint8Array> {
    this.#liveBytes += bytes
    try {
      const content = shared(await this.#load(hash, id, bytes))
      this.#collected.register(content.buffer, bytes)
      return content
    } catch (error) {
      this.#liveBytes -= bytes
      throw error
    }
  }

  async #load(hash: string, id: string, bytesMax: number): Promise<Uint8Array> {
    return await this.#withRepair(hash, async () => {
      const content = await this.#read(id, 0, bytesMax + 1)
      if (content.length > pageBytesMax) {
        throw new FndError('bundle-invalid', { detail: 'a page of its index is too large' })
      }
      if (!id.startsWith(Bun.SHA256.hash(content, 'hex'))) throw damaged(id)
      return content
    })
  }

  async #checkLarge({ id, bytes }: StoredFile): Promise<void> {
    const { mtimeMs, size } = await this.#access(id, path => stat(path))
    await this.#checked.get(`${id} ${mtimeMs} ${size}`, async () => {
      const hasher = new Bun.SHA256()
      for await (const piece of this.#stream(id, { start: 0, end: bytes })) {
        hasher.update(piece)
        free(piece)
      }
      if (!id.startsWith(hasher.digest('hex'))) throw damaged(id)
      return true
    })
  }

  /** Reads a piece only when it is asked for. A slow client holds no file open. */
  #stream(id: string, { start, end }: ByteRange, appId = ''): ReadableStream<Uint8Array> {
    const claim = new Claim(undefined, appId)
    const release = (): void => claim.resize(0)
    let at = start
    const pull = async (stream: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
      const bytes = Math.min(end - at, pieceBytes.max, pieceBytes.min + claim.optionalBytes)
      claim.resize(Math.max(0, bytes - pieceBytes.min))
      if (bytes === 0) return stream.close()
      try {
        const piece = await this.#read(id, at, at + bytes)
        if (piece.length === 0) throw damaged(id)
        at += piece.length
        stream.enqueue(piece)
      } catch (error) {
        release()
        throw error
      }
    }
    return new ReadableStream({ pull, cancel: release }, { highWaterMark: 0 })
  }

  #read(id: string, start: number, end: number): Promise<Uint8Array> {
    return this.#access(id, path => Bun.file(path).slice(start, end).bytes())
  }

  async #access<T>(id: string, use: (path: string) => Promise<T>): Promise<T> {
    try {
      return await this.#reads.run(() => use(this.#deps.layout.object(id)))
    } catch (cause) {
      const { code } = cause as NodeJS.ErrnoException
      if (code === 'ENOENT' || code === 'EIO') throw damaged(id)
      const message = "Cannot read a site's file"
      throw new FndError('store-failed', { message, detail: code, cause })
    }
  }

  async #withRepair<T>(hash: string, read: () => Promise<T>): Promise<T> {
    try {
      return await read()
    } catch (error) {
      if (!(error instanceof FndError) || error.code !== 'bundle-damaged') throw error
      await joinOrRun(this.#repairs, hash, () => this.#deps.repair(hash))
      return read()
    }
  }
}

/** The sender of a body may `free` it, which leaves shared memory alone. */
function shared(content: Uint8Array): Uint8Array {
  const copy = new Uint8Array(new SharedArrayBuffer(content.length))
  copy.set(content)
  free(content)
  return copy
}

function damaged(id: string): FndError {
  return new FndError('bundle-damaged', { detail: `object ${id}` })
}
