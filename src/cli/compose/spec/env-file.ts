/**
 * Parses env files as Compose does. Compose expands variables and has other escapes than dotenv,
 * which `cli/env-file.ts` follows. A password must keep the value that it has under Compose. Pure.
 */
import { withLineFeeds } from '../../../base/text.ts'
import { interpolate, type Lookup } from './interpolate.ts'
import type { Reading } from './reading.ts'

export interface EnvText {
  /** The path as messages show it. */
  readonly path: string
  readonly text: string
  /** Quotes and dollar signs have no meaning. */
  readonly isRaw?: boolean
}

const name = String.raw`(?:export[ \t]+)?(?<name>[\p{L}\p{N}_.[\]-]+)[^\S\n]*`
const value = String.raw`"(?<double>(?:\\[^]|[^"\\])*)"|'(?<single>(?:\\[^]|[^'\\])*)'`
const statement = String.raw`${name}(?:[=:][^\S\n]*(?:${value}|(?<plain>[^\s"'][^\n]*|$))|$)`
const rawStatement = String.raw`(?<name>[^\s=]+)(?:=(?<raw>[^\n]*)|$)`

/** `outer` takes precedence in the expansion. Later files override earlier ones. */
export function parseEnvFiles(
  files: readonly EnvText[],
  outer: Lookup,
  reading: Reading,
): Map<string, string> {
  const values = new Map<string, string>()
  const lookup: Lookup = one => outer(one) ?? values.get(one)
  for (const { path, text: given, isRaw } of files) {
    const text = withLineFeeds(given)
    const pattern = new RegExp(String.raw`\s+|#[^\n]*|${isRaw ? rawStatement : statement}`, 'muy')
    for (let line = 1; pattern.lastIndex < text.length;) {
      const found = pattern.exec(text)
      if (found === null) {
        reading.refusals.add(`${path}:${line}: write NAME=value, and close each quote`)
        break
      }
      const { name, double, single, plain, raw } = found.groups ?? {}
      const where = `${path}:${line}: the value of ${name}`
      line += found[0].split('\n').length - 1
      if (name === undefined) continue
      const template = double === undefined ? plain?.split(' #')[0]?.trimEnd() : unquote(double)
      const result =
        template === undefined
          ? (raw ?? single?.replace(/\\./gs, pair => (pair === "\\'" ? "'" : pair)) ?? outer(name))
          : expand(template, lookup, where, reading)
      if (result !== undefined) values.set(name, result)
    }
  }
  return values
}

/** The warning does not name the unset variable, because that may be part of a password. */
function expand(template: string, lookup: Lookup, where: string, reading: Reading): string {
  const { text, unset, errors } = interpolate(template, lookup)
  for (const error of errors) reading.refusals.add(`${where} ${error}`)
  if (unset.length > 0) {
    const fix = 'to keep a $, put the value in single quotes'
    reading.notes.add(`warning: ${where} names a variable that is not set; ${fix}`)
  }
  return text
}

const escapes: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  $: '$$',
  '"': '"',
  '\\': '\\',
}

function unquote(text: string): string {
  return text.replace(/\\(?:0([0-3][0-7]{2})|(.))/gs, (all, octal, letter) =>
    octal ? String.fromCharCode(Number.parseInt(octal, 8)) : (escapes[letter] ?? all),
  )
}
