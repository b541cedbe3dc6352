/**
 * Parses `.env` files as dotenv and `node --env-file` do. It refuses a line that they would skip
 * or disagree on, and warns where it reads a value differently.
 */

import { readFileSync } from 'node:fs'
import { CliError } from '../base/cli-error.ts'
import { decodeText, withLineFeeds } from '../base/text.ts'

/** In these patterns a space stands for any white space within a line. */
const sticky = (source: string) => new RegExp(source.replaceAll(' ', String.raw`[^\S\n]`), 'y')
const lineEnd = String.raw` *(?:#[^\n]*)?(?:\n|$)`
const blank = sticky(lineEnd)
const assignment = sticky(String.raw` *(?:export +)?([\w.-]+)(?: *=|:(?= ))`)
const escaped = sticky(String.raw` *"((?:\\[^]|[^"\\])*)"${lineEnd}`)
const quoted = sticky(` *(?:"([^"]*)"|'([^']*)'|\`([^\`]*)\`)${lineEnd}`)
const unquoted = sticky(String.raw`(?! *["'])([^\n]*)\n?`)
const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', '"': '"', '\\': '\\' }

/** Reads a file or a pipe as UTF-8 or UTF-16. `-` is standard input. */
export function readTextFile(path: string): string {
  try {
    return decodeText(readFileSync(path === '-' ? 0 : path))
  } catch (cause) {
    const { code = '', message } = cause as NodeJS.ErrnoException
    const name = path === '-' ? 'standard input' : path
    const known: Record<string, string> = {
      ENOENT: `there is no file ${path}`,
      EISDIR: `${name} is a directory, not a file`,
    }
    throw new CliError('usage', known[code] ?? `${name}: ${message}`, { cause })
  }
}

export interface EnvFiles {
  readonly paths: readonly string[]
  readonly values: Readonly<Record<string, string>>
  readonly warnings: readonly string[]
  /** For a Compose file, whose env files have other rules. */
  readonly texts?: readonly { readonly path: string; readonly text: string }[]
}

/** Parses a repeatable `--env-file`. Later files override earlier ones. */
export function envFile(path: string, before?: EnvFiles): EnvFiles {
  return withText(path, readTextFile(path), before)
}

/** Like `envFile`, but it parses the files only when their values or warnings are asked for. */
export function lazyEnvFile(path: string, before?: EnvFiles): EnvFiles {
  const text = readTextFile(path)
  let parsed: EnvFiles | undefined
  const parse = (): EnvFiles => {
    parsed ??= withText(path, text, before)
    return parsed
  }
  return {
    paths: [...(before?.paths ?? []), path],
    texts: [...(before?.texts ?? []), { path, text }],
    get values() {
      return parse().values
    },
    get warnings() {
      return parse().warnings
    },
  }
}

function withText(path: string, text: string, before?: EnvFiles): EnvFiles {
  const warnings = [...(before?.warnings ?? [])]
  const values = Object.fromEntries(parseEnv(path, text, one => warnings.push(one)))
  return {
    paths: [...(before?.paths ?? []), path],
    values: { ...before?.values, ...values },
    warnings,
  }
}

/** Messages name the line and never show it, because it may hold a secret. */
export function parseEnv(
  path: string,
  content: string,
  warn: (text: string) => void,
): [string, string][] {
  const text = withLineFeeds(content)
  const entries: [string, string][] = []
  let at = 0
  let line = 1
  let previous = ''
  const names = new Set<string>()
  const take: Take = pattern => {
    pattern.lastIndex = at
    const match = pattern.exec(text)
    at += match?.[0].length ?? 0
    line += (match?.[0] ?? '').split('\n').length - 1
    return match
  }
  while (at < text.length) {
    const start = at
    const above = previous
    previous = ''
    if (take(blank) !== null) continue
    const where = `${path}:${line}`
    const name = take(assignment)?.[1]
    if (name === undefined) {
      const rule = 'write NAME=value, with a name of letters, digits, _, . and -'
      throw new CliError('usage', `${where}: ${rule}; quote a value that spans lines`)
    }
    const valueStart = at
    const read = takeValue(take)
    if (read === undefined) {
      throw new CliError('usage', `${where}: the value of ${name} lacks its closing quote`, {
        hint: 'only a comment may follow that quote; put a value with quotes in another kind',
      })
    }
    previous = text.slice(start, at)
    if (isWrapped(above, previous)) {
      const cause = `this line looks like the rest of the value of ${entries.at(-1)?.[0]}`
      warn(`warning: ${where}: ${cause}, but sets a variable of its own; join the lines`)
    } else if (read.caveat) warn(`warning: ${where}: the value of ${name} ${read.caveat}`)
    const isLiteral = text.slice(valueStart, at).trimStart().startsWith("'")
    const reference = isLiteral ? undefined : findReference(read.value, names)
    if (reference !== undefined) {
      const advice = 'write the value out, or put it in single quotes'
      warn(
        `warning: ${where}: the value of ${name} refers to ${reference}, which fnd does not expand; ${advice}`,
      )
    }
    entries.push([name, read.value])
    names.add(name)
  }
  return entries
}

