/** Parses `.env` files. Unlike most parsers, this one refuses an invalid line. */
import { readFileSync } from 'node:fs'
import { CliError } from '../base/cli-error.ts'
import { decodeText } from '../base/text.ts'

const blank = /[ \t]*(?:#[^\n]*)?(?:\n|$)/y
const assignment = /[ \t]*(?:export[ \t]+)?([A-Za-z_][\w.-]*)[ \t]*=/y
const quoted = /[ \t]*(?:"((?:\\.|[^"\\])*)"|'([^']*)')/sy
const unquoted = /(?![ \t]*["'])[^\n]*/y
const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', '"': '"', '\\': '\\' }

/** Reads a file or a pipe as UTF-8 or UTF-16. `-` is standard input. */
export function readTextFile(path: string): string {
  try {
    return decodeText(readFileSync(path === '-' ? 0 : path))
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    const name = path === '-' ? 'standard input' : path
    throw new CliError(
      'usage',
      code === 'ENOENT' ? `there is no file ${path}` : `${name}: ${message}`,
      { cause },
    )
  }
}

export interface EnvFiles {
  readonly paths: readonly string[]
  readonly values: Readonly<Record<string, string>>
}

/** Parses a repeatable `--env-file`. Later files override earlier ones. */
export function envFile(path: string, before: EnvFiles = { paths: [], values: {} }): EnvFiles {
  const values = Object.fromEntries(parseEnv(path, readTextFile(path)))
  return { paths: [...before.paths, path], values: { ...before.values, ...values } }
}

/** Errors name the line and never show it, because it may hold a secret. */
export function parseEnv(path: string, content: string): [string, string][] {
  const text = content.replace(/\r\n?/g, '\n')
  const entries: [string, string][] = []
  let at = 0
  const take = (pattern: RegExp) => {
    pattern.lastIndex = at
    const match = pattern.exec(text)
    at += match?.[0].length ?? 0
    return match
  }
  const fail = (reason: string): never => {
    throw new CliError('usage', `${path}:${text.slice(0, at).split('\n').length}: ${reason}`)
  }
  while (at < text.length) {
    if (take(blank) !== null) continue
    const name = take(assignment)?.[1] ?? fail('write NAME=value')
    const [raw, double, single] = take(quoted) ?? take(unquoted) ?? fail('a quote is not closed')
    const unescaped = double?.replace(/\\(.)/g, (all, letter) => escapes[letter] ?? all)
    entries.push([name, unescaped ?? single ?? raw.replace(/[ \t]#.*/s, '').trim()])
    if (take(blank) === null) fail('text follows the closing quote')
  }
  return entries
}
