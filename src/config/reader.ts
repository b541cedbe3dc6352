/** Reads typed settings from a given environment, and collects all errors. */
import { readFileSync } from 'node:fs'
import { parseDuration, parseMilliseconds } from '../base/parse/duration.ts'
import { parseSize } from '../base/parse/size.ts'
import { decodeText } from '../base/text.ts'

export type Env = Readonly<Record<string, string | undefined>>

interface Range {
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

export class Reader {
  readonly errors: string[] = []
  /** The variables that were looked up. */
  readonly names = new Set<string>()
  readonly #env: Env

  constructor(env: Env) {
    this.#env = env
  }

  text(names: readonly string[], fallback: string): string {
    return this.#lookup(names) ?? fallback
  }

  #lookup(names: readonly string[]): string | undefined {
    for (const name of names) this.names.add(name)
    return lookup(this.#env, names, this.errors)
  }

  count(names: readonly string[], fallback: number, range: Range = {}): number {
    return this.#integer(names, fallback, range, Number, 'a whole number')
  }

  /** Reads a size such as `256MiB` in units of `unitBytes`, the unit of a plain number. */
  size(names: readonly string[], fallback: number, range: Range = {}, unitBytes = 1): number {
    const parse = (text: string) => parseSize(text, unitBytes) ?? Number(text)
    return this.#integer(names, fallback, range, parse, 'a size such as 64MiB or a whole number')
  }

  /** Reads a duration such as `30s`, where a plain number means milliseconds. */
  milliseconds(names: readonly string[], fallbackMs: number, range: Range): number {
    const expected = 'a duration such as 30s or a number of milliseconds'
    return this.#integer(names, fallbackMs, range, parseMilliseconds, expected)
  }

  #integer(
    names: readonly string[],
    fallback: number,
    { min = 0, max = Number.MAX_SAFE_INTEGER }: Range,
    parse: (text: string) => number | undefined,
    expected: string,
  ): number {
    const text = this.#lookup(names)
    if (text === undefined) return fallback
    const value = parse(text)
    if (value !== undefined && Number.isSafeInteger(value) && value >= min && value <= max)
      return value
    this.errors.push(`${names[0]}: "${text}" is not ${expected} from ${min} to ${max}`)
    return fallback
  }

  /** Reads a duration such as `1h30m`, where a plain number means seconds. */
  durationMs(names: readonly string[], fallbackMs: number): number {
    const text = this.#lookup(names)
    if (text === undefined) return fallbackMs
    const valueMs = parseDuration(text)
    if (valueMs === undefined) {
      this.errors.push(`${names[0]}: "${text}" is not a duration such as 500ms, 30s or 1h30m`)
      return fallbackMs
    }
    if (valueMs <= timerMsMax) return valueMs
    this.errors.push(`${names[0]}: "${text}" is more than ${Math.floor(timerMsMax / 3_600_000)}h`)
    return fallbackMs
  }

  /** An ambiguous value is an error, because a wrong guess could turn off a protection. */
  flag(names: readonly string[]): boolean {
    const text = this.text(names, '')
    if (/^(1|t|true|y|yes|on|enabled?)$/i.test(text)) return true
    if (!/^(0|f|false|n|no|off|disabled?|)$/i.test(text)) {
      this.errors.push(`${names[0]}: ${JSON.stringify(text)} is neither on nor off; give 1 or 0`)
    }
    return false
  }

  /** Reads a comma-separated list. `flag`, if given, overrides the variables. */
  list(names: readonly string[], flag?: string): string[] {
    return (flag ?? this.text(names, ''))
      .split(',')
      .map(part => part.trim())
      .filter(part => part !== '')
  }
}
