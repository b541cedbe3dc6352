/** HPACK (RFC 7541): decodes the fields of requests, and encodes those of responses. Pure. */
import { assert } from '../../../base/errors.ts'
import { ConnectionError } from './frames.ts'
import { decodeHuffman } from './huffman.ts'

/** A field is checked once, however often a client refers to it. */
export interface Field {
  readonly name: string
  readonly value: string
  /** The size by which tables and heads are limited. */
  readonly size: number
  /** HTTP/1.1 could carry it, and HTTP/2 allows it (RFC 9113 §8.2). */
  readonly isValid: boolean
}

const namePattern = /^:?[a-z\d_!#$%&'*+.^`|~-]+$/
const valuePattern = /^(?![\t ])(?:[\t -~\x80-\xff]*[!-~\x80-\xff])?$/
const connectionNames = [
  'connection',
  'proxy-connection',
  'keep-alive',
  'transfer-encoding',
  'upgrade',
]

function isOfConnection(name: string, value: string): boolean {
  return name === 'te' ? value.toLowerCase() !== 'trailers' : connectionNames.includes(name)
}

function fieldOf(name: string, value: string): Field {
  return {
    name,
    value,
    size: name.length + value.length + 32,
    isValid: namePattern.test(name) && valuePattern.test(value) && !isOfConnection(name, value),
  }
}

/** RFC 7541, appendix A. */
const staticTable: readonly Field[] = `:authority :method=GET :method=POST :path=/ :path=/index.html
  :scheme=http :scheme=https :status=200 :status=204 :status=206 :status=304 :status=400 :status=404
  :status=500 accept-charset accept-encoding=gzip, deflate accept-language accept-ranges accept
  access-control-allow-origin age allow authorization cache-control content-disposition
  content-encoding content-language content-length content-location content-range content-type
  cookie date etag expect expires from host if-match if-modified-since if-none-match if-range
  if-unmodified-since last-modified link location max-forwards proxy-authenticate
  proxy-authorization range referer refresh retry-after server set-cookie strict-transport-security
  transfer-encoding user-agent vary via www-authenticate`
  .split(/(?<!,)\s+/)
  .map(entry => entry.split('='))
  .map(([name = '', value = '']) => fieldOf(name, value))

const tableBytesMax = 4096
const nothing: Buffer = Buffer.alloc(0)

function malformed(what: string): ConnectionError {
  return new ConnectionError('compression', `a header block has ${what}`)
}

export class HpackDecoder {
  /** The dynamic table, oldest first. */
  readonly #table: Field[] = []
  #tableBytes = 0
  #capacity = tableBytesMax
  #bytes = nothing
  #at = 0
  #to = 0

  /** Throws `ConnectionError`, also once the sizes of the fields exceed `bytesMax`. */
  decode(bytes: Buffer, from: number, to: number, bytesMax: number): Field[] {
    this.#bytes = bytes
    this.#at = from
    this.#to = to
    const fields: Field[] = []
    while (this.#at < to && (bytes[this.#at] ?? 0) >> 5 === 1) {
      this.#capacity = this.#readInteger(5)
      if (this.#capacity > tableBytesMax) throw malformed('too large a table')
      this.#evict()
    }
    for (let left = bytesMax; this.#at < to;) {
      const field = this.#readField()
      left -= field.size
      if (left < 0) throw new ConnectionError('calmDown', 'the request head is too large')
      fields.push(field)
    }
    this.#bytes = nothing
    return fields
  }

  #readField(): Field {
    const first = this.#bytes[this.#at] ?? 0
    if (first >= 128) return this.#lookUp(this.#readInteger(7))
    if (first >> 5 === 1) throw malformed('a table size after a field')
    const isIndexed = first >= 64
    const index = this.#readInteger(isIndexed ? 6 : 4)
    const name = index === 0 ? this.#readText() : this.#lookUp(index).name
    const field = fieldOf(name, this.#readText())
    if (isIndexed) {
      this.#table.push(field)
      this.#tableBytes += field.size
      this.#evict()
    }
    return field
  }

  #lookUp(index: number): Field {
    const age = index - staticTable.length
    const field = age <= 0 ? staticTable[index - 1] : this.#table[this.#table.length - age]
    if (field === undefined) throw malformed('an unknown index')
    return field
  }

  #evict(): void {
    while (this.#tableBytes > this.#capacity) this.#tableBytes -= this.#table.shift()?.size ?? 0
  }

  #readByte(): number {
    if (this.#at >= this.#to) throw malformed('an incomplete field')
    return this.#bytes[this.#at++] ?? 0
  }

  #readInteger(prefixBits: number): number {
    const mask = (1 << prefixBits) - 1
    let value = this.#readByte() & mask
    if (value < mask) return value
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.#readByte()
      value += (byte & 127) << shift
      if (byte < 128) return value
    }
    throw malformed('too large a number')
  }

  #readText(): string {
    const bytes = this.#bytes
    const isHuffman = (bytes[this.#at] ?? 0) >= 128
    const length = this.#readInteger(7)
    const from = this.#at
    const to = from + length
    if (to > this.#to) throw malformed('an incomplete field')
    this.#at = to
    const text = isHuffman ? decodeHuffman(bytes, from, to) : bytes.toString('latin1', from, to)
    if (text === undefined) throw malformed('an invalid Huffman code')
    return text
  }
}

/** Begins a block after the client has limited the table, which responses do not use. */
export const noTableInstruction = 0x20

/** The most that `encodeHead` writes. Only a field of over 127 bytes can grow. */
export function encodedBytesMax(lines: string): number {
  return lines.length + (lines.length >> 6) + 8
}

/**
 * Writes a status and HTTP/1.1 header lines as literals, and returns the end. Compressing them
 * would save about 100 bytes, and let responses of different apps share a table.
 */
export function encodeHead(into: Buffer, start: number, status: number, lines: string): number {
  const statusIndex = 8
  into[start] = statusIndex
  let at = writeText(into, start + 1, String(status), 0, 3)
  for (let from = 0; from < lines.length;) {
    const colon = lines.indexOf(':', from)
    const end = lines.indexOf('\r', colon)
    assert(colon > from && end > colon, 'a response has valid header lines')
    into[at] = 0
    at = writeLength(into, at + 1, colon - from)
    for (; from < colon; from++) {
      const code = lines.charCodeAt(from)
      into[at++] = code >= 65 && code <= 90 ? code | 32 : code
    }
    at = writeText(into, at, lines, colon + 2, end)
    from = end + 2
  }
  return at
}

function writeText(into: Buffer, start: number, text: string, from: number, to: number): number {
  let at = writeLength(into, start, to - from)
  for (let index = from; index < to; index++) into[at++] = text.charCodeAt(index)
  return at
}

function writeLength(into: Buffer, start: number, length: number): number {
  let at = start
  into[at++] = Math.min(length, 127)
  if (length < 127) return at
  let rest = length - 127
  for (; rest >= 128; rest >>= 7) into[at++] = rest | 128
  into[at++] = rest
  return at
}
