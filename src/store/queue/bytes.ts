/**
 * Binary encoding of records: unnamed fields in a fixed order, integers little-endian, strings and
 * bytes after their length. Integers are read byte by byte, because a `DataView` for each record
 * would cost more.
 */
import { assert } from '../../base/errors.ts'

const uint32Values = 2 ** 32
const uint48Max = 2 ** 48 - 1
/** Records share one buffer, since an allocation for each would cost more than its contents. */
const slabBytes = 256 * 1024

export class ByteWriter {
  #bytes = Buffer.allocUnsafeSlow(slabBytes)
  /** A view of this is far cheaper to make than a `subarray` of the `Buffer`. */
  #slab = this.#bytes.buffer
  #view = new DataView(this.#slab)
  /** Start of the record being written. */
  #start = 0
  #at = 0

  u8(value: number): this {
    this.#reserve(1)
    this.#bytes[this.#at++] = value
    return this
  }

  u32(value: number): this {
    this.#reserve(4)
    this.#put32(value)
    return this
  }

  /** For timestamps and counters that only grow. */
  u48(value: number): this {
    assert(value >= 0 && value <= uint48Max, 'a number fits its field')
    this.#reserve(6)
    this.#view.setUint32(this.#at, value, true)
    this.#view.setUint16(this.#at + 4, value / uint32Values, true)
    this.#at += 6
    return this
  }

  text(text: string): this {
    // One UTF-16 unit takes at most three bytes of UTF-8.
    this.#reserve(4 + 3 * text.length)
    const length = text === '' ? 0 : utf8Write.call(this.#bytes, text, this.#at + 4)
    this.#put32(length)
    this.#at += length
    return this
  }

  blob(blob: Uint8Array): this {
    this.#reserve(4 + blob.length)
    this.#put32(blob.length)
    if (blob.length > 0) this.#bytes.set(blob, this.#at)
    this.#at += blob.length
    return this
  }

  /** Returns the current record, without its first `skipped` bytes. */
  peek(skipped: number): Uint8Array {
    return new Uint8Array(this.#slab, this.#start + skipped, this.#at - this.#start - skipped)
  }

  /** Returns the current record, and begins the next. */
  take(): Uint8Array {
    const record = this.peek(0)
    this.#start = this.#at
    return record
  }

  #put32(value: number): void {
    this.#view.setUint32(this.#at, value, true)
    this.#at += 4
  }

  #reserve(count: number): void {
    if (this.#at + count > this.#bytes.length) this.#renewSlab(count)
  }

  #renewSlab(count: number): void {
    const partial = this.#bytes.subarray(this.#start, this.#at)
    const length = partial.length + count
    const fresh = Buffer.allocUnsafeSlow(length > slabBytes / 2 ? 2 * length : slabBytes)
    fresh.set(partial)
    this.#bytes = fresh
    this.#slab = fresh.buffer
    this.#view = new DataView(this.#slab)
    this.#start = 0
    this.#at = partial.length
  }
}

/** Internal methods of `Buffer` that work on any `Uint8Array`. */
const { utf8Slice, utf8Write } = Buffer.prototype as unknown as {
  utf8Slice(this: Uint8Array, start: number, end: number): string
  utf8Write(this: Uint8Array, text: string, start: number): number
}

/** Throws `RangeError` when the bytes end before a field does. */
export class ByteReader {
  readonly #bytes: Uint8Array
  #at = 0
  #name = ''

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  /** Reads a text that ends a record, and that earlier releases did not write. */
  optionalText(): string | undefined {
    return this.#at < this.#bytes.length ? this.text() : undefined
  }

  u8(): number {
    return this.#bytes[this.#take(1)] as number
  }

  u32(): number {
    const at = this.#take(4)
    const bytes = this.#bytes
    const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8)
    return (low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24)) >>> 0
  }

  u48(): number {
    const low = this.u32()
    const at = this.#take(2)
    const high = (this.#bytes[at] as number) | ((this.#bytes[at + 1] as number) << 8)
    return low + high * uint32Values
  }

  text(): string {
    const length = this.u32()
    const at = this.#take(length)
    return length === 0 ? '' : utf8Slice.call(this.#bytes, at, at + length)
  }

  /** Like `text`, for a field that mostly repeats. Equal values then share one string. */
  name(): string {
    const start = this.#at
    if (!this.#skipText(this.#name)) {
      this.#at = start
      this.#name = this.text()
    }
    return this.#name
  }

  /** Returns whether the next field is this text, in ASCII. */
  #skipText(text: string): boolean {
    if (this.u32() !== text.length) return false
    const start = this.#take(text.length)
    for (let at = 0; at < text.length; at++) {
      const code = text.charCodeAt(at)
      if (code > 127 || code !== this.#bytes[start + at]) return false
    }
    return true
  }

  /** Returns a view, which keeps the whole source alive. */
  blob(): Uint8Array {
    const length = this.u32()
    const at = this.#take(length)
    return length === 0 ? noBytes : this.#bytes.subarray(at, at + length)
  }

  #take(count: number): number {
    const at = this.#at
    this.#at += count
    if (this.#at > this.#bytes.length) throw new RangeError('a queue record is truncated')
    return at
  }
}

const noBytes = new Uint8Array()
