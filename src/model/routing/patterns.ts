/**
 * Path patterns: `/api/*` matches `/api` and everything below it, and `/users/:id` has a parameter.
 * The most specific match wins: from left to right, a literal beats a parameter, which beats `*`.
 */

/** Longer patterns are refused, which bounds the cost of matching a long path. */
const segmentsMax = 32

export interface Pattern {
  /** Decoded literals, and parameters as `:name`. Excludes the `*`. */
  readonly segments: readonly string[]
  /** The source ends with `*`. */
  readonly isPrefix: boolean
}

/** Returns why a source is not a valid pattern, or undefined. */
export function patternError(source: string): string | undefined {
  const segments = source.split('/').slice(1)
  const names = segments.filter(isParameter)
  const starAt = segments.findIndex(one => one.includes('*'))
  if (starAt >= 0 && (starAt < segments.length - 1 || segments[starAt] !== '*')) {
    return 'may contain * only as its whole last segment'
  }
  const misnamed = names.find(name => !/^:[A-Za-z_]\w{0,63}$/.test(name))
  if (misnamed !== undefined)
    return `must name a parameter with letters and digits, not ${misnamed}`
  if (new Set(names).size < names.length) return 'must not use a parameter name twice'
  const isPattern = starAt >= 0 || names.length > 0
  if (isPattern && segments.length > segmentsMax) {
    return `must have at most ${segmentsMax} segments if it contains parameters or *`
  }
  return undefined
}

/** Returns undefined for a literal source. An invalid pattern counts as a literal. */
export function patternOf(source: string): Pattern | undefined {
  if (!/\/[*:]/.test(source) || patternError(source) !== undefined) return undefined
  return wholePattern(source)
}

/** The pattern of a source that `patternError` accepts. */
export function wholePattern(source: string): Pattern {
  const segments = source.split('/').slice(1)
  const isPrefix = segments.at(-1) === '*'
  return { segments: isPrefix ? segments.slice(0, -1) : segments, isPrefix }
}

function isParameter(segment: string): boolean {
  return segment.startsWith(':')
}

/** Text that cannot be decoded stays as it is: it may still match a prefix. */
export function decodeSegment(segment: string): string {
  if (!segment.includes('%')) return segment
  try {
    return decodeURIComponent(segment)
  } catch {
    return segment
  }
}

/** Returns the parameter values as a query string: `id=7&name=a%20b`. */
export function parametersOf({ segments }: Pattern, path: string): string {
  if (!segments.some(isParameter)) return ''
  const values = path.slice(1).split('/', segments.length).map(decodeSegment)
  return segments
    .flatMap((one, i) =>
      isParameter(one) ? [`${one.slice(1)}=${encodeURIComponent(values[i] ?? '')}`] : [],
    )
    .join('&')
}

interface Entry<T> {
  readonly pattern: Pattern
  readonly value: T
}

interface Branch<T> {
  readonly names: Map<string, Branch<T>>
  parameter: Branch<T> | undefined
  /** Patterns that end at this branch, and those that continue with `*`; oldest first. */
  readonly ends: Entry<T>[]
  readonly stars: Entry<T>[]
}

function newBranch<T>(): Branch<T> {
  return { names: new Map(), parameter: undefined, ends: [], stars: [] }
}

/** A trie of patterns by segment, so that a search does not slow down as patterns are added. */
export class PatternTree<T extends { readonly id: string }> {
  readonly #root = newBranch<T>()

  get isEmpty(): boolean {
    return isBare(this.#root)
  }

  add(pattern: Pattern, value: T): void {
    let branch = this.#root
    for (const segment of pattern.segments) {
      const next = nextOf(branch, segment) ?? newBranch<T>()
      if (isParameter(segment)) branch.parameter = next
      else branch.names.set(segment, next)
      branch = next
    }
    const entries = pattern.isPrefix ? branch.stars : branch.ends
    const at = entries.findIndex(entry => entry.value.id > value.id)
    entries.splice(at < 0 ? entries.length : at, 0, { pattern, value })
  }

  remove(pattern: Pattern, id: string): void {
    const branches: Branch<T>[] = [this.#root]
    for (const segment of pattern.segments) {
      const next = nextOf(branches.at(-1) as Branch<T>, segment)
      if (next === undefined) return
      branches.push(next)
    }
    const last = branches.at(-1) as Branch<T>
    const entries = pattern.isPrefix ? last.stars : last.ends
    const at = entries.findIndex(entry => entry.value.id === id)
    if (at >= 0) entries.splice(at, 1)
    for (let i = branches.length - 1; i > 0 && isBare(branches[i] as Branch<T>); i--) {
      const segment = pattern.segments[i - 1] as string
      const above = branches[i - 1] as Branch<T>
      if (isParameter(segment)) above.parameter = undefined
      else above.names.delete(segment)
    }
  }

  /** Returns the most specific match for which `accepts` is true. `path` is not yet decoded. */
  match(path: string, accepts: (value: T) => boolean): Entry<T> | undefined {
    return search(this.#root, path, 1, accepts)
  }

  /** Returns the values whose patterns match exactly the same paths. */
  alike(pattern: Pattern): readonly T[] {
    let branch: Branch<T> | undefined = this.#root
    for (const segment of pattern.segments) {
      if (branch !== undefined) branch = nextOf(branch, segment)
    }
    const entries = pattern.isPrefix ? branch?.stars : branch?.ends
    return (entries ?? []).map(entry => entry.value)
  }
}

/** `at` is the index of the next segment in `path`, or 0 after the last segment. */
function search<T>(
  branch: Branch<T>,
  path: string,
  at: number,
  accepts: (value: T) => boolean,
): Entry<T> | undefined {
  let found = at === 0 ? firstAccepted(branch.ends, accepts) : undefined
  if (at > 0 && (branch.names.size > 0 || branch.parameter !== undefined)) {
    const next = path.indexOf('/', at) + 1
    const segment = path.slice(at, next === 0 ? path.length : next - 1)
    const named = branch.names.get(decodeSegment(segment))
    found = named && search(named, path, next, accepts)
    if (segment !== '') found ??= branch.parameter && search(branch.parameter, path, next, accepts)
  }
  return found ?? firstAccepted(branch.stars, accepts)
}

function firstAccepted<T>(entries: readonly Entry<T>[], accepts: (value: T) => boolean) {
  for (const entry of entries) if (accepts(entry.value)) return entry
  return undefined
}

function nextOf<T>(branch: Branch<T>, segment: string): Branch<T> | undefined {
  return isParameter(segment) ? branch.parameter : branch.names.get(segment)
}

function isBare<T>({ names, parameter, ends, stars }: Branch<T>): boolean {
  return names.size === 0 && parameter === undefined && ends.length + stars.length === 0
}
