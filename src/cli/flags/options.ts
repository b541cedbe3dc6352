/** Helpers for help texts, and parsers for the values of flags. */
import { type Command, InvalidArgumentError, Option } from 'commander'
import { parseSeconds } from '../../base/parse/duration.ts'
import { parseExact } from '../../base/parse/json-text.ts'
import { parseTimeBound, timeBoundExamples } from '../../base/parse/time-bound.ts'
import type { EnvFiles } from '../env-file.ts'

export const fnArgumentHelp = 'service or function, as app/name or just its name'
export const ownerArgumentHelp = 'an app, or a service or function as app/name'

/** For commands that replace instances. The session reads it. */
export function noWaitOption(): Option {
  return new Option('--no-wait', 'return at once, before the new instances serve')
}

/** The server resolves the times, since its clock is the one that stamps the data. */
export function addTimeOptions<C extends Command>(command: C): C {
  const since = 'from this long ago (2h), or this date or time; UTC without an offset'
  return command
    .option('--since <time>', since, timeBound)
    .option('--until <time>', 'before this time, given like --since', timeBound)
}

function timeBound(text: string): string {
  if (parseTimeBound(text, Date.now()) !== undefined) return text
  throw new InvalidArgumentError(`Expected a duration or time such as ${timeBoundExamples}.`)
}

/** Parses a repeatable `KEY=VALUE`. */
export function keyValue(
  text: string,
  before: Readonly<Record<string, string>> = {},
): Record<string, string> {
  const at = text.indexOf('=')
  if (at < 1) throw new InvalidArgumentError('Expected KEY=VALUE.')
  return { ...before, [text.slice(0, at)]: text.slice(at + 1) }
}

/** Collects the values of a repeatable option. */
export function collectValues(text: string, before: readonly string[] = []): readonly string[] {
  return [...before, text]
}

/** Joins the values of a repeatable option that also takes a list with commas. */
export function joinValues(text: string, before?: string): string {
  return before && text ? `${before},${text}` : text
}

/** Parses a repeatable `KEY=JSON`. A value that is not JSON counts as a string. */
export function keyJson(
  text: string,
  before: Readonly<Record<string, unknown>> = {},
): Record<string, unknown> {
  const [[key, value]] = Object.entries(keyValue(text)) as [[string, string]]
  try {
    return { ...before, [key]: parseExact(value) }
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause
    return { ...before, [key]: value }
  }
}

export function wholeNumber(min: number): (text: string) => number {
  return text => {
    const value = Number(text)
    if (!/^\d+$/.test(text) || !Number.isSafeInteger(value) || value < min) {
      throw new InvalidArgumentError(`Expected a whole number of at least ${min}.`)
    }
    return value
  }
}

/** Parses a duration such as `90m` or `1h30m` into whole seconds. */
export function wholeSeconds(text: string): number {
  const seconds = parseSeconds(text)
  if (seconds !== undefined) return seconds
  throw new InvalidArgumentError('Expected whole seconds, or a duration such as 90m, 1h30m or 7d.')
}

/**
 * The parsed flags of `addFnOptions`. Each function setting is present too, under the camelCase
 * form of its flag; only those that commands read by name are declared here.
 */
export interface FnOptions {
  readonly pull?: string
  readonly config?: Readonly<Record<string, string>>
  readonly envFile?: EnvFiles
  readonly annotation?: Readonly<Record<string, unknown>>
}
