/** Encodes netlink attributes, whose numbers nftables wants in network byte order. Pure. */
import { NFTA_DATA_VALUE, NFTA_LIST_ELEM, NLA_F_NESTED } from './constants.ts'

/** A list stands for nested attributes. */
export type Value = number | string | Uint8Array | readonly Attribute[]
export type Attribute = readonly [type: number, value: Value]

const headerBytes = 4

export function encodeAttributes(attributes: readonly Attribute[]): Buffer {
  return Buffer.concat(
    attributes.map(([type, value]) => {
      const payload = encodeValue(value)
      const header = Buffer.alloc(headerBytes)
      header.writeUInt16LE(headerBytes + payload.length, 0)
      header.writeUInt16LE(Array.isArray(value) ? type | NLA_F_NESTED : type, 2)
      return Buffer.concat([header, padded(payload)])
    }),
  )
}

/** The payloads by their type. */
export function decodeAttributes(bytes: Buffer): Map<number, Buffer> {
  const found = new Map<number, Buffer>()
  for (let at = 0; at + headerBytes <= bytes.length;) {
    const length = Math.max(headerBytes, bytes.readUInt16LE(at))
    found.set(bytes.readUInt16LE(at + 2), bytes.subarray(at + headerBytes, at + length))
    at += Math.ceil(length / 4) * 4
  }
  return found
}

function encodeValue(value: Value): Uint8Array {
  if (typeof value === 'string') return Buffer.from(`${value}\0`)
  if (typeof value === 'number')
    return Uint8Array.of(value >>> 24, value >>> 16, value >>> 8, value)
  return value instanceof Uint8Array ? value : encodeAttributes(value)
}

/** Attributes and registers are aligned to four bytes. */
export function padded(bytes: Uint8Array): Buffer {
  return Buffer.concat([bytes], Math.ceil(bytes.length / 4) * 4)
}

export function listOf(items: readonly Value[]): Attribute[] {
  return items.map(item => [NFTA_LIST_ELEM, item])
}

export function dataOf(bytes: Uint8Array): Attribute[] {
  return [[NFTA_DATA_VALUE, bytes]]
}
