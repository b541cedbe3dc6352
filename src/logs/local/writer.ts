/**
 * Moves buffered lines to the segment files in batches, and keeps those within their limits. While
 * the disk is full or slow, lines stay in the buffer, which drops them when it is full.
 */
import { dirname } from 'node:path'
import type { Logger } from '../../base/log.ts'
import { type Clock, systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import { freeBytesForLogs } from '../../health/disk.ts'
import type { LogBuffer } from './buffer.ts'
import { fileCostBytes, type SegmentLimits, Segments } from './segments.ts'

export interface DiskOptions extends SegmentLimits {
  readonly dir: string
  readonly logger: Pick<Logger, 'info' | 'warn'>
  /** Replaces `freeBytesForLogs`. */
  readonly readFreeBytes?: (dir: string) => Promise<number>
}

/** A crash loses the lines of this time. */
const batchMs = 200
const batchBytesMax = 1024 * 1024
const retryMs = 2000
/** Segments expire, and other programs fill the disk, while nothing is written. */
const sweepMs = 5000
const warnEveryMs = 60_000
/** A disk that hangs must not keep the node from stopping. */
const closeMsMax = 5000

export class LogWriter implements AsyncDisposable {
  readonly segments: Segments
  /** Resolves when the files of earlier runs are listed. */
  readonly loaded: Promise<void>
  readonly #options: DiskOptions
  readonly #buffer: LogBuffer
  readonly #clock: Clock
  readonly #batchBytes: number
  readonly #warnedMs = new Map<string, number>()
  #timer: Timer | undefined
  /** The delay of the timer; 0 while new lines must not bring it forward. */
  #waitMs = 0
  #flushing: Promise<void> | undefined
  #reportedDrops = 0
  #isFailing = false
  #isClosed = false

  constructor(options: DiskOptions, buffer: LogBuffer, bufferBytes: number, clock: Clock) {
    this.#options = options
    this.#buffer = buffer
    this.#clock = clock
    this.segments = new Segments(options.dir, options)
    this.#batchBytes = Math.min(batchBytesMax, this.segments.segmentBytesMax, bufferBytes / 4)
    this.loaded = this.segments.load().catch(({ message: reason }: Error) => {
      this.#warn('cannot list the function logs of earlier runs', { reason })
    })
    void this.flush()
  }

  /** Without it, the writer only removes the files of earlier runs. */
  get isOn(): boolean {
    return this.#options.bytesMax > 0
  }

  /** Call it after each line. */
  wake(): void {
    this.#schedule(this.#buffer.heldBytes >= this.#batchBytes ? 1 : batchMs)
    if (this.#buffer.droppedLinesTotal === this.#reportedDrops) return
    this.#reportedDrops = this.#buffer.droppedLinesTotal
    this.#warn('dropping function output, because the disk is full or too slow')
  }

  /** Writes a batch of each function. Never rejects. */
  flush(): Promise<void> {
    this.#flushing ??= this.#flush()
    return this.#flushing
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    await withTimeout(systemClock, this.#drain(), closeMsMax)
    if (this.#hasLines) this.#warn('some function output was not written to disk')
  }

  get #hasLines(): boolean {
    return this.isOn && this.#buffer.heldBytes > 0
  }

  async #drain(): Promise<void> {
    await this.#flushing
    do await this.flush()
    while (this.#hasLines && !this.#isFailing)
  }

  #schedule(waitMs: number): void {
    if (waitMs >= this.#waitMs || this.#isClosed) return
    clearTimeout(this.#timer)
    this.#waitMs = waitMs
    this.#timer = setTimeout(() => void this.flush(), waitMs).unref()
  }

  async #flush(): Promise<void> {
    clearTimeout(this.#timer)
    this.#waitMs = 0
    await this.loaded
    const reason = await this.#write().catch(({ message }: Error) => message)
    if (reason !== undefined) {
      this.#warn('cannot write function logs to disk; keeping the newest in memory', { reason })
    } else if (this.#isFailing) this.#options.logger.info('function logs are written to disk again')
    this.#isFailing = reason !== undefined
    this.#flushing = undefined
    this.#waitMs = Infinity
    if (this.#isFailing) {
      this.#schedule(retryMs)
      this.#waitMs = 0
    } else if (this.#hasLines) this.wake()
    else if (this.segments.costBytes > 0) this.#schedule(sweepMs)
  }

  /** Resolves with the reason if lines cannot be written. */
  async #write(): Promise<string | undefined> {
    const { segments } = this
    if (segments.costBytes === 0 && !this.#hasLines) return undefined
    const { dir, bytesMax, readFreeBytes = freeBytesForLogs } = this.#options
    await segments.removeExpired(this.#clock.nowMs())
    const roomBytes = Math.min(bytesMax, segments.costBytes + (await readFreeBytes(dirname(dir))))
    const makeRoom = async (bytes: number) => {
      if (segments.costBytes === 0 || segments.costBytes + bytes <= roomBytes) return
      if (roomBytes < bytesMax) this.#warn('deleting function logs, because disk space is low')
      await segments.shrinkTo(roomBytes - bytes)
    }
    await makeRoom(0)
    for (const fn of this.isOn ? this.#buffer.fns() : []) {
      const blocks = this.#buffer.beginWrite(fn, this.#batchBytes)
      if (blocks.length === 0) continue
      const bytes = blocks.reduce((sum, { length }) => sum + length, fileCostBytes)
      if (bytes > roomBytes) return 'disk space is low'
      await makeRoom(bytes)
      await segments.append(fn.source, blocks, () => this.#buffer.endWrite(fn))
    }
    return undefined
  }

  #warn(message: string, fields: object = {}): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - (this.#warnedMs.get(message) ?? -Infinity) < warnEveryMs) return
    this.#warnedMs.set(message, nowMs)
    this.#options.logger.warn({ dir: this.#options.dir, ...fields }, message)
  }
}
