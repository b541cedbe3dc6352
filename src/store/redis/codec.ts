/**
 * The encoding of Redis entries and messages: unnamed fields in a fixed order. They are built and
 * parsed as Latin-1 strings, like the rows, so that only a whole message is converted to bytes.
 */

/** The key of the row with the log position. It sorts before all others. */
export const positionKey = '\0'

/** Binary data, one character per byte (Latin-1). Comparing two of them compares their bytes. */
export type Bytes = string

/** Encodes a whole number up to 2^53: seven bits in each byte, the lowest first. */
export function uint(value: number): Bytes {
  if (value < 128) return String.fromCharCode(value)
  return String.fromCharCode(128 + (value % 128)) + uint(Math.floor(value / 128))
}

export function field(bytes: Bytes): Bytes {
  return uint(bytes.length) + bytes
}

export function optionalField(bytes: Bytes | undefined): Bytes {
  return bytes === undefined ? '\0' : uint(bytes.length + 1) + bytes
}

export function list<T>(items: readonly T[], encode: (item: T) => Bytes): Bytes {
  let encoded = uint(items.length)
  for (const item of items) encoded += encode(item)
  return encoded
}

export function toBuffer(bytes: Bytes): Buffer {
  return Buffer.from(bytes, 'latin1')
}

/** An internal method of `Buffer` that works on any `Uint8Array`. */
const { latin1Slice } = Buffer.prototype as unknown as {
  latin1Slice(this: Uint8Array, start: number, end: number): string
}

export function fromBuffer(buffer: Uint8Array, start = 0, end = buffer.length): Bytes {
  return latin1Slice.call(buffer, start, end)
}

/** A copy in one piece. A joined string is slower to read, and keeps its parts' sources alive. */
export function copyOf(bytes: Bytes): Bytes {
  return fromBuffer(toBuffer(bytes))
}

/** For a row that is kept a while: a small one would keep the whole message that it came in. */
export function detached(bytes: Bytes): Bytes {
  return bytes.length > scratch.length
    ? bytes
    : fromBuffer(scratch, 0, scratch.write(bytes, 'latin1'))
}

const scratch = Buffer.allocUnsafeSlow(16 * 1024)

/** Throws `RangeError` when the bytes end before a field does. */
export class Reader {
  readonly #bytes: Bytes
  #at = 0

  constructor(bytes: Bytes) {
    this.#bytes = bytes
  }

  get hasMore(): boolean {
    return this.#at < this.#bytes.length
  }

  uint(): number {
    let value = 0
    for (let factor = 1; ; factor *= 128) {
      const byte = this.#bytes.charCodeAt(this.#skip(1))
      value += (byte & 127) * factor
      if (byte < 128) return value
    }
  }

  field(): Bytes {
    return this.#bytes.slice(this.#skip(this.uint()), this.#at)
  }

  optionalField(): Bytes | undefined {
    const size = this.uint()
    return size === 0 ? undefined : this.#bytes.slice(this.#skip(size - 1), this.#at)
  }

  list<T>(read: (reader: Reader) => T): T[] {
    const items: T[] = []
    for (let left = this.uint(); left > 0; left--) items.push(read(this))
    return items
  }

  #skip(count: number): number {
    const at = this.#at
    this.#at += count
    if (this.#at > this.#bytes.length) throw new RangeError('a Redis record is truncated')
    return at
  }
}
