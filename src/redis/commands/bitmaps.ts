/** Strings as arrays of bits. Bit 0 is the highest bit of the first byte. */
import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import type { Head, Keyspace } from '../data/keyspace.ts'
import { editString, StringEditor } from '../data/string-editor.ts'
import { type Command, type Family, failSyntax, integer, isSecond } from './arguments.ts'

const badOffset = 'bit offset is not an integer or out of range'

export function parseBitOffset(text: Bytes, unit = 1): number {
  const offset = integer(text, badOffset) * unit
  return offset < 0 || offset >= 2 ** 32 ? fail(badOffset) : offset
}

const maskOf = (offset: number): number => 0x80 >> (offset & 7)

const getbit: Command = (db, [, key, offsetText]) => {
  const offset = parseBitOffset(offsetText)
  const byte = editString(db, key).read(offset >>> 3, 1)
  return Math.sign(byte.charCodeAt(0) & maskOf(offset))
}

const setbit: Command = (db, [, key, offsetText, bit]) => {
  const offset = parseBitOffset(offsetText)
  if (bit !== '0' && bit !== '1') fail('bit is not an integer or out of range')
  const string = editString(db, key)
  const old = string.read(offset >>> 3, 1).charCodeAt(0)
  const mask = maskOf(offset)
  string.write(offset >>> 3, String.fromCharCode(bit === '1' ? old | mask : old & ~mask))
  if (string.isChanged) string.save('setbit')
  return Math.sign(old & mask)
}

/** Both bits are included. */
interface BitRange {
  readonly first: number
  readonly last: number
}

const bitsPerUnit = (word: Bytes = 'byte'): number => (isSecond(word, 'byte', 'bit') ? 1 : 8)

/** Undefined if the range is empty. Negative ends count from the back. */
function rangeOf(head: Head, start: number, end: number, unit: number): BitRange | undefined {
  const length = (head.count * 8) / unit
  const resolve = (index: number) => (index < 0 ? Math.max(index + length, 0) : index)
  const [first, last] = [resolve(start), Math.min(resolve(end), length - 1)]
  return first > last ? undefined : { first: first * unit, last: (last + 1) * unit - 1 }
}

function invert(bytes: Buffer): void {
  for (let at = 0; at < bytes.length; at++) bytes[at] = ~(bytes[at] as number)
}

/** The bytes that the range touches, with a one wherever the range has `bit`. */
function findBits(db: Keyspace, head: Head, { first, last }: BitRange, bit: number): Buffer {
  const bytes = Buffer.from(db.readSubstring(head, first >>> 3, (last >>> 3) + 1), 'latin1')
  if (bit === 0) invert(bytes)
  bytes[0] = bytes.readUInt8(0) & (0xff >> (first & 7))
  bytes[bytes.length - 1] = bytes.readUInt8(bytes.length - 1) & (0xff << (7 - (last & 7)))
  return bytes
}

const onesInByte = Uint8Array.from(
  { length: 256 },
  (_, byte) => byte.toString(2).replaceAll('0', '').length,
)

const bitcount: Command = (db, words) => {
  const head = db.find(words[1], 'string')
  if (head === undefined) return 0
  if (words.length === 3 || words.length > 5) failSyntax()
  const [start, end] = [integer(words[2] ?? '0'), integer(words[3] ?? '-1')]
  if (start < 0 && start > end) return 0
  const range = rangeOf(head, start, end, bitsPerUnit(words[4]))
  if (range === undefined) return 0
  const bytes = findBits(db, head, range, 1)
  let count = 0
  for (let at = 0; at < bytes.length; at++) count += onesInByte[bytes[at] as number] as number
  return count
}

/** `BITPOS` reads this many bits at first, since it is often used to step through a bitmap. */
const firstSearchBits = 8192

const bitpos: Command = (db, words) => {
  const bit = integer(words[2])
  if (bit !== 0 && bit !== 1) fail('The bit argument must be 1 or 0.')
  const head = db.find(words[1], 'string')
  if (head === undefined) return bit === 1 ? -1 : 0
  if (words.length > 6) failSyntax()
  const [start, unit] = [integer(words[3] ?? '0'), bitsPerUnit(words[5])]
  const range = rangeOf(head, start, integer(words[4] ?? '-1'), unit)
  if (range === undefined) return -1
  for (let { first } = range, bits = firstSearchBits; first <= range.last; bits *= 16) {
    const bytes = findBits(db, head, { first, last: Math.min(first + bits - 1, range.last) }, bit)
    const at = bytes.findIndex(byte => byte !== 0)
    if (at >= 0) return ((first >>> 3) + at) * 8 + Math.clz32(bytes.readUInt8(at)) - 24
    first += bits
  }
  // Without an end, the string counts as followed by zeros.
  return bit === 0 && words.length < 5 ? range.last + 1 : -1
}

const operators = new Map<string, (a: number, b: number) => number>([
  ['and', (a, b) => a & b],
  ['or', (a, b) => a | b],
  ['xor', (a, b) => a ^ b],
])

const bitop: Command = (db, [, word, target, ...keys]) => {
  const name = word.toLowerCase()
  const operator = operators.get(name)
  if (operator === undefined && name !== 'not') failSyntax()
  if (name === 'not' && keys.length > 1) fail('BITOP NOT must be called with a single source key.')
  const [first = '', ...others] = keys.map(key => db.readString(db.open(key, 'string')))
  const length = others.reduce((most, other) => Math.max(most, other.length), first.length)
  db.checkValueSize(length)
  db.store.charge((keys.length * length) / 128)
  const result = Buffer.from(first.padEnd(length, '\0'), 'latin1')
  if (operator === undefined) invert(result)
  else {
    for (const other of others) {
      for (let at = 0; at < length; at++) {
        result[at] = operator(result[at] as number, at < other.length ? other.charCodeAt(at) : 0)
      }
    }
  }
  db.storeResult(target, 'string', 'set', head => {
    const string = new StringEditor(db, head)
    string.write(0, result.toString('latin1'))
    if (length > 0) string.save()
  })
  return length
}

export const bitmapCommands: Family = { getbit, setbit, bitcount, bitpos, bitop }
