/**
 * The format of the journal's files. Pure.
 *
 * A file is a sequence of 512-byte sectors, each of which a disk writes atomically. A journal write
 * occupies consecutive sectors and shares none with another write. A sector holds, little-endian:
 * u32 CRC-32C of the rest of the sector, u32 position within the write, f64 write number, u32 total
 * length of the write, then its part of the payload. An all-zero sector was never written.
 *
 * Write numbers are consecutive, and a write starts only after the previous one is durable. So only
 * the last write can be torn, and that is detectable: each of its sectors is either valid, or
 * unchanged with a lower number. Anything else is corruption, even in the last write. One checksum
 * over the whole write could not distinguish the two.
 */

import { crc32cIn } from '../../base/crc32c.ts'
import { StartError } from '../../base/errors.ts'
import { journalFiles, recoveryHint } from './records.ts'

export const sectorBytes = 512
const headerBytes = 20
const partBytes = sectorBytes - headerBytes
/** Offset of the first byte that the checksum covers. */
const checksumFrom = 4

export interface JournalWrite {
  readonly number: number
  readonly bytes: Uint8Array
}

export interface JournalScan {
  /** The consecutive writes after `checkpointed`. */
  readonly writes: readonly JournalWrite[]
  /** The highest number in use, even by a torn write; at least `checkpointed`. */
  readonly lastNumber: number
}

interface Sector {
  readonly part: number
  readonly number: number
  readonly length: number
  readonly bytes: Uint8Array
}

/** How many sectors a write of `length` bytes occupies. */
export function sectorCount(length: number): number {
  return Math.max(1, Math.ceil(length / partBytes))
}

/** A reusable buffer for encoding writes. */
export interface SectorBuffer {
  readonly bytes: Uint8Array
  readonly view: DataView
}

export function sectorBuffer(bytes: Uint8Array): SectorBuffer {
  return { bytes, view: new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength) }
}

/** Encodes a write at the start of `buffer`; returns the part that it used. */
export function encodeSectors({ number, bytes }: JournalWrite, buffer: SectorBuffer): Uint8Array {
  const count = sectorCount(bytes.length)
  const sectors = buffer.bytes.subarray(0, count * sectorBytes)
  const { view } = buffer
  // The parts move to their sectors from the last to the first, which needs no view for each.
  sectors.set(bytes, headerBytes)
  sectors.fill(0, headerBytes + bytes.length, headerBytes + count * partBytes)
  for (let part = count - 1; part >= 0; part--) {
    const at = part * sectorBytes
    const from = headerBytes + part * partBytes
    if (part > 0) sectors.copyWithin(at + headerBytes, from, from + partBytes)
    view.setUint32(at + 4, part, true)
    view.setFloat64(at + 8, number, true)
    view.setUint32(at + 16, bytes.length, true)
    view.setUint32(at, crc32cIn(view, at + checksumFrom, at + sectorBytes), true)
  }
  return sectors
}

/**
 * Finds the writes after number `checkpointed`. They begin at the start of one file and may
 * continue at the start of the other. Throws `StartError` on corruption.
 */
export function scanJournal(files: readonly Uint8Array[], checkpointed: number): JournalScan {
  const writes: JournalWrite[] = []
  const expected = () => checkpointed + writes.length + 1
  const findStartFile = () => files.find(file => partAt(file, 0, expected(), 0) !== undefined)
  for (let file = findStartFile(); file !== undefined; file = findStartFile()) {
    let at = 0
    for (;;) {
      const write = writeAt(file, at, expected())
      if (write === undefined) break
      writes.push(write)
      at += sectorCount(write.bytes.length)
    }
    // The file's first write is torn.
    if (at === 0) break
  }
  const lastNumber = Math.max(...files.map(file => highestNumber(file, checkpointed)))
  if (lastNumber > expected()) {
    throw corruptionError(`lacks write ${expected()}, but holds write ${lastNumber}`)
  }
  return { writes, lastNumber }
}

/** Undefined when the write is missing or torn. */
function writeAt(file: Uint8Array, from: number, number: number): JournalWrite | undefined {
  const first = partAt(file, from, number, 0)
  if (first === undefined) return undefined
  const bytes = new Uint8Array(first.length)
  let isComplete = true
  // A torn write is read to its end too, since none of its sectors may be corrupt.
  for (let part = 0; part < sectorCount(first.length); part++) {
    const found = partAt(file, from + part, number, part)
    if (found === undefined) isComplete = false
    else bytes.set(found.bytes.subarray(0, first.length - part * partBytes), part * partBytes)
  }
  return isComplete ? { number, bytes } : undefined
}

/** One sector's part of the write numbered `wanted`; undefined if it belongs to an older write. */
function partAt(file: Uint8Array, at: number, wanted: number, part: number): Sector | undefined {
  const sector = sectorAt(file, at)
  if (sector === 'damaged') throw corruptionError(`has a damaged sector in write ${wanted}`)
  return sector?.number === wanted && sector.part === part ? sector : undefined
}

/** The highest write number in the file, and at least `checkpointed`. */
function highestNumber(file: Uint8Array, checkpointed: number): number {
  const view = new DataView(file.buffer, file.byteOffset, file.byteLength)
  let highest = checkpointed
  for (let at = 0; (at + 1) * sectorBytes <= file.length; at++) {
    // Only sectors that would raise the result need their checksum verified.
    if (view.getFloat64(at * sectorBytes + 8, true) <= highest) continue
    const sector = sectorAt(file, at)
    if (sector !== 'damaged') highest = Math.max(highest, sector?.number ?? 0)
  }
  return highest
}

/** Undefined if the sector was never written, or is past the end of the file. */
function sectorAt(file: Uint8Array, at: number): Sector | 'damaged' | undefined {
  const bytes = file.subarray(at * sectorBytes, (at + 1) * sectorBytes)
  if (bytes.every(byte => byte === 0)) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  if (view.getUint32(0, true) !== crc32cIn(view, checksumFrom, bytes.length)) return 'damaged'
  return {
    part: view.getUint32(4, true),
    number: view.getFloat64(8, true),
    length: view.getUint32(16, true),
    bytes: bytes.subarray(headerBytes),
  }
}

function corruptionError(what: string): StartError {
  return new StartError(`The log's journal ${what}: ${journalFiles} is damaged. ${recoveryHint}`)
}
