/** What the families share: the form of a command, and Redis's parsing of arguments. */

import type { Bytes } from '../../store/redis/codec.ts'
import { fitsArity } from '../command-table.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { matchesGlob } from '../glob.ts'
import { nullArray, type Reply, status } from '../reply.ts'
import type { Args } from '../types.ts'

/** A command's words, the name first. The arity is checked, so the required ones are there. */
export type Words = readonly [Bytes, Bytes, Bytes, Bytes, Bytes, Bytes, ...Bytes[]]

/** The result of a command that waits for one of `keys`. */
export class Blocked {
  readonly keys: Args
  readonly timeoutMs: number
  readonly retry: Args
  /** The reply within a transaction or script, where nothing waits. */
  readonly immediateReply: Reply

  constructor(keys: Args, timeoutMs: number, retry: Args, immediateReply: Reply = nullArray) {
    this.keys = keys
    this.timeoutMs = timeoutMs
    this.retry = retry
    this.immediateReply = immediateReply
  }
}

export type Command = (db: Keyspace, words: Words) => Reply | Blocked
export type Family = Record<string, Command>

export const largestInt64 = 2n ** 63n - 1n
const notAnInteger = 'value is not an integer or out of range'

export function failSyntax(): never {
  return fail('syntax error')
}

export function failArity(name: string): never {
  return fail(`wrong number of arguments for '${name.toLowerCase()}' command`)
}

export function isInt64(text: Bytes): boolean {
  if (!/^(?:0|-?[1-9]\d{0,18})$/.test(text)) return false
  return text.length < 19 || BigInt.asIntN(64, BigInt(text)) === BigInt(text)
}

/** Parses a count, index or time. Beyond 2^53 it is rounded. */
export function integer(text: Bytes, message = notAnInteger): number {
  return isInt64(text) ? Number(text) : fail(message)
}

export function int64(text: Bytes, message = notAnInteger): bigint {
  return isInt64(text) ? BigInt(text) : fail(message)
}

export function atLeast(least: number, text: Bytes, message: string): number {
  const value = integer(text, message)
  return value < least ? fail(message) : value
}

export function positive(text: Bytes): number {
  return atLeast(0, text, 'value is out of range, must be positive')
}

/** An integer whose negation is one too. */
export function negatable(text: Bytes): number {
  if (int64(text) >= -largestInt64) return Number(text)
  return fail(`value is out of range, value must between ${-largestInt64} and ${largestInt64}`)
}

export function addInt64(left: bigint, right: bigint): bigint {
  const sum = left + right
  return BigInt.asIntN(64, sum) === sum ? sum : fail('increment or decrement would overflow')
}

const decimalPattern = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i

/** What C's `strtod` reads, or NaN. */
export function toFloat(text: Bytes): number {
  if (decimalPattern.test(text) || /^0x[\da-f]+$/i.test(text)) return Number(text)
  if (!/^[+-]?inf(?:inity)?$/i.test(text)) return Number.NaN
  return text[0] === '-' ? -Infinity : Infinity
}

export function float(text: Bytes, message = 'value is not a valid float'): number {
  const value = toFloat(text)
  const hasOverflowed = !Number.isFinite(value) && !/inf/i.test(text)
  const hasUnderflowed = value === 0 && /^[^e]*[1-9]/i.test(text)
  return Number.isNaN(value) || hasOverflowed || hasUnderflowed ? fail(message) : value
}

/** A finite number rounded to units of 10^-17. */
function toFixedPoint(text: Bytes): bigint {
  const match = decimalPattern.exec(text)
  if (match === null || Number(text) === 0) return BigInt(Number(text)) * 10n ** 17n
  const [, sign, whole, fraction = '', exponent = '0'] = match
  const digits = whole + fraction
  const shift = 18 + Number(exponent) - fraction.length
  const scaled = shift < 0 ? digits.slice(0, shift) : digits + '0'.repeat(shift)
  const rounded = (BigInt(scaled) + 5n) / 10n
  return sign === '-' ? -rounded : rounded
}

/**
 * Adds two valid floats to 17 decimal places. Redis hides the error of 0.1 + 0.2 with a long
 * double; decimal arithmetic does the same. The terms are rounded and the sum is exact, so that a
 * decrement always undoes its increment.
 */
export function addDecimals(left: Bytes, right: Bytes): Bytes {
  if (!Number.isFinite(toFloat(left) + toFloat(right))) {
    fail('increment would produce NaN or Infinity')
  }
  const sum = toFixedPoint(left) + toFixedPoint(right)
  const digits = String(sum < 0n ? -sum : sum).padStart(18, '0')
  const text = `${digits.slice(0, -17)}.${digits.slice(-17)}`.replace(/\.?0{0,17}$/, '')
  return sum < 0n ? `-${text}` : text
}

