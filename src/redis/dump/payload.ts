/** The payload of `DUMP`: a type, a value in Redis's RDB format, its version and a checksum. */
import type { Bytes } from '../../store/redis/codec.ts'
import { toFloat } from '../commands/arguments.ts'
import { fail } from '../data/failure.ts'
import { checksum } from './checksum.ts'
import { failFormat, Input, type Meter } from './input.ts'
import { doubleBytes, lengthBytes, littleEndian, stringBytes } from './output.ts'
import { readStream, streamBytes } from './streams.ts'
import type { PlainValue, Value } from './value.ts'

/** A payload names the oldest version that has its type, so that older servers accept it. */
const [plainVersion, streamVersion] = [9, 10]
const newestVersion = 12
const writtenTags = { string: 0, list: 1, set: 2, hash: 4, zset: 5, stream: 19 } as const

const isPaired = (type: string): boolean => type === 'hash' || type === 'zset'

function plainBytes({ type, items }: PlainValue): Bytes {
  const count = type === 'string' ? '' : lengthBytes(items.length / (isPaired(type) ? 2 : 1))
  const parts = items.map((item, at) =>
    type === 'zset' && at % 2 === 1 ? doubleBytes(toFloat(item)) : stringBytes(item),
  )
  return count + parts.join('')
}

export function encodePayload(value: Value): Bytes {
  const isStream = value.type === 'stream'
  const body =
    String.fromCharCode(writtenTags[value.type]) +
    (isStream ? streamBytes(value) : plainBytes(value)) +
    littleEndian(isStream ? streamVersion : plainVersion, 2)
  return body + checksum(body)
}

function plain(type: PlainValue['type'], items: Bytes[]): PlainValue {
  if (items.length === 0 || (isPaired(type) && items.length % 2 === 1)) failFormat()
  const isBadScore = (item: Bytes, at: number) => at % 2 === 1 && Number.isNaN(toFloat(item))
  return type === 'zset' && items.some(isBadScore) ? failFormat() : { type, items }
}

function many(input: Input, type: PlainValue['type'], read: () => Bytes | Bytes[]): PlainValue {
  return plain(type, input.list(read).flat())
}

/** By the tag of the type. */
const readers: Readonly<Record<number, (input: Input) => Value>> = {
  0: input => plain('string', [input.string()]),
  1: input => many(input, 'list', () => input.string()),
  2: input => many(input, 'set', () => input.string()),
  4: input => many(input, 'hash', () => [input.string(), input.string()]),
  5: input => many(input, 'zset', () => [input.string(), String(input.take(8).readDoubleLE())]),
  11: input => plain('set', input.intset()),
  15: input => readStream(input, 1),
  16: input => plain('hash', input.listpack()),
  17: input => plain('zset', input.listpack()),
  18: input =>
    many(input, 'list', () => (input.length() === 1 ? input.string() : input.listpack())),
  19: input => readStream(input, 2),
  20: input => plain('set', input.listpack()),
  21: input => readStream(input, 3),
}

/** Throws `CommandError`. */
export function decodePayload(payload: Bytes, meter: Meter): Value {
  // The checksum of a large payload is already too long for the event loop.
  meter.charge(payload.length / 128)
  const isKnown = payload.length >= 10 && payload.charCodeAt(payload.length - 10) <= newestVersion
  if (!isKnown || checksum(payload.slice(0, -8)) !== payload.slice(-8)) {
    fail('DUMP payload version or checksum are wrong')
  }
  const input = new Input(meter, Buffer.from(payload.slice(0, -10), 'latin1'))
  return readers[input.byte()]?.(input) ?? failFormat()
}
