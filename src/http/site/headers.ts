/** Parses and applies a site's `_headers`. Pure. */
import { isHopByHop } from '../headers.ts'
import { callerPrefix } from '../trigger-request.ts'
import {
  linesOf,
  type ParsedRules,
  type Problem,
  parseSource,
  placeholders,
  type Rule,
  RuleTable,
} from './table.ts'

type Field = readonly [name: string, value: string]

export interface HeaderRule extends Rule {
  readonly fields: Field[]
}

/** For each exact path, and for all patterns together. That bounds the head of a response. */
const fieldBytesMax = 16 * 1024
const setByFnd = /^(?:content-(?:length|range)|accept-ranges|etag|date|location|fnd?-.*)$/
/** A list of values from several rules would be invalid, or contradict itself. */
const singleValued: ReadonlySet<string> = new Set([
  'access-control-allow-origin',
  'cache-control',
  'cdn-cache-control',
  'content-disposition',
  'content-type',
  'cross-origin-embedder-policy',
  'cross-origin-opener-policy',
  'cross-origin-resource-policy',
  'expires',
  'strict-transport-security',
  'x-frame-options',
])
const describesFile =
  /cache-control$|^(?:content-(?:type|disposition|encoding)|expires|surrogate-control)$/
const forSharedCaches = /-cache-control$|^surrogate-control$/

export function parseHeaders(file: string): ParsedRules<HeaderRule> {
  const table = new RuleTable<HeaderRule>()
  const problems: Problem[] = []
  const usedBytes = new Map<string, number>()
  let current: HeaderRule | undefined

  const startRule = (line: number, text: string): string | undefined => {
    current = undefined
    const source = parseSource(text)
    if (typeof source === 'string') return source
    const rule = { line, source, fields: [] }
    const refusal = table.add(rule)
    if (refusal === undefined) current = rule
    return refusal
  }
  const addField = (text: string): string | undefined => {
    if (current === undefined) return 'it does not follow a supported path'
    const { source, fields } = current
    const field = parseField(text, source.names)
    if (typeof field === 'string') return field
    const group = source.pattern === undefined ? source.path : '*'
    const bytes = (usedBytes.get(group) ?? 0) + callerPrefix.length + text.length
    if (bytes > fieldBytesMax) return `the headers exceed ${fieldBytesMax / 1024} KiB`
    usedBytes.set(group, bytes)
    fields.push(field)
    return undefined
  }

  for (const { line, text } of linesOf(file)) {
    const reason = isPathLine(text) ? startRule(line, text) : addField(text)
    if (reason !== undefined) problems.push({ line, reason })
  }
  return { table, problems }
}

/** A mistyped path such as `*.js` also ends a rule, or its headers would join the one above. */
export function isPathLine(text: string): boolean {
  return /^(?:https?:\/\/|[^\s:]*[/*.]|\w+$)/.test(text)
}

function parseField(text: string, names: readonly string[]): Field | string {
  if (text.startsWith('!')) return 'removing a header is not supported'
  const [, given, value = ''] = /^([\w-]+)\s*:(.*)$/s.exec(text) ?? []
  if (given === undefined) return 'expected a path, or a header as "Name: value"'
  const name = given.toLowerCase()
  if (name === 'basic-auth') return 'Basic-Auth is not a header of a response'
  if (setByFnd.test(name) || isHopByHop(name)) return `a rule cannot set ${given}`
  if (/[^\t -~]/.test(value)) return 'a value must be printable ASCII'
  if (value.matchAll(placeholders).some(([, used = '']) => names.includes(used))) {
    return 'placeholders in a value are not supported'
  }
  return [name, value.trim()]
}

export interface HeaderFacts {
  readonly isPrivate: boolean
  /** False for an error or a stand-in, which must not get the lifetime or type of the file. */
  readonly isRequestedFile: boolean
}

/** Adds the headers of the rules to those of a reply. Both lists are in Fn's contract. */
export function applyHeaders(
  own: readonly string[],
  rules: readonly HeaderRule[],
  { isPrivate, isRequestedFile }: HeaderFacts,
): string[] {
  const headers = new Map<string, string[]>()
  for (let at = 0; at < own.length; at += 2) headers.set(own[at] ?? '', own.slice(at + 1, at + 2))
  for (const [name, values] of mergeFields(rules)) {
    if (!isRequestedFile && describesFile.test(name)) continue
    if (isPrivate && forSharedCaches.test(name)) continue
    const key = name === 'content-type' ? name : callerPrefix + name
    // These two headers must still describe fnd's own compression.
    if (name === 'vary' || name === 'content-encoding') values.push(...(headers.get(key) ?? []))
    headers.set(key, linesFor(name, values, isPrivate))
  }
  return [...headers].flatMap(([name, values]) => values.flatMap(value => [name, value]))
}

function mergeFields(rules: readonly HeaderRule[]): Map<string, string[]> {
  const merged = new Map<string, string[]>()
  for (const { fields } of rules) {
    for (const [name] of fields) if (singleValued.has(name)) merged.delete(name)
    for (const [name, value] of fields) {
      const values = merged.get(name) ?? []
      if (!values.includes(value)) values.push(value)
      merged.set(name, values)
    }
  }
  return merged
}

function linesFor(name: string, values: string[], isPrivate: boolean): string[] {
  if (name === 'set-cookie') return values
  if (name !== 'cache-control' || !isPrivate) return [values.join(', ')]
  const directives = values
    .flatMap(value => value.split(','))
    .map(directive => directive.trim())
    .filter(directive => !/^(?:public|private|s-maxage)\b/i.test(directive))
  return [['private', ...directives].join(', ')]
}