/** Turns an amount of seconds or milliseconds after `baseMs` into a deadline. */
export function deadlineOf(text: Bytes, unitMs: number, baseMs: number, name: Bytes): number {
  const deadline = integer(text) * unitMs + baseMs
  if (Number.isSafeInteger(deadline)) return deadline
  const span = BigInt(text) * BigInt(unitMs)
  if (span < -largestInt64 - 1n || span + BigInt(baseMs) > largestInt64) failExpireTime(name)
  return Math.min(deadline, Number.MAX_SAFE_INTEGER)
}

export function failExpireTime(name: Bytes): never {
  return fail(`invalid expire time in '${name.toLowerCase()}' command`)
}

export function timeoutMsOf(seconds: Bytes): number {
  const timeoutMs = Math.ceil(float(seconds, 'timeout is not a float or out of range') * 1000)
  if (timeoutMs >= 2 ** 63) fail('timeout is out of range')
  return timeoutMs < 0 ? fail('timeout is negative') : timeoutMs
}

/** Whether a word is the second of two choices. */
export function isSecond(word: Bytes | undefined, first: string, second: string): boolean {
  const choice = word?.toLowerCase()
  return choice === second || (choice !== first && failSyntax())
}

/** The offset and length of an inclusive range whose negative ends count from the back. */
export function sliceOf(start: number, stop: number, length: number): [number, number] {
  const first = Math.max(start < 0 ? start + length : start, 0)
  const last = Math.min(stop < 0 ? stop + length : stop, length - 1)
  return first > last ? [0, 0] : [first, last - first + 1]
}

/** Reads the options at the end of a command. */
export class Options {
  private readonly words: Args
  at: number

  constructor(words: Args, start: number) {
    this.words = words
    this.at = start
  }

  get left(): number {
    return this.words.length - this.at
  }

  /** The next word, in lower case. */
  name(): string {
    return this.value().toLowerCase()
  }

  value(): Bytes {
    return this.words[this.at++] ?? failSyntax()
  }
}

/** The arguments of `LMPOP` and `ZMPOP`, from the number of keys on. */
export function parseMultiPop(words: Args, first: string, second: string) {
  const keyCount = atLeast(1, words[0] ?? '', 'numkeys should be greater than 0')
  const isReverse = isSecond(words[keyCount + 1], first, second)
  const options = new Options(words, keyCount + 2)
  let count = 1
  if (options.left > 0) {
    if (options.name() !== 'count') failSyntax()
    count = atLeast(1, options.value(), 'count should be greater than 0')
  }
  if (options.left > 0) failSyntax()
  return { keys: words.slice(1, keyCount + 1), isReverse, count }
}

export function cursorOf(text: Bytes): number {
  const isValid = /^(?:[+-]?\d{1,20})?$/.test(text) && BigInt(text) < 2n ** 64n
  if (!isValid) fail('invalid cursor')
  return Number(BigInt.asUintN(64, BigInt(text)))
}

export function matcherOf(db: Keyspace, pattern: Bytes): (name: Bytes) => boolean {
  const onRetry = (cost: number) => db.store.charge(cost / 2000)
  return name => {
    onRetry(pattern.length)
    return matchesGlob(pattern, name, onRetry)
  }
}

/** Redis takes 10. The count is only a hint, and here each call costs as much as 50 keys. */
const defaultScanCount = 100

export function parseScan(db: Keyspace, words: Args, start: number) {
  let count = defaultScanCount
  let hasDumps = false
  let pattern = '*'
  let type: string | undefined
  for (const options = new Options(words, start); options.left > 0;) {
    const name = options.name()
    if (name === 'count') count = integer(options.value())
    else if (name === 'match') pattern = options.value()
    else if (name === 'type' && start === 2) type = options.name()
    else if (name === 'fnd.dumps' && start === 2) hasDumps = true
    else failSyntax()
    if (count < 1) failSyntax()
  }
  return { count, type, hasDumps, matches: matcherOf(db, pattern) }
}

/** A command that chooses by its second word. Each subcommand has an arity. */
export function withSubcommands(subcommands: Record<string, readonly [number, Command]>): Command {
  const help: Command = () => Object.keys(subcommands).map(name => status(name.toUpperCase()))
  const table = new Map(Object.entries(subcommands)).set('help', [2, help])
  return (db, words) => {
    const [name, word] = words
    const [arity, command] =
      table.get(word.toLowerCase()) ??
      fail(`unknown subcommand '${word.slice(0, 128)}'. Try ${name.toUpperCase()} HELP.`)
    return fitsArity(arity, words.length) ? command(db, words) : failArity(`${name}|${word}`)
  }
}
