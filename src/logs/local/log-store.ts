/** This node's function output: a buffer in memory, the files behind it, and the search of both. */
import type { Clock } from '../../base/time/clock.ts'
import type { NewLine } from './block.ts'
import { blocksOf, LogBuffer } from './buffer.ts'
import { type LogFilter, type LogSource, matchesSource, numbersPerMs } from './log-line.ts'
import { narrow, type Page, type PageRequest, planPage, type Range, restOf } from './search.ts'
import { fileCostBytes, leadMsMax } from './segments.ts'
import type { ScanResponse, StoredPart } from './thread.ts'
import { SearchThread } from './thread-client.ts'
import { type DiskOptions, LogWriter } from './writer.ts'

export interface StoreStats {
  readonly heldBytes: number
  readonly diskBytes: number
  /** Lines that should have reached the disk. */
  readonly droppedLinesTotal: number
}

/** Blocks are copied to the thread, so a page takes fewer bytes of them than of files. */
const blockCostFactor = 16
const reportedFilesMax = 1000

export class LogStore implements AsyncDisposable {
  readonly #clock: Clock
  readonly #disk: DiskOptions | undefined
  readonly #buffer: LogBuffer
  readonly #writer: LogWriter | undefined
  readonly #isOnDisk: boolean
  readonly #thread = new SearchThread()
  readonly #reportedFiles = new Set<string>()
  #lastNumber = 0

  constructor(memoryBytesMax: number, clock: Clock, disk?: DiskOptions) {
    this.#clock = clock
    this.#disk = disk
    this.#isOnDisk = (disk?.bytesMax ?? 0) > 0
    const dropReason = this.#isOnDisk
      ? 'were dropped: the disk is full or too slow'
      : 'made room for newer output'
    this.#buffer = new LogBuffer(memoryBytesMax, dropReason)
    this.#writer = disk && new LogWriter(disk, this.#buffer, memoryBytesMax, clock)
  }

  get stats(): StoreStats {
    return {
      heldBytes: this.#buffer.heldBytes,
      diskBytes: this.#writer?.segments.costBytes ?? 0,
      droppedLinesTotal: this.#isOnDisk ? this.#buffer.droppedLinesTotal : 0,
    }
  }

  /** Returns a number that no stored line is above, and that every later line will be above. */
  mark(): number {
    this.#lastNumber = Math.max(this.#lastNumber, this.#clock.nowMs() * numbersPerMs)
    return this.#lastNumber
  }

  /** Returns the line's number. */
  append(source: LogSource, line: NewLine): number {
    this.#lastNumber = Math.max(this.#lastNumber + 1, line.timeMs * numbersPerMs)
    this.#buffer.append(source, line, this.#lastNumber)
    if (this.#isOnDisk) this.#writer?.wake()
    return this.#lastNumber
  }

  /** Writes a batch now, and applies the limits. */
  async flush(): Promise<void> {
    await this.#writer?.flush()
  }

  /** Rejects with `FndError`. */
  async page(request: PageRequest): Promise<Page> {
    await this.#writer?.loaded
    const { isBackward } = request
    const nowMs = this.#clock.nowMs()
    // A segment is deleted only when its newest line has expired.
    const keptFromMs = this.#isOnDisk ? nowMs - (this.#disk?.ageMsMax ?? 0) : 0
    const sinceMs = Math.max(request.filter.sinceMs ?? 0, keptFromMs)
    const filter = { ...request.filter, sinceMs }
    const range = narrow(request.range, filter, nowMs, leadMsMax)
    const plan = () => ({ ...request, filter, ...this.#plan(filter, range, isBackward) })
    const { lines, done, damaged } = await this.#thread.scan(plan).catch((error: Error) => {
      // The client only learns that this node is missing.
      this.#disk?.logger.warn({ reason: error.message }, 'cannot search function logs')
      throw error
    })
    for (const file of damaged) this.#report(file)
    return { lines, rest: restOf(range, done, isBackward) }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#thread[Symbol.dispose]()
    await this.#writer?.[Symbol.asyncDispose]()
  }

  #plan(filter: LogFilter, range: Range, isBackward: boolean) {
    const parts: StoredPart[] = []
    for (const segment of this.#writer?.segments.all() ?? []) {
      if (!matchesSource(filter, segment)) continue
      const { appId, fnId, first, last, length, path: content } = segment
      parts.push({ appId, fnId, first, last, length, content, cost: length + fileCostBytes })
    }
    for (const fn of this.#buffer.fns()) {
      const { appId, fnId } = fn.source
      for (const block of matchesSource(filter, fn.source) ? blocksOf(fn) : []) {
        const { first, last, length } = block
        const cost = block.heldBytes * blockCostFactor
        parts.push({ appId, fnId, first, last, length, content: block.bytes(), cost })
      }
    }
    return planPage(parts, range, isBackward)
  }

  #report({ path, reason }: ScanResponse['damaged'][number]): void {
    if (this.#reportedFiles.has(path) || this.#reportedFiles.size >= reportedFilesMax) return
    this.#reportedFiles.add(path)
    this.#disk?.logger.warn({ path, reason }, 'skipped unreadable function logs')
  }
}
