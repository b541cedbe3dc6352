/** The parts of which rows are made. All of this is a stored format. */
import { createHash } from 'node:crypto'
import type { Bytes } from '../../store/redis/codec.ts'

const byte = String.fromCharCode
const scratch = new DataView(new ArrayBuffer(8))

export function uint32(value: number): Bytes {
  return byte(value >>> 24, (value >>> 16) & 255, (value >>> 8) & 255, value & 255)
}

/** Seven bytes, which hold any safe integer and sort as the numbers do. */
export function uint56(value: number): Bytes {
  const high = Math.floor(value / 2 ** 32)
  return byte(high >>> 16, (high >>> 8) & 255, high & 255) + uint32(value >>> 0)
}

export function readUint(bytes: Bytes, start: number, length: number): number {
  let value = 0
  for (let at = start; at < start + length; at++) value = value * 256 + bytes.charCodeAt(at)
  return value
}

export function uint64(value: bigint): Bytes {
  scratch.setBigUint64(0, value)
  return uint32(scratch.getUint32(0)) + uint32(scratch.getUint32(4))
}

export function readUint64(bytes: Bytes, start: number): bigint {
  scratch.setUint32(0, readUint(bytes, start, 4))
  scratch.setUint32(4, readUint(bytes, start + 4, 4))
  return scratch.getBigUint64(0)
}

/** Eight bytes that sort as the numbers do. Negative zero becomes zero. */
export function sortableDouble(value: number): Bytes {
  scratch.setFloat64(0, value + 0)
  const [high, low] = [scratch.getInt32(0), scratch.getInt32(4)]
  return high < 0 ? uint32(~high) + uint32(~low) : uint32(high ^ 0x80000000) + uint32(low)
}

export function readSortableDouble(bytes: Bytes): number {
  const [high, low] = [readUint(bytes, 0, 4), readUint(bytes, 4, 4)]
  const isNegative = high < 0x80000000
  scratch.setInt32(0, isNegative ? ~high : high ^ 0x80000000)
  scratch.setInt32(4, isNegative ? ~low : low)
  return scratch.getFloat64(0)
}

/** Seven bits to a byte, the lowest first. */
export function varint(value: number): Bytes {
  return value < 128 ? byte(value) : byte((value & 127) | 128) + varint(Math.floor(value / 128))
}

export function sized(bytes: Bytes): Bytes {
  return varint(bytes.length) + bytes
}

export class Reader {
  private readonly bytes: Bytes
  private at = 0

  constructor(bytes: Bytes) {
    this.bytes = bytes
  }

  get isDone(): boolean {
    return this.at >= this.bytes.length
  }

  varint(): number {
    let value = 0
    for (let scale = 1; ; scale *= 128) {
      const next = this.bytes.charCodeAt(this.at++)
      value += (next & 127) * scale
      if (!(next & 128)) return value
    }
  }

  take(length: number): Bytes {
    this.at += length
    return this.bytes.slice(this.at - length, this.at)
  }

  skip(length: number): void {
    this.at += length
  }

  sized(): Bytes {
    return this.take(this.varint())
  }

  rest(): Bytes {
    return this.bytes.slice(this.at)
  }
}

export function pack(items: readonly Bytes[]): Bytes {
  let bytes = ''
  for (const item of items) bytes += sized(item)
  return bytes
}

export function unpack(bytes: Bytes): Bytes[] {
  const items: Bytes[] = []
  for (const reader = new Reader(bytes); !reader.isDone;) items.push(reader.sized())
  return items
}

export function countPacked(bytes: Bytes): number {
  let count = 0
  for (const reader = new Reader(bytes); !reader.isDone; count++) reader.skip(reader.varint())
  return count
}

const longestName = 1024

/** Sorts after every shortened name. */
export const afterAllNames = '\xff'.repeat(longestName + 33)

export function isLong(name: Bytes): boolean {
  return name.length > longestName
}

/** A name as a part of a row's key. A long one is cut, and the row's value must hold it whole. */
export function shorten(name: Bytes): Bytes {
  if (!isLong(name)) return name
  return name.slice(0, longestName) + createHash('sha256').update(name, 'latin1').digest('binary')
}

/** A name behind a hash of 32 bits (FNV-1a, then mixed), which is the cursor of the scans. */
export function hashed(name: Bytes): Bytes {
  const short = shorten(name)
  let hash = 0x811c9dc5
  for (let at = 0; at < short.length; at++) hash = Math.imul(hash ^ short.charCodeAt(at), 0x1000193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  return uint32(hash ^ (hash >>> 13)) + short
}

/** The first key after all that begin with `prefix`, which must not be all 0xff. */
export function after(prefix: Bytes): Bytes {
  const last = prefix.charCodeAt(prefix.length - 1)
  return last === 255 ? after(prefix.slice(0, -1)) : prefix.slice(0, -1) + byte(last + 1)
}
