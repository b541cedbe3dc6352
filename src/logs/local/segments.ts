/**
 * The segment files of function output: `<app id>.<function id>.<first line number>.log`, each a
 * sequence of blocks. At the size limit, the function that has the most loses its oldest segment.
 * A file of an earlier run is never appended to, since its tail may be torn.
 */

import { mkdir, open, readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing } from '../../base/errors.ts'
import type { Block } from './block.ts'
import { largestOf } from './buffer.ts'
import { type LogSource, numbersPerMs } from './log-line.ts'

export interface Segment {
  readonly path: string
  readonly appId: string
  readonly fnId: string
  /** Bounds of its line numbers. */
  readonly first: number
  last: number
  length: number
}

interface FnSegments {
  readonly prefix: string
  /** Oldest first. */
  readonly segments: Segment[]
  /** The segment that takes new blocks. */
  open: Segment | undefined
  costBytes: number
}

export interface SegmentLimits {
  readonly bytesMax: number
  readonly ageMsMax: number
}

const kib = 1024
/** Each file counts this much more than its size, which bounds the number of files. */
export const fileCostBytes = 32 * kib
/** A line's number may be ahead of the clock by this much, after a burst or a step of the clock. */
export const leadMsMax = 60_000
/** A segment takes lines for this part of the retention, so that its oldest expire soon enough. */
const spanShare = 1 / 7
const namePattern = /^(\w*)\.(\w+)\.(\d+)\.log$/

export class Segments {
  readonly #dir: string
  readonly #limits: SegmentLimits
  readonly #fns = new Map<string, FnSegments>()
  /** A search holds one segment in memory. */
  readonly segmentBytesMax: number
  #costBytes = 0

  constructor(dir: string, limits: SegmentLimits) {
    this.#dir = dir
    this.#limits = limits
    this.segmentBytesMax = Math.min(Math.max(limits.bytesMax / 512, 128 * kib), 4096 * kib)
  }

  /** What counts towards the size limit. */
  get costBytes(): number {
    return this.#costBytes
  }

  *all(): Generator<Segment> {
    for (const { segments } of this.#fns.values()) yield* segments
  }

  /** Lists the files of earlier runs, without reading them. */
  async load(): Promise<void> {
    const names = (await readdir(this.#dir).catch(ignoreMissing)) ?? []
    const found: Segment[] = []
    for (const name of names) {
      const [, appId = '', fnId, first] = namePattern.exec(name) ?? []
      if (fnId === undefined) continue
      const path = join(this.#dir, name)
      const file = await stat(path).catch(ignoreMissing)
      if (file?.isFile() !== true) continue
      const last = Math.max(Number(first), Math.ceil(file.mtimeMs + leadMsMax) * numbersPerMs)
      found.push({ path, appId, fnId, first: Number(first), last, length: file.size })
    }
    for (const segment of found.sort((a, b) => a.first - b.first)) {
      const before = this.#fnOf(segment).segments.at(-1)
      if (before !== undefined) before.last = Math.min(before.last, segment.first)
      this.#add(segment)
    }
  }

  /** `onWritten` is called in the same turn in which the blocks become visible in `all`. */
  async append(source: LogSource, blocks: readonly Block[], onWritten: () => void): Promise<void> {
    const [first, last] = [blocks[0]?.first ?? 0, blocks.at(-1)?.last ?? 0]
    const pieces = blocks.map(block => block.bytes())
    const length = pieces.reduce((sum, piece) => sum + piece.length, 0)
    const fn = this.#fnOf(source)
    const spanMax = this.#limits.ageMsMax * spanShare * numbersPerMs
    const hasRoom = (one: Segment) =>
      one.length + length <= this.segmentBytesMax && last - one.first <= spanMax
    const current = fn.open !== undefined && hasRoom(fn.open) ? fn.open : undefined
    const path = current?.path ?? join(this.#dir, `${fn.prefix}.${first}.log`)
    // After a failure, the next write starts a new file.
    fn.open = undefined
    if (current === undefined) await mkdir(this.#dir, { recursive: true, mode: 0o700 })
    await appendWhole(path, pieces, length, current?.length ?? 0)
    const { appId, fnId } = source
    fn.open = current ?? this.#add({ path, appId, fnId, first, last, length: 0 })
    fn.open.last = last
    fn.open.length += length
    this.#count(fn, length)
    onWritten()
  }

  async removeExpired(nowMs: number): Promise<void> {
    const oldest = (nowMs - this.#limits.ageMsMax) * numbersPerMs
    for (const fn of this.#fns.values()) {
      while (fn.segments[0] !== undefined && fn.segments[0].last < oldest)
        await this.#removeOldest(fn)
    }
  }

  async shrinkTo(bytesMax: number): Promise<void> {
    while (this.#costBytes > bytesMax) {
      const fn = largestOf(this.#fns.values(), ({ costBytes }) => costBytes)
      if (fn === undefined) return
      await this.#removeOldest(fn)
    }
  }

  #fnOf({ appId, fnId }: Pick<LogSource, 'appId' | 'fnId'>): FnSegments {
    const prefix = `${appId}.${fnId}`
    return this.#fns.getOrInsert(prefix, { prefix, segments: [], open: undefined, costBytes: 0 })
  }

  #add(segment: Segment): Segment {
    const fn = this.#fnOf(segment)
    fn.segments.push(segment)
    this.#count(fn, fileCostBytes + segment.length)
    return segment
  }

  async #removeOldest(fn: FnSegments): Promise<void> {
    const [segment] = fn.segments
    if (segment === undefined) return
    await rm(segment.path, { force: true })
    fn.segments.shift()
    this.#count(fn, -fileCostBytes - segment.length)
    if (fn.segments.length === 0) this.#fns.delete(fn.prefix)
  }

  #count(fn: FnSegments, bytes: number): void {
    fn.costBytes += bytes
    this.#costBytes += bytes
  }
}

/** Undoes a partial write, whose blocks would otherwise be stored twice. */
async function appendWhole(path: string, pieces: Buffer[], length: number, lengthBefore: number) {
  const file = await open(path, lengthBefore === 0 ? 'w' : 'a', 0o600)
  try {
    const { bytesWritten } = await file.writev(pieces)
    if (bytesWritten < length) throw new Error(`wrote only ${bytesWritten} of ${length} bytes`)
  } catch (error) {
    // The first error is the one to report.
    await (lengthBefore === 0 ? rm(path) : file.truncate(lengthBefore)).catch(() => undefined)
    throw error
  } finally {
    await file.close()
  }
}
