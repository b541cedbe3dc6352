/** Reads the lengths, strings, listpacks and integer sets of Redis's RDB format. */
import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import type { Store } from '../data/store.ts'
import { trailerLength } from './output.ts'

/** Bounds the work, since a short payload can expand to a very large value. */
export type Meter = Pick<Store, 'charge'>

/** About the memory that a decoded item takes beside its content. */
const itemOverhead = 64
/** One string is expanded in one step, during which nothing checks the free memory. */
const expandedBytesMax = 64 * 2 ** 20

export const failFormat = (): never => fail('Bad data format')

export class Input {
  private readonly meter: Meter
  private readonly bytes: Buffer
  private at = 0

  constructor(meter: Meter, bytes: Buffer) {
    this.meter = meter
    this.bytes = bytes
  }

  take(length: number): Buffer {
    this.meter.charge(0.1, length)
    if (this.at + length > this.bytes.length) failFormat()
    this.at += length
    return this.bytes.subarray(this.at - length, this.at)
  }

  byte(): number {
    this.meter.charge(0.1, 1)
    return this.bytes[this.at++] ?? failFormat()
  }

  private int(length: number): Bytes {
    const bytes = this.take(length)
    return String(length === 8 ? bytes.readBigInt64LE() : bytes.readIntLE(0, length))
  }

  length(first = this.byte()): number {
    if (first < 0x80) return first < 0x40 ? first : ((first & 63) << 8) | this.byte()
    return first === 0x80 ? this.take(4).readUInt32BE() : failFormat()
  }

  longLength(): bigint {
    const first = this.byte()
    return first === 0x81 ? this.take(8).readBigUInt64BE() : BigInt(this.length(first))
  }

  /** Expands LZF. */
  private expand(): Buffer {
    const [packedLength, length] = [this.length(), this.length()]
    this.meter.charge(length / 64, length)
    if (length > expandedBytesMax) failFormat()
    const output = Buffer.alloc(length)
    let size = 0
    for (const end = this.at + packedLength; this.at < end;) {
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
    return size === length ? output : failFormat()
  }

  string(): Bytes {
    return this.buffer().toString('latin1')
  }

  private buffer(): Buffer {
    const first = this.byte()
    if (first === 0xc3) return this.expand()
    if (first >= 0xc0 && first < 0xc3) return Buffer.from(this.int(1 << (first & 3)))
    return this.take(this.length(first))
  }

  repeat<T>(count: number, read: () => T): T[] {
    const items: T[] = []
    while (items.length < count) {
      this.meter.charge(1, itemOverhead)
      items.push(read())
    }
    return items
  }

  /** Reads a length, and that many items. */
  list<T>(read: () => T): T[] {
    return this.repeat(this.length(), read)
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
    const input = new Input(this.meter, this.buffer())
    const items: Bytes[] = []
    input.take(6)
    for (let first = input.byte(); first !== 255; first = input.byte()) {
      const start = input.at - 1
      this.meter.charge(1, itemOverhead)
      items.push(input.listpackItem(first))
      input.take(trailerLength(input.at - start))
    }
    return items
  }

  intset(): Bytes[] {
    const input = new Input(this.meter, this.buffer())
    const width = input.take(4).readUInt32LE()
    if (![2, 4, 8].includes(width)) failFormat()
    return input.repeat(input.take(4).readUInt32LE(), () => input.int(width))
  }
}
