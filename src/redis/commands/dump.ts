/** `DUMP` and `RESTORE`, in Redis's format, so that keys can move in both directions. */

import type { Bytes } from '../../store/redis/codec.ts'
import { Dictionary } from '../data/dictionary.ts'
import { readSortableDouble, sortableDouble, uint32 } from '../data/encoding.ts'
import { fail } from '../data/failure.ts'
import type { Head, Keyspace, KeyType } from '../data/keyspace.ts'
import { List } from '../data/list.ts'
import { SortedSet } from '../data/sorted-set.ts'
import { inPairs, ok } from '../reply.ts'
import { type Command, type Family, failSyntax, integer, Options, toFloat } from './arguments.ts'

/** The oldest version with the types that `DUMP` writes, and the newest that `RESTORE` reads. */
const [writtenVersion, newestVersion] = [9, 12]
const byte = String.fromCharCode

const crcTable: bigint[] = []

/** CRC-64 with the Jones polynomial, in little-endian order. */
function checksum(bytes: Bytes): Bytes {
  while (crcTable.length < 256) {
    let entry = BigInt(crcTable.length)
    for (let bit = 0; bit < 8; bit++)
      entry = (entry >> 1n) ^ (entry & 1n ? 0x95ac9329ac4bc9b5n : 0n)
    crcTable.push(entry)
  }
  let crc = 0n
  for (let at = 0; at < bytes.length; at++) {
    crc = (crc >> 8n) ^ (crcTable[Number(crc & 255n) ^ bytes.charCodeAt(at)] ?? 0n)
  }
  const result = Buffer.alloc(8)
  result.writeBigUInt64LE(crc)
  return result.toString('latin1')
}

function lengthBytes(length: number): Bytes {
  if (length < 64) return byte(length)
  return length < 2 ** 14 ? byte(0x40 | (length >> 8), length & 255) : `\x80${uint32(length)}`
}

const stringBytes = (text: Bytes) => lengthBytes(text.length) + text

function scoreBytes(score: Bytes): Bytes {
  const buffer = Buffer.alloc(8)
  buffer.writeDoubleLE(readSortableDouble(score))
  return buffer.toString('latin1')
}

function serialize(db: Keyspace, head: Head): Bytes {
  const collection = (tag: number, parts: Iterable<Bytes>) =>
    byte(tag) + lengthBytes(head.count) + [...parts].join('')
  if (head.type === 'string') return `\0${stringBytes(db.readString(head))}`
  if (head.type === 'list') return collection(1, new List(db, head).items(false).map(stringBytes))
  if (head.type === 'stream') fail('DUMP does not support streams. Copy the entries with XRANGE')
  const [tag, valueBytes] = (
    { set: [2, () => ''], hash: [4, stringBytes], zset: [5, scoreBytes] } as const
  )[head.type]
  const entries = new Dictionary(db, head).entries()
  return collection(
    tag,
    entries.map(([name, value]) => stringBytes(name) + valueBytes(value)),
  )
}

const failFormat = () => fail('Bad data format')

class Input {
  private readonly db: Keyspace
  private readonly bytes: Buffer
  private at = 0

  constructor(db: Keyspace, bytes: Bytes) {
    this.db = db
    this.bytes = Buffer.from(bytes, 'latin1')
  }

  take(length: number): Buffer {
    this.db.store.charge(0.1, length)
    if (this.at + length > this.bytes.length) failFormat()
    this.at += length
    return this.bytes.subarray(this.at - length, this.at)
  }

  byte(): number {
    return this.take(1).readUInt8()
  }

  private int(length: number): Bytes {
    const bytes = this.take(length)
    return String(length === 8 ? bytes.readBigInt64LE() : bytes.readIntLE(0, length))
  }

  length(first = this.byte()): number {
    if (first < 0x80) return first < 0x40 ? first : ((first & 63) << 8) | this.byte()
    return first === 0x80 ? this.take(4).readUInt32BE() : failFormat()
  }

  /** Expands LZF. */
  private expand(): Bytes {
    const [packedLength, length] = [this.length(), this.length()]
    this.db.store.charge(length / 64, length)
    const output = Buffer.alloc(length)
    let size = 0
    for (const end = this.at + packedLength; this.at < end; ) {
      const control = this.byte()
      if (control < 32) size += this.take(control + 1).copy(output, size)
      else {
        const count = (control >> 5) + (control >= 0xe0 ? this.byte() : 0) + 2
        const distance = ((control & 31) << 8) + this.byte() + 1
        if (distance > size || size + count > length) failFormat()
        for (const stop = size + count; size < stop; size++)
          output[size] = output[size - distance] ?? 0
      }
    }
    return size === length ? output.toString('latin1') : failFormat()
  }

  string(): Bytes {
    const first = this.byte()
    if (first === 0xc3) return this.expand()
    if (first >= 0xc0 && first < 0xc3) return this.int(1 << (first & 3))
    return this.take(this.length(first)).toString('latin1')
  }

