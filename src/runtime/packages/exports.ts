/** Evaluates the fields `exports` and `imports` of a `package.json` as Node does. Pure. */

export type LoadKind = 'import' | 'require'

/** What Node 20 matches. Later versions add `module-sync`. */
export function nodeConditions(kind: LoadKind): readonly string[] {
  return ['node', 'node-addons', kind]
}

/** What a subpath such as `./utils` or `#db` is mapped to, before conditions are applied. */
export interface Mapping {
  readonly value: unknown
  /** The part of the subpath that the `*` of a pattern matched. */
  readonly wildcard?: string
}

export function mappingOf(field: unknown, subpath: string): Mapping {
  const keys = field instanceof Object ? Object.keys(field) : []
  if (!keys.some(key => /^[.#]/.test(key))) return { value: subpath === '.' ? field : undefined }
  const table = field as Record<string, unknown>
  if (keys.includes(subpath)) return { value: table[subpath] }
  const [pattern] = keys
    .filter(key => matchesPattern(subpath, key))
    .sort((a, b) => b.indexOf('*') - a.indexOf('*') || b.length - a.length)
  if (pattern === undefined) return { value: undefined }
  const start = pattern.indexOf('*')
  const wildcard = subpath.slice(start, start + subpath.length - pattern.length + 1)
  return { value: table[pattern], wildcard }
}

function matchesPattern(subpath: string, pattern: string): boolean {
  const [start = '', end] = pattern.split('*')
  if (end === undefined || subpath.length < pattern.length) return false
  return subpath.startsWith(start) && subpath.endsWith(end)
}

/** Returns a path that starts with `./`, or for `imports` also the name of a package. */
export function targetOf({ value, wildcard }: Mapping, conditions: readonly string[]) {
  const target = select(value, conditions) ?? undefined
  return wildcard === undefined ? target : target?.split('*').join(wildcard)
}

/** `null` ends the search, whereas `undefined` continues it with the next condition. */
function select(value: unknown, conditions: readonly string[]): string | null | undefined {
  if (!(value instanceof Object)) return typeof value === 'string' ? value : null
  if (Array.isArray(value)) return value.map(one => select(one, conditions)).find(Boolean)
  for (const [condition, nested] of Object.entries(value)) {
    if (condition !== 'default' && !conditions.includes(condition)) continue
    const target = select(nested, conditions)
    if (target !== undefined) return target
  }
  return undefined
}

/** The conditions of platforms that have only the APIs of the web. */
const webConditions = ['browser', 'worker', 'workerd', 'edge-light', 'edge']

/** Whether the condition `bun` selects a file that the web's platforms get, and Node does not. */
export function givesBunWebBuild(mapping: Mapping, conditions: readonly string[]): boolean {
  const forBun = targetOf(mapping, ['bun', ...conditions])
  if (forBun === undefined || forBun === targetOf(mapping, conditions)) return false
  const isTargetOf = (platform: string) =>
    ['import', 'require'].some(kind => targetOf(mapping, [platform, kind]) === forBun)
  return webConditions.some(isTargetOf) && !isTargetOf('node')
}
