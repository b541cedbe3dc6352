/** The lines and path patterns that `_headers` and `_redirects` have in common. Pure. */
import { decodePath } from '../url.ts'
import { mergeSlashes } from './names.ts'

/** A larger file is ignored. */
export const ruleFileBytesMax = 256 * 1024
const exactRulesMax = 2000
/** Each request is compared with all of them. */
const patternRulesMax = 100
const sourceLengthMax = 1000

/** A line that has no effect. */
export interface Problem {
  readonly line: number
  readonly reason: string
}

export interface Source {
  /** Decoded, and without a trailing slash. */
  readonly path: string
  /** The segments of a path with `*` or placeholders; undefined for an exact path. */
  readonly pattern: readonly string[] | undefined
  readonly names: readonly string[]
}

export interface Rule {
  readonly line: number
  readonly source: Source
}

export interface ParsedRules<R extends Rule> {
  readonly table: RuleTable<R>
  readonly problems: readonly Problem[]
}

export const placeholders = /:([A-Za-z]\w*)/g

/** Leaves out comments and empty lines. */
export function linesOf(file: string): { line: number; text: string }[] {
  return file
    .split(/\r\n?|\n/)
    .map((text, at) => ({ line: at + 1, text: text.trim() }))
    .filter(({ text }) => text !== '' && !text.startsWith('#'))
}

/** Returns the reason if the path is not supported. */
export function parseSource(text: string): Source | string {
  if (!text.startsWith('/')) return 'the path must start with /, without a scheme or host name'
  if (text.length > sourceLengthMax) return `the path has more than ${sourceLengthMax} characters`
  if (/[?#\s]/.test(text)) return 'the path cannot have a query, a fragment or a space'
  const path = keyOf(mergeSlashes(decodePath(text) || text))
  if (path.split('*').length > 2) return 'the path can have only one *'
  const names: string[] = []
  const segments = path.split('/')
  for (const segment of segments) {
    if (segment.startsWith(':')) {
      if (!/^:[A-Za-z]\w*$/.test(segment)) return 'a placeholder must be a whole segment'
      names.push(segment.slice(1))
    } else if (segment.includes('*')) names.push('splat')
  }
  return { path, names, pattern: names.length === 0 ? undefined : segments }
}

/** What fills each of the source's `names` in a decoded path that matches it. */
export function valuesOf({ pattern }: Source, path: string): readonly string[] {
  return (pattern && matchPattern(pattern, segmentsOf(path))) ?? []
}

interface Segments {
  readonly all: readonly string[]
  readonly hasTrailingSlash: boolean
}

function segmentsOf(path: string): Segments {
  return { all: keyOf(path).split('/'), hasTrailingSlash: path.endsWith('/') }
}

/**
 * Returns the values of the placeholders and the splat. There is at most one splat, which takes the
 * segments that the others leave, so one pass decides. A regular expression would backtrack.
 */
function matchPattern(pattern: readonly string[], path: Segments): string[] | undefined {
  const values: string[] = []
  let next = 0
  for (let at = 0; at < pattern.length; at++) {
    const wanted = pattern[at] ?? ''
    const given = path.all[next]
    if (wanted[0] === ':' && given) {
      values.push(given)
      next += 1
    } else if (wanted.includes('*')) {
      const end = path.all.length - (pattern.length - at - 1)
      const splat = matchSplat(wanted, path, next, end)
      if (splat === undefined) return undefined
      values.push(splat)
      next = end
    } else if (wanted === given) next += 1
    else return undefined
  }
  return next === path.all.length ? values : undefined
}

function matchSplat(wanted: string, path: Segments, from: number, end: number): string | undefined {
  const isLast = end === path.all.length
  // `/docs/*` also matches `/docs`.
  if (end <= from) return isLast && wanted === '*' ? '' : undefined
  const [prefix = '', suffix = ''] = wanted.split('*')
  const slash = isLast && suffix === '' && path.hasTrailingSlash ? '/' : ''
  const text = path.all.slice(from, end).join('/') + slash
  const rest = text.slice(prefix.length)
  if (!text.startsWith(prefix) || !rest.endsWith(suffix)) return undefined
  return rest.slice(0, rest.length - suffix.length)
}

function keyOf(path: string): string {
  return (path.endsWith('/') ? path.slice(0, -1) : path).normalize()
}

export class RuleTable<R extends Rule> {
  readonly all: R[] = []
  readonly #exact = new Map<string, R[]>()
  readonly #patterns: R[] = []

  /** Returns the reason if there is no room. */
  add(rule: R): string | undefined {
    const { path, pattern } = rule.source
    if (pattern === undefined) {
      if (this.all.length - this.#patterns.length >= exactRulesMax) {
        return `there can be ${exactRulesMax} rules for exact paths`
      }
      this.#exact.getOrInsert(path, []).push(rule)
    } else if (this.#patterns.length < patternRulesMax) this.#patterns.push(rule)
    else return `there can be ${patternRulesMax} rules with * or a placeholder`
    this.all.push(rule)
    return undefined
  }

  /** In the order of the file. `path` is decoded. */
  matching(path: string): readonly R[] {
    if (this.all.length === 0) return this.all
    const segments = segmentsOf(path)
    return this.#patterns
      .filter(({ source }) => matchPattern(source.pattern ?? [], segments) !== undefined)
      .concat(this.#exact.get(keyOf(path)) ?? [])
      .sort((a, b) => a.line - b.line)
  }
}