  repeat(count: number, read: () => Bytes | Bytes[]): Bytes[] {
    const items: (Bytes | Bytes[])[] = []
    while (items.length < count) items.push(read())
    return items.flat()
  }

  private listpackItem(first: number): Bytes {
    const text = (length: number) => this.take(length).toString('latin1')
    if (first < 0x80) return String(first)
    if (first < 0xc0) return text(first & 63)
    if (first < 0xe0) return String(((((first & 31) << 8) | this.byte()) << 19) >> 19)
    if (first < 0xf0) return text(((first & 15) << 8) | this.byte())
    if (first === 0xf0) return text(this.take(4).readUInt32LE())
    return this.int([2, 3, 4, 8][first - 0xf1] ?? failFormat())
  }

  listpack(): Bytes[] {
    const input = new Input(this.db, this.string())
    const items: Bytes[] = []
    input.take(6)
    for (let first = input.byte(); first !== 255; first = input.byte()) {
      const start = input.at - 1
      items.push(input.listpackItem(first))
      // Each item is followed by its size, at seven bits to a byte.
      const size = input.at - start
      input.take(1 + [128, 16383, 2097151].filter(limit => size >= limit).length)
    }
    return items
  }

  intset(): Bytes[] {
    const input = new Input(this.db, this.string())
    const width = input.take(4).readUInt32LE()
    if (![2, 4, 8].includes(width)) failFormat()
    return input.repeat(input.take(4).readUInt32LE(), () => input.int(width))
  }
}

/** The type and the strings of a value. Scores are texts. */
function deserialize(input: Input): [KeyType, Bytes[]] {
  const many = (read: () => Bytes | Bytes[]) => input.repeat(input.length(), read)
  const readers: Record<number, () => [KeyType, Bytes[]]> = {
    0: () => ['string', [input.string()]],
    1: () => ['list', many(() => input.string())],
    2: () => ['set', many(() => input.string())],
    4: () => ['hash', many(() => [input.string(), input.string()])],
    5: () => ['zset', many(() => [input.string(), String(input.take(8).readDoubleLE())])],
    11: () => ['set', input.intset()],
    16: () => ['hash', input.listpack()],
    17: () => ['zset', input.listpack()],
    18: () => ['list', many(() => (input.length() === 1 ? input.string() : input.listpack()))],
    20: () => ['set', input.listpack()],
  }
  const [type, items] = readers[input.byte()]?.() ?? failFormat()
  const isPaired = type === 'hash' || type === 'zset'
  if (items.length === 0 || (isPaired && items.length % 2 === 1)) failFormat()
  const isBadScore = (item: Bytes, at: number) => at % 2 === 1 && Number.isNaN(toFloat(item))
  return type === 'zset' && items.some(isBadScore) ? failFormat() : [type, items]
}

function fill(db: Keyspace, head: Head, items: readonly Bytes[]): void {
  if (head.type === 'string') return db.writeString(head.key, items[0] ?? '')
  if (head.type === 'list') {
    const list = new List(db, head)
    list.push(items, true)
    return list.save()
  }
  const isSorted = head.type === 'zset'
  const target = isSorted ? new SortedSet(db, head) : new Dictionary(db, head)
  const entries = head.type === 'set' ? items.map(item => [item, ''] as const) : inPairs(items)
  for (const [name, value] of entries) {
    target.set(name, isSorted ? sortableDouble(toFloat(value)) : value)
  }
  target.save()
}

const restore: Command = (db, words) => {
  const [, key, timeText, payload] = words
  const flags = new Set<string>()
  for (const options = new Options(words, 4); options.left > 0; ) {
    const name = options.name()
    if (name === 'idletime' || name === 'freq') integer(options.value())
    else flags.add(name === 'replace' || name === 'absttl' ? name : failSyntax())
  }
  if (!flags.has('replace') && db.find(key)) fail('Target key name already exists.', 'BUSYKEY')
  const time = integer(timeText)
  if (time < 0) fail('Invalid TTL value, must be >= 0')
  const isKnown = payload.length >= 10 && payload.charCodeAt(payload.length - 10) <= newestVersion
  if (!isKnown || checksum(payload.slice(0, -8)) !== payload.slice(-8)) {
    fail('DUMP payload version or checksum are wrong')
  }
  const [type, items] = deserialize(new Input(db, payload.slice(0, -10)))
  for (const item of items) db.checkValueSize(item.length)
  const head = db.replace(key, type)
  const deadline = time === 0 || flags.has('absttl') ? time : db.nowMs + time
  if (deadline !== 0 && deadline <= db.nowMs) return ok
  head.deadline = Math.min(deadline, Number.MAX_SAFE_INTEGER)
  fill(db, head, items)
  return ok
}

export const dumpCommands: Family = {
  restore,
  dump(db, [, key]) {
    const head = db.find(key)
    if (head === undefined) return null
    const body = serialize(db, head) + byte(writtenVersion, 0)
    db.store.charge(body.length / 16)
    return body + checksum(body)
  },
}