/**
 * Describes a variable that Compose or dotenv-expand would insert. A bare `$` is common in
 * passwords, so it counts only before a name that the file has set.
 */
function findReference(value: string, earlier: ReadonlySet<string>): string | undefined {
  for (const [, braced, bare] of value.matchAll(/\$(?:\{(\w+)(?:\}|:?[-+?])|(\w+))/g)) {
    const name = braced ?? bare
    if (name !== undefined && earlier.has(name)) return name
    if (braced !== undefined) return /^[A-Z][A-Z\d_]*$/.test(braced) ? braced : 'a variable'
  }
  return undefined
}

/** The padding at the end of wrapped Base64 makes its last line look like an assignment. */
function isWrapped(above: string, line: string): boolean {
  const isMixed = (text = '') => /[a-z]/.test(text) && /[A-Z]/.test(text)
  const first = /^[^=]*= *([\w+/-]{12,})\s*$/.exec(above)?.[1]
  const [, rest, padding] = /^\s*([\w-]+)(==?)\s*$/.exec(line) ?? []
  if (!isMixed(first) || rest === undefined) return false
  return padding === '==' || (isMixed(rest) && `${first}${rest}=`.length % 4 === 0)
}

type Take = (pattern: RegExp) => RegExpExecArray | null

/** Releases have documented these readings, and stored passwords depend on them. */
const caveats = {
  escape: String.raw`has \" or \\, which fnd reads as one character and dotenv as two; use single quotes and no escapes`,
  hash: 'includes its #, where dotenv and Node start a comment; quote the value, or put a space before the comment',
  backtick: 'includes its first backtick, because the next one does not end it; use other quotes',
  path: String.raw`looks like a Windows path, but its \n or \r is a line break; use single quotes`,
  cut: 'ends at its #, which starts a comment even between inner quotes; put it in single quotes',
}

function takeValue(take: Take): { value: string; caveat?: string | false } | undefined {
  const body = take(escaped)?.[1]
  if (body !== undefined) {
    const value = body.replace(/\\(.)/g, (all, letter) => escapes[letter] ?? all)
    return { value, caveat: value === withLineBreaks(body) ? pathCaveat(body) : caveats.escape }
  }
  // Double quotes get here if a backslash precedes the closing one, as in "C:\data\".
  const [, double, single, backtick] = take(quoted) ?? []
  const inQuotes = double === undefined ? (single ?? backtick) : withLineBreaks(double)
  if (inQuotes !== undefined) return { value: inQuotes, caveat: pathCaveat(double ?? '') }
  const written = take(unquoted)?.[1]
  if (written === undefined) return undefined
  const kept = written.replace(/\s#.*/s, '')
  const value = kept.trim()
  const isInQuotes = kept.replaceAll('\\"', '').split('"').length % 2 === 0
  if (isInQuotes && written.includes('"', kept.length)) return { value, caveat: caveats.cut }
  if (value.includes('#')) return { value, caveat: caveats.hash }
  return { value, caveat: value.startsWith('`') && caveats.backtick }
}

function pathCaveat(body: string): string | false {
  const isPath = /(?:^|[;=])(?:[A-Za-z]:|\.\.?|%\w+%)\\/.test(body)
  return isPath && /\\[nr]/.test(body) && caveats.path
}

function withLineBreaks(text: string): string {
  return text.replaceAll('\\n', '\n').replaceAll('\\r', '\r')
}
