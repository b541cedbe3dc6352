/**
 * Makes the pages of a compacted LMDB file independent of their position. Compaction numbers the
 * pages anew, so one more page would otherwise change every page after it.
 */
import { headerBytes, nodeBytes, pageFlags } from './lmdb-pages.ts'

const hasOverflow = 1
const numberBytes = 6
const numberCount = 2 ** (8 * numberBytes)

/** `start` is the beginning of the file. */
export function pageBytesOf(start: Buffer): number {
  return start.readUInt32LE(48)
}

/** Takes all pages of one file, in order. */
export class PageRelocator {
  #number = 0
  /** The pages of a large value have no header after the first. */
  #nextHeader = 0

  /** Compaction leaves old bytes of its buffer in the middle of a page. Call it before `toggle`. */
  clearUnused(page: Buffer): void {
    if (this.#number !== this.#nextHeader || !hasNodes(page)) return
    page.fill(0, headerBytes + page.readUInt16LE(20), headerBytes + page.readUInt16LE(22))
  }

  /** Turns each page number into its distance from this page, or such a distance back. */
  toggle(page: Buffer): void {
    const number = this.#number++
    if (number !== this.#nextHeader) return
    const isOverflow = (page.readUInt16LE(18) & pageFlags.overflow) !== 0
    this.#nextHeader += isOverflow ? page.readUInt32LE(20) : 1
    for (const at of offsetsOfNumbers(page)) {
      const toggled = (numberCount + number - page.readUIntLE(at, numberBytes)) % numberCount
      page.writeUIntLE(toggled, at, numberBytes)
    }
  }
}

function hasNodes(page: Buffer): boolean {
  return (page.readUInt16LE(18) & (pageFlags.branch | pageFlags.leaf)) !== 0
}

/** Where the page has its own number, and those of its children or its large values. */
function offsetsOfNumbers(page: Buffer): number[] {
  const offsets = [0]
  if (!hasNodes(page)) return offsets
  const isBranch = (page.readUInt16LE(18) & pageFlags.branch) !== 0
  for (let slot = 0; slot < page.readUInt16LE(20); slot += 2) {
    const at = headerBytes + page.readUInt16LE(headerBytes + slot)
    if (isBranch) offsets.push(at)
    else if (page.readUInt16LE(at + 4) === hasOverflow)
      offsets.push(at + nodeBytes + page.readUInt16LE(at + 6))
  }
  return offsets
}
