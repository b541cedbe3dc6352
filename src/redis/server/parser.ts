/** Reads RESP requests, as arrays of bulk strings or as inline commands, from a byte stream. */

import type { Bytes } from '../../store/redis/codec.ts'
import { isRestore } from '../sizes.ts'
import type { Args } from '../types.ts'

export interface ParserLimits {
  readonly argumentBytes: number
  /** Each argument counts with `argumentOverhead`, so this also bounds their number. */
  readonly requestBytes: number
  /** A higher limit for `RESTORE`. */
  readonly restoreBytes?: number
}

export type ParseFailure =
  /** The stream cannot be read any further. */
  | { readonly failure: 'malformed'; readonly reason: string }
  /** The rest of this request is skipped, and the next one can be read. */
  | { readonly failure: 'argument-too-large' | 'request-too-large' }

export const argumentOverhead = 16
const inlineBytesMax = 64 * 1024
const headerBytesMax = 32
/** Input beyond this stays in pieces, since joining them copies all that is unread. */
const joinedBytesMax = 256 * 1024
const pieceOverhead = 64
const restoreWordsMax = 10
const [star, dollar, zero, carriageReturn, lineFeed] = [42, 36, 48, 13, 10]

export class RequestParser {
  limits: ParserLimits
  #text: Bytes = ''
  #at = 0
  /** The input that follows `#text`. */
  #pieces: Bytes[] = []
  #pieceBytes = 0
  /** Undefined between requests, and while one that is too large is being skipped. */
  #args: Bytes[] | undefined
  #argsLeft = 0
  #requestBytes = 0
  /** The bytes of the current argument that have not been consumed, or -1 before its header. */
  #bulkBytes = -1

  constructor(limits: ParserLimits) {
    this.limits = limits
  }

  get unreadBytes(): number {
    return this.#joinedBytes + this.#pieceBytes
  }

