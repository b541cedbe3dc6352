/**
 * The lines that are not on disk, in bounded memory. At the limit, the function that holds the most
 * loses its oldest block, so that a noisy function cannot evict the quiet ones. Pure.
 */
import { Block, type NewLine } from './block.ts'
import { type LogSource, noticeText } from './log-line.ts'

export interface FnBuffer {
  readonly source: LogSource
  /** Oldest first. */
  readonly blocks: Block[]
  /** Blocks that are being written. They are older than all others, and cannot be dropped. */
  writing: readonly Block[]
  /** Stands for the lines that were dropped before `blocks`. */
  gap: { readonly lines: number; readonly notice: Block } | undefined
  /** Memory of `blocks` and `gap`. */
  heldBytes: number
}

const blockBytesMax = 64 * 1024

export function largestOf<T>(all: Iterable<T>, sizeOf: (one: T) => number): T | undefined {
  let [largest, size] = [undefined as T | undefined, 0]
  for (const one of all) if (sizeOf(one) > size) [largest, size] = [one, sizeOf(one)]
  return largest
}

export class LogBuffer {
  readonly #bytesMax: number
  readonly #blockBytesMax: number
  readonly #dropReason: string
  /** By function id. */
  readonly #fns = new Map<string, FnBuffer>()
  #heldBytes = 0
  #droppedLinesTotal = 0

  /** `dropReason` ends the notice that replaces dropped lines. */
  constructor(bytesMax: number, dropReason: string) {
    this.#bytesMax = bytesMax
    this.#blockBytesMax = Math.min(blockBytesMax, Math.floor(bytesMax / 16))
    this.#dropReason = dropReason
  }

  get heldBytes(): number {
    return this.#heldBytes
  }

  get droppedLinesTotal(): number {
    return this.#droppedLinesTotal
  }

  fns(): FnBuffer[] {
    return [...this.#fns.values()]
  }

  append(source: LogSource, line: NewLine, number: number): void {
    const fn = this.#fns.get(source.fnId) ?? this.#add(source)
    let block = fn.blocks.at(-1)
    let heldBefore = block?.heldBytes ?? 0
    if (block === undefined || !block.fits(line, this.#blockBytesMax)) {
      block = new Block(source)
      heldBefore = 0
      fn.blocks.push(block)
    }
    block.append(line, number, this.#blockBytesMax)
    this.#hold(fn, block.heldBytes - heldBefore)
    if (this.#heldBytes > this.#bytesMax) this.#shrink()
  }

  /** Takes the oldest blocks for writing, at least one. They stay readable until `endWrite`. */
  beginWrite(fn: FnBuffer, bytesMax: number): readonly Block[] {
    let [count, bytes] = [0, 0]
    for (const block of fn.blocks) {
      bytes += block.length
      if (count > 0 && bytes > bytesMax) break
      count += 1
    }
    // After a failed write, the same blocks are tried again.
    if (fn.writing.length > 0) return fn.writing
    fn.writing = [...(fn.gap === undefined ? [] : [fn.gap.notice]), ...fn.blocks.splice(0, count)]
    fn.gap = undefined
    fn.heldBytes -= heldBytesOf(fn.writing)
    return fn.writing
  }

  /** The blocks of `beginWrite` are on disk. */
  endWrite(fn: FnBuffer): void {
    this.#heldBytes -= heldBytesOf(fn.writing)
    fn.writing = []
    this.#forgetIfEmpty(fn)
  }

  #add(source: LogSource): FnBuffer {
    const fn = { source, blocks: [], writing: [], gap: undefined, heldBytes: 0 }
    this.#fns.set(source.fnId, fn)
    return fn
  }

  #hold(fn: FnBuffer, bytes: number): void {
    fn.heldBytes += bytes
    this.#heldBytes += bytes
  }

  #shrink(): void {
    while (this.#heldBytes > this.#bytesMax) {
      const fn = largestOf(this.#fns.values(), ({ heldBytes }) => heldBytes)
      if (fn === undefined) return
      this.#dropOldest(fn)
    }
  }

  /** A function that has only its notice left loses that too. */
  #dropOldest(fn: FnBuffer): void {
    const { gap } = fn
    this.#hold(fn, -(gap?.notice.heldBytes ?? 0))
    fn.gap = undefined
    const block = fn.blocks.shift()
    if (block === undefined) return this.#forgetIfEmpty(fn)
    this.#droppedLinesTotal += block.lines
    const lines = (gap?.lines ?? 0) + block.lines
    const bytes = Buffer.from(noticeText(`${lines} earlier lines ${this.#dropReason}`))
    const notice = new Block(fn.source, true)
    const { lastCallId: callId, lastMs: timeMs } = block
    notice.append({ callId, timeMs, stream: 'stderr', bytes }, block.last, 0)
    fn.gap = { lines, notice }
    this.#hold(fn, notice.heldBytes - block.heldBytes)
  }

  #forgetIfEmpty(fn: FnBuffer): void {
    const isEmpty = fn.heldBytes === 0 && fn.writing.length === 0
    if (isEmpty && this.#fns.get(fn.source.fnId) === fn) this.#fns.delete(fn.source.fnId)
  }
}

export function blocksOf({ writing, gap, blocks }: FnBuffer): Block[] {
  return [...writing, ...(gap === undefined ? [] : [gap.notice]), ...blocks]
}

function heldBytesOf(blocks: readonly Block[]): number {
  return blocks.reduce((sum, { heldBytes }) => sum + heldBytes, 0)
}
