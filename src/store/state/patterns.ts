/**
 * Addresses that stand for many: `/api/*` for itself and all below it, `/users/:id` with a
 * parameter. Of those that fit a path the most exact one is taken: from left to right a name goes
 * before a parameter, a parameter before `*`.
 */

/** Longer patterns are refused, so that the length of a path costs nothing. */
const segmentsMax = 32

export interface Pattern {
  /** Names as they are after decoding, and parameters as `:name`. Without the `*`. */
  readonly segments: readonly string[]
  /** The source ends with `*`. */
  readonly isPrefix: boolean
}

/** What is wrong with a source as a pattern, or undefined. */
export function patternFault(source: string): string | undefined {
  const segments = source.split('/').slice(1)
  const names = segments.filter(isParameter)
  const starAt = segments.findIndex(one => one.includes('*'))
  if (starAt >= 0 && (starAt < segments.length - 1 || segments[starAt] !== '*')) {
    return 'may hold * only as all that follows its last slash'
  }
  const misnamed = names.find(name => !/^:[A-Za-z_]\w{0,63}$/.test(name))
  if (misnamed !== undefined)
    return `must name a parameter with letters and digits, not ${misnamed}`
  if (new Set(names).size < names.length) return 'must not name two parameters alike'
  const isPattern = starAt >= 0 || names.length > 0
  if (isPattern && segments.length > segmentsMax) {
    return `must have at most ${segmentsMax} parts when it holds parameters or *`
  }
  return undefined
}

/** Undefined for a source that stands for itself alone, as all do that are no proper pattern. */
export function patternOf(source: string): Pattern | undefined {
  if (!/\/[*:]/.test(source) || patternFault(source) !== undefined) return undefined
  return wholePattern(source)
}

/** The pattern of a source that `patternFault` accepts. */
export function wholePattern(source: string): Pattern {
  const segments = source.split('/').slice(1)
  const isPrefix = segments.at(-1) === '*'
  return { segments: isPrefix ? segments.slice(0, -1) : segments, isPrefix }
}

function isParameter(segment: string): boolean {
  return segment.startsWith(':')
}

/** Text that cannot be decoded stays as it is: it may still match a prefix. */
export function decoded(segment: string): string {
  if (!segment.includes('%')) return segment
  try {
    return decodeURIComponent(segment)
  } catch {
    return segment
  }
}

/** The values of the parameters, `id=7&name=a%20b`. */
export function parametersOf({ segments }: Pattern, path: string): string {
  if (!segments.some(isParameter)) return ''
  const values = path.slice(1).split('/', segments.length).map(decoded)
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
  /** Patterns that end here, and those that go on with `*`; the oldest first. */
  readonly ends: Entry<T>[]
  readonly stars: Entry<T>[]
}

function newBranch<T>(): Branch<T> {
  return { names: new Map(), parameter: undefined, ends: [], stars: [] }
}

/** Patterns by their parts: a search goes down one way for each part, however many there are. */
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
    const way: Branch<T>[] = [this.#root]
    for (const segment of pattern.segments) {
      const next = nextOf(way.at(-1) as Branch<T>, segment)
      if (next === undefined) return
      way.push(next)
    }
    const last = way.at(-1) as Branch<T>
    const entries = pattern.isPrefix ? last.stars : last.ends
    const at = entries.findIndex(entry => entry.value.id === id)
    if (at >= 0) entries.splice(at, 1)
    for (let i = way.length - 1; i > 0 && isBare(way[i] as Branch<T>); i--) {
      const segment = pattern.segments[i - 1] as string
      const above = way[i - 1] as Branch<T>
      if (isParameter(segment)) above.parameter = undefined
      else above.names.delete(segment)
    }
  }

  /** The most exact one that `takes` agrees to. `path` is as it was sent. */
  match(path: string, takes: (value: T) => boolean): Entry<T> | undefined {
    return search(this.#root, path, 1, takes)
  }

  /** Whatever answers at just the same paths. */
  alike(pattern: Pattern): readonly T[] {
    let branch: Branch<T> | undefined = this.#root
    for (const segment of pattern.segments) {
      if (branch !== undefined) branch = nextOf(branch, segment)
    }
    const entries = pattern.isPrefix ? branch?.stars : branch?.ends
    return (entries ?? []).map(entry => entry.value)
  }
}

/** `at` is where the next segment begins, or 0 behind the last. */
function search<T>(
  branch: Branch<T>,
  path: string,
  at: number,
  takes: (value: T) => boolean,
): Entry<T> | undefined {
  let found = at === 0 ? firstTaken(branch.ends, takes) : undefined
  if (at > 0 && (branch.names.size > 0 || branch.parameter !== undefined)) {
    const next = path.indexOf('/', at) + 1
    const segment = path.slice(at, next === 0 ? path.length : next - 1)
    const named = branch.names.get(decoded(segment))
    found = named && search(named, path, next, takes)
    if (segment !== '') found ??= branch.parameter && search(branch.parameter, path, next, takes)
  }
  return found ?? firstTaken(branch.stars, takes)
}

function firstTaken<T>(entries: readonly Entry<T>[], takes: (value: T) => boolean) {
  for (const entry of entries) if (takes(entry.value)) return entry
  return undefined
}

function nextOf<T>(branch: Branch<T>, segment: string): Branch<T> | undefined {
  return isParameter(segment) ? branch.parameter : branch.names.get(segment)
}

function isBare<T>({ names, parameter, ends, stars }: Branch<T>): boolean {
  return names.size === 0 && parameter === undefined && ends.length + stars.length === 0
}
