/** `BITFIELD`: integers of up to 64 bits at any offset of a string. */
import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import { editString, type StringEditor } from '../data/string-editor.ts'
import type { Args } from '../types.ts'
import { type Command, type Family, failSyntax, int64, Options } from './arguments.ts'
import { parseBitOffset } from './bitmaps.ts'

interface Field {
  readonly isSigned: boolean
  readonly bits: number
  readonly offset: number
}

interface Operation extends Field {
  readonly name: string
  readonly operand: bigint
  readonly overflow: string
}

const argumentCounts = new Map(Object.entries({ get: 2, set: 3, incrby: 3, overflow: 1 }))
const badType =
  'Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.'
/** What an operation costs, in rows. */
const stepsPerOperation = 4

function parseField(type: Bytes, position: Bytes): Field {
  const isSigned = type[0] === 'i'
  const bits = Number(type.slice(1))
  if (!/^[iu][1-9]\d?$/.test(type) || bits > (isSigned ? 64 : 63)) fail(badType)
  const isIndex = position[0] === '#'
  const offset = isIndex ? parseBitOffset(position.slice(1), bits) : parseBitOffset(position)
  return { isSigned, bits, offset }
}

function parseOperations(words: Args): Operation[] {
  const operations: Operation[] = []
  let overflow = 'wrap'
  for (const options = new Options(words, 2); options.left > 0;) {
    const name = options.name()
    if (options.left < (argumentCounts.get(name) ?? Infinity)) failSyntax()
    if (name === 'overflow') {
      overflow = options.name()
      if (!['wrap', 'sat', 'fail'].includes(overflow)) fail('Invalid OVERFLOW type specified')
    } else {
      const field = parseField(options.value(), options.value())
      const operand = name === 'get' ? 0n : int64(options.value())
      operations.push({ ...field, name, operand, overflow })
    }
  }
  return operations
}

function wrap({ isSigned, bits }: Field, value: bigint): bigint {
  return isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value)
}

/** The value that a write stores, or null if it fails. */
function newValueOf(operation: Operation, old: bigint): bigint | null {
  const { name, isSigned, bits, operand, overflow } = operation
  // An unsigned field takes a negative value for a very large one.
  const wanted = name === 'set' ? wrap({ ...operation, bits: 64 }, operand) : old + operand
  const wrapped = wrap(operation, wanted)
  if (wrapped === wanted || overflow === 'wrap') return wrapped
  if (overflow === 'fail') return null
  const largest = (1n << BigInt(isSigned ? bits - 1 : bits)) - 1n
  if (wanted > largest) return largest
  return isSigned ? -largest - 1n : 0n
}

const endByteOf = ({ offset, bits }: Field): number => Math.ceil((offset + bits) / 8)

function apply(string: StringEditor, operation: Operation): bigint | null {
  const { name, offset, bits } = operation
  const [start, end] = [offset >>> 3, endByteOf(operation)]
  const shift = BigInt(end * 8 - offset - bits)
  const around = BigInt(`0x${Buffer.from(string.read(start, end - start), 'latin1').toHex()}`)
  const old = wrap(operation, around >> shift)
  if (name === 'get') return old
  const value = newValueOf(operation, old)
  if (value === null) return null
  const changed = around ^ (BigInt.asUintN(bits, old ^ value) << shift)
  const digits = changed.toString(16).padStart(2 * (end - start), '0')
  string.write(start, Buffer.from(digits, 'hex').toString('latin1'))
  return name === 'set' ? old : value
}

function bitfield(isReadOnly: boolean): Command {
  return (db, words) => {
    const operations = parseOperations(words)
    db.store.charge(operations.length * stepsPerOperation)
    const writes = operations.filter(({ name }) => name !== 'get')
    if (isReadOnly && writes.length > 0) fail('BITFIELD_RO only supports the GET subcommand')
    const string = editString(db, words[1])
    // As in Redis, even a write that overflows and fails lengthens the string.
    for (const write of writes) string.extend(endByteOf(write))
    const replies = operations.map(operation => apply(string, operation))
    const hasWritten = operations.some(({ name }, at) => name !== 'get' && replies[at] !== null)
    if (string.isChanged) string.save(hasWritten ? 'setbit' : undefined)
    return replies
  }
}

export const bitfieldCommands: Family = { bitfield: bitfield(false), bitfield_ro: bitfield(true) }
