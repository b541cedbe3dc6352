/** Reads typed settings from a given environment, and collects all errors. */
import { readFileSync } from 'node:fs'
import { assert } from '../base/errors.ts'
import { parseDuration, parseMilliseconds } from '../base/parse/duration.ts'
import { parseSize } from '../base/parse/size.ts'
import { decodeText } from '../base/text.ts'
import { defaultOf, namesOf, type VariableName } from './variables.ts'

export type Env = Readonly<Record<string, string | undefined>>

interface IntegerOptions {
  readonly fallback?: number
  readonly min?: number
  readonly max?: number
}

/** The longest delay of a timer; a longer one fires immediately. */
export const timerMsMax = 2 ** 31 - 1

/** Strips whitespace, a byte order mark and one pair of quotes. */
function unquote(text: string): string {
  const trimmed = text.trim()
  const quoted = /^(?:"([^"]*)"|'([^']*)')$/.exec(trimmed)
  return quoted === null ? trimmed : (quoted[1] ?? quoted[2] ?? '').trim()
}

/** Returns the first non-empty variable of `names`. `NAME_FILE` names a file with the value. */
function lookup(env: Env, names: readonly string[], errors: string[]): string | undefined {
  for (const name of names) {
    const value = unquote(env[name] ?? '')
    if (value !== '') return value
    const file = env[`${name}_FILE`]
    if (file === undefined || file === '') continue
    try {
      const content = unquote(decodeText(readFileSync(file)))
      if (content !== '') return content
    } catch (cause) {
      errors.push(`${name}_FILE: cannot read ${file} (${(cause as Error).message})`)
    }
  }
  return undefined
}

/** Whether a variable has a value under exactly this name. */
export function isSet(env: Env, name: string): boolean {
  return lookup(env, [name], []) !== undefined
}

type Parse = (text: string) => number | undefined

function numericDefault(name: VariableName, parse: Parse): number {
  const text = defaultOf(name)
  const value = parse(text)
  assert(text !== '' && value !== undefined && Number.isSafeInteger(value), `${name} has a default`)
  return value
}

export function defaultBytes(name: VariableName): number {
  return numericDefault(name, parseSize)
}

export function defaultMs(name: VariableName): number {
  return numericDefault(name, parseDuration)
}

/** A `fallback` replaces the default of the table, where that depends on other settings. */
export class Reader {
  readonly errors: string[] = []
  readonly #env: Env

  constructor(env: Env) {
    this.#env = env
  }

  /** For a second look at variables whose errors are reported elsewhere. */
  quiet(): Reader {
    return new Reader(this.#env)
  }

  text(name: VariableName, fallback = defaultOf(name)): string {
    return this.#lookup(name) ?? fallback
  }

  #lookup(name: VariableName): string | undefined {
    return lookup(this.#env, namesOf(name), this.errors)
  }

  count(name: VariableName, options: IntegerOptions = {}): number {
    return this.#integer(name, options, Number, 'a whole number')
  }

  /** Reads a size such as `256MiB` in units of `unitBytes`, the unit of a plain number. */
  size(name: VariableName, options: IntegerOptions = {}, unitBytes = 1): number {
    const parse = (text: string) => parseSize(text, unitBytes) ?? Number(text)
    return this.#integer(name, options, parse, 'a size such as 64MiB or a whole number')
  }

  /** Reads a duration such as `30s`, where a plain number means milliseconds. */
  milliseconds(name: VariableName, options: IntegerOptions): number {
    const expected = 'a duration such as 30s or a number of milliseconds'
    return this.#integer(name, options, parseMilliseconds, expected)
  }

  #integer(name: VariableName, options: IntegerOptions, parse: Parse, expected: string): number {
    const { min = 0, max = Number.MAX_SAFE_INTEGER } = options
    const fallback = options.fallback ?? numericDefault(name, parse)
    const text = this.#lookup(name)
    if (text === undefined) return fallback
    const value = parse(text)
    if (value !== undefined && Number.isSafeInteger(value) && value >= min && value <= max)
      return value
    this.errors.push(`${name}: "${text}" is not ${expected} from ${min} to ${max}`)
    return fallback
  }

  /** Reads a duration such as `1h30m`, where a plain number means seconds. */
  durationMs(name: VariableName, fallbackMs = defaultMs(name)): number {
    const text = this.#lookup(name)
    if (text === undefined) return fallbackMs
    const valueMs = parseDuration(text)
    if (valueMs === undefined) {
      this.errors.push(`${name}: "${text}" is not a duration such as 500ms, 30s or 1h30m`)
      return fallbackMs
    }
    if (valueMs <= timerMsMax) return valueMs
    this.errors.push(`${name}: "${text}" is more than ${Math.floor(timerMsMax / 3_600_000)}h`)
    return fallbackMs
  }

  /** An ambiguous value is an error, because a wrong guess could turn off a protection. */
  flag(name: VariableName): boolean {
    const text = this.text(name)
    if (/^(1|t|true|y|yes|on|enabled?)$/i.test(text)) return true
    if (!/^(0|f|false|n|no|off|disabled?|)$/i.test(text)) {
      this.errors.push(`${name}: ${JSON.stringify(text)} is neither on nor off; give 1 or 0`)
    }
    return false
  }

  /** Reads a comma-separated list, which is empty if it is not set. `flag` overrides it. */
  list(name: VariableName, flag?: string): string[] {
    return (flag ?? this.text(name, ''))
      .split(',')
      .map(part => part.trim())
      .filter(part => part !== '')
  }
}