  get #joinedBytes(): number {
    return this.#text.length - this.#at
  }

  /** The unread bytes, and those of the request that is not complete. */
  get heldBytes(): number {
    const bytes = this.unreadBytes + this.#pieces.length * pieceOverhead
    if (this.#argsLeft === 0 || this.#args === undefined) return bytes
    return bytes + this.#requestBytes - Math.max(0, this.#bulkBytes)
  }

  get isBetweenRequests(): boolean {
    return this.#argsLeft === 0 && this.unreadBytes === 0
  }

  /** Drops the input of a connection that is closed. */
  clear(): void {
    this.#text = ''
    this.#at = 0
    this.#pieces = []
    this.#pieceBytes = 0
    this.#args = undefined
  }

  feed(text: Bytes): void {
    if (this.#pieces.length === 0 && this.#joinedBytes < joinedBytesMax) return this.#join(text)
    this.#pieces.push(text)
    this.#pieceBytes += text.length
  }

  /** Returns undefined until a whole request has arrived. */
  next(): Args | ParseFailure | undefined {
    for (;;) {
      const result = this.#readJoined()
      if (result !== undefined) return result
      const piece = this.#pieces.shift()
      if (piece === undefined) return undefined
      this.#pieceBytes -= piece.length
      this.#join(piece)
    }
  }

  #join(text: Bytes): void {
    this.#text = this.#joinedBytes === 0 ? text : this.#text.slice(this.#at) + text
    this.#at = 0
  }

  #readJoined(): Args | ParseFailure | undefined {
    while (this.#joinedBytes > 0) {
      const result = this.#argsLeft === 0 ? this.#readStart() : this.#readArgument()
      if (result !== 'more') return result
    }
    this.#join('')
    return undefined
  }

  #readStart(): Args | ParseFailure | 'more' | undefined {
    if (this.#text.charCodeAt(this.#at) !== star) return this.#readInline()
    const count = this.#readHeader()
    if (count === undefined) return undefined
    if (!(count < 2 ** 31)) return malformed('invalid multibulk length')
    this.#argsLeft = Math.max(0, count)
    this.#args = []
    this.#requestBytes = 0
    return 'more'
  }

  #readArgument(): Args | ParseFailure | 'more' | undefined {
    if (this.#bulkBytes < 0) {
      if (this.#text.charCodeAt(this.#at) !== dollar) {
        return malformed(`expected '$', got '${this.#text[this.#at]}'`)
      }
      const length = this.#readHeader()
      if (length === undefined) return undefined
      if (!(length >= 0 && length <= 2 ** 29)) return malformed('invalid bulk length')
      this.#bulkBytes = length
      this.#requestBytes += length + argumentOverhead
      const failure = this.#args && this.#checkLimits(length)
      if (failure !== undefined) {
        this.#args = undefined
        return failure
      }
    }
    if (this.#args === undefined) {
      const skipped = Math.min(this.#bulkBytes, this.#joinedBytes)
      this.#at += skipped
      this.#bulkBytes -= skipped
    }
    if (this.#joinedBytes < this.#bulkBytes + 2) return undefined
    const end = this.#at + this.#bulkBytes
    if (!this.#isLineEnd(end)) return malformed('expected CRLF after a bulk string')
    this.#args?.push(this.#text.slice(this.#at, end))
    this.#at = end + 2
    this.#bulkBytes = -1
    this.#argsLeft -= 1
    if (this.#argsLeft > 0) return 'more'
    const args = this.#args
    // An idle connection must not keep its last command.
    this.#args = undefined
    return args ?? 'more'
  }

  #checkLimits(length: number): ParseFailure | undefined {
    if (length > this.limits.argumentBytes && !this.#isAtDump())
      return { failure: 'argument-too-large' }
    if (this.#requestBytes <= this.limits.requestBytes) return undefined
    const fits = this.#requestBytes <= (this.limits.restoreBytes ?? 0) && this.#hasReachedDump()
    return fits ? undefined : { failure: 'request-too-large' }
  }

  /** A few options may follow the dump. */
  #hasReachedDump(): boolean {
    const args = this.#args ?? []
    return args.length >= 3 && args.length < restoreWordsMax && isRestore(args)
  }

  /** A dump holds many values, and `RESTORE` checks the size of each. */
  #isAtDump(): boolean {
    return this.#args?.length === 3 && isRestore(this.#args)
  }

  #isLineEnd(at: number): boolean {
    const text = this.#text
    return text.charCodeAt(at) === carriageReturn && text.charCodeAt(at + 1) === lineFeed
  }

  /** Reads the number after a type byte. NaN if it is malformed; undefined if incomplete. */
  #readHeader(): number | undefined {
    const text = this.#text
    const isNegative = text[this.#at + 1] === '-'
    const start = this.#at + (isNegative ? 2 : 1)
    let value = 0
    for (let at = start; at < start + headerBytesMax; at++) {
      if (at + 1 >= text.length) return undefined
      const digit = text.charCodeAt(at) - zero
      if (digit >= 0 && digit <= 9) {
        value = value * 10 + digit
        continue
      }
      if (at === start || !this.#isLineEnd(at)) break
      this.#at = at + 2
      return isNegative ? -value : value
    }
    return Number.NaN
  }

  #readInline(): Args | ParseFailure | 'more' | undefined {
    const end = this.#text.indexOf('\n', this.#at)
    const length = end < 0 ? this.#joinedBytes : end - this.#at
    if (length > Math.min(inlineBytesMax, this.limits.requestBytes)) {
      return malformed('too big inline request')
    }
    if (end < 0) return undefined
    const words = splitInline(this.#text.slice(this.#at, end))
    this.#at = end + 1
    if (words === undefined) return malformed('unbalanced quotes in request')
    if (words.some(word => word.length > this.limits.argumentBytes)) {
      return { failure: 'argument-too-large' }
    }
    return words.length === 0 ? 'more' : words
  }
}

function malformed(reason: string): ParseFailure {
  return { failure: 'malformed', reason }
}

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' }

/** Splits at blanks. A word may end in a quoted part. Returns undefined for a stray quote. */
function splitInline(line: Bytes): Bytes[] | undefined {
  const word = /([^ \t\r"']*)(?:"((?:[^"\\]|\\.)*)"|'((?:\\'|\\(?!')|[^'\\])*)')?(?:[ \t\r]+|$)/sy
  const words: Bytes[] = []
  word.lastIndex = line.search(/[^ \t\r]|$/)
  while (word.lastIndex < line.length) {
    const match = word.exec(line)
    if (match === null) return undefined
    const [, plain = '', doubleQuoted = '', singleQuoted = ''] = match
    const unescaped = doubleQuoted.replace(/\\(?:x([\da-fA-F]{2})|(.))/gs, (_, hex, letter) =>
      hex ? String.fromCharCode(Number.parseInt(hex, 16)) : (escapes[letter] ?? letter),
    )
    words.push(plain + unescaped + singleQuoted.replaceAll("\\'", "'"))
  }
  return words
}
