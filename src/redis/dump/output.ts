/** Writes the lengths, strings and listpacks of Redis's RDB format. */
import type { Bytes } from '../../store/redis/codec.ts'
import { uint32, uint64 } from '../data/encoding.ts'

const byte = String.fromCharCode
const scratch = Buffer.alloc(8)

export function lengthBytes(length: number | bigint): Bytes {
  const small = Number(length)
  if (small < 0 || small >= 2 ** 32) return `\x81${uint64(BigInt(length))}`
  if (small < 64) return byte(small)
  return small < 2 ** 14 ? byte(0x40 | (small >> 8), small & 255) : `\x80${uint32(small)}`
}

export const stringBytes = (text: Bytes): Bytes => lengthBytes(text.length) + text

export function littleEndian(value: number | bigint, size: number): Bytes {
  scratch.writeBigInt64LE(BigInt(value))
  return scratch.toString('latin1', 0, size)
}

export function doubleBytes(value: number): Bytes {
  scratch.writeDoubleLE(value)
  return scratch.toString('latin1')
}

export type ListpackItem = Bytes | number | bigint

function itemBytes(item: ListpackItem): Bytes {
  if (typeof item === 'string') {
    const { length } = item
    if (length < 64) return byte(0x80 | length) + item
    if (length < 4096) return byte(0xe0 | (length >> 8), length & 255) + item
    return `\xf0${littleEndian(length, 4)}${item}`
  }
  const small = Number(item)
  if (small >= 0 && small < 128) return byte(small)
  return Math.abs(small) < 2 ** 23 ? `\xf2${littleEndian(item, 3)}` : `\xf4${littleEndian(item, 8)}`
}

/** Each item of a listpack is followed by its size, at seven bits to a byte. */
export function trailerLength(size: number): number {
  return 1 + Number(size >= 128) + Number(size >= 16383) + Number(size >= 2097151)
}

export function listpackBytes(items: readonly ListpackItem[]): Bytes {
  let body = ''
  for (const item of items) {
    const bytes = itemBytes(item)
    let shift = 7 * (trailerLength(bytes.length) - 1)
    body += bytes + byte(bytes.length >> shift)
    for (shift -= 7; shift >= 0; shift -= 7) body += byte(0x80 | ((bytes.length >> shift) & 127))
  }
  const header = littleEndian(body.length + 7, 4) + littleEndian(Math.min(items.length, 65535), 2)
  return stringBytes(`${header}${body}\xff`)
}
