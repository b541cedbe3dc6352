/** Parses and applies a site's `_redirects`. Pure. */
import { decodePath } from '../url.ts'
import { mergeSlashes } from './names.ts'
import {
  linesOf,
  type ParsedRules,
  type Problem,
  parseSource,
  placeholders,
  type Rule,
  RuleTable,
  valuesOf,
} from './table.ts'

export interface RedirectRule extends Rule {
  /** A path of the site or a URL, percent-encoded. */
  readonly target: string
  readonly status: number
  /** The rule applies even if the path has a file. */
  readonly isForced: boolean
}

const targetLengthMax = 1000
const placeholdersMax = 10

export function parseRedirects(file: string): ParsedRules<RedirectRule> {
  const table = new RuleTable<RedirectRule>()
  const problems: Problem[] = []
  for (const { line, text } of linesOf(file)) {
    const rule = parseRule(line, text)
    const reason = typeof rule === 'string' ? rule : table.add(rule)
    if (reason !== undefined) problems.push({ line, reason })
  }
  return { table, problems }
}

/** The words of a line, without its comment. */
export function wordsOf(text: string): string[] {
  return text.replace(/\s#.*/s, '').trim().split(/\s+/)
}

function parseRule(line: number, text: string): RedirectRule | string {
  const [from = '', ...rest] = wordsOf(text)
  const source = parseSource(from)
  if (typeof source === 'string') return source
  if (rest.some(word => /^[\w-]+=/.test(word))) {
    return 'conditions on the query, country, language, role or cookies are not supported'
  }
  const [to, code = '301'] = rest
  if (to === undefined || rest.length > 2) return 'expected a path, a target and an optional status'
  if (!/^(?:200|30[12378]|404|410)!?$/.test(code)) {
    return 'the status must be 200, 301, 302, 303, 307, 308, 404 or 410'
  }
  const target = to.replace(/[^!-~]+/g, encodeURIComponent)
  const status = Number.parseInt(code, 10)
  const rule = { line, source, target, status, isForced: code.endsWith('!') }
  return targetError(rule) ?? rule
}

function targetError(rule: RedirectRule): string | undefined {
  const { source, target } = rule
  if (
    target.length > targetLengthMax ||
    (target.match(placeholders)?.length ?? 0) > placeholdersMax
  ) {
    return `the target can have ${targetLengthMax} characters and ${placeholdersMax} placeholders`
  }
  const unknown = target
    .match(/(?<=\/):[A-Za-z]\w*(?=[/?#]|$)/g)
    ?.find(name => !source.names.includes(name.slice(1)))
  if (unknown !== undefined) return `nothing in the path fills ${unknown} of the target`
  if (/^\/(?!\/)/.test(target)) return undefined
  if (!/^https?:\/\//.test(target) || !URL.canParse(target)) {
    return 'the target must be a path that starts with /, or an HTTP URL'
  }
  return isRedirect(rule) ? undefined : 'proxying to another server is not supported'
}

/** Any other rule serves its target in place of the path. */
export function isRedirect({ status }: RedirectRule): boolean {
  return status >= 300 && status < 400
}

/** The first rule that applies to a path, with the placeholders of its target filled in. */
export function findRedirect(
  table: RuleTable<RedirectRule>,
  path: string,
  hasFile: boolean,
): RedirectRule | undefined {
  for (const rule of table.matching(path)) {
    if (hasFile && !rule.isForced) continue
    const target = fillTarget(rule, path)
    // Rules ignore a trailing slash, so one that adds it would redirect for ever.
    if (!isRedirect(rule) || decodePath(target) !== path) return { ...rule, target }
  }
  return undefined
}

function fillTarget({ source, target }: RedirectRule, path: string): string {
  const values = valuesOf(source, path)
  const queryAt = target.indexOf('?')
  return target.replace(placeholders, (text: string, name: string, offset: number) => {
    const at = source.names.indexOf(name)
    if (at < 0) return text
    const delimiters = queryAt >= 0 && offset > queryAt ? /[#&+=]/g : /[?#]/g
    return encodeURI(values[at] ?? '').replace(delimiters, encodeURIComponent)
  })
}

/** The request's query is passed on, unless the target has its own. */
export function locationOf({ target }: RedirectRule, prefix: string, query: string): string {
  const [, address = '', ownQuery, fragment = ''] = /^([^?#]*)(\?[^#]*)?(.*)/.exec(target) ?? []
  // Two slashes at the start, as after an empty splat, would name another host.
  const base = address.startsWith('/') ? mergeSlashes(prefix + address) : address
  return base + (ownQuery ?? query) + fragment
}

/** The path that a rule serves. */
export function targetPathOf({ target }: RedirectRule): string {
  return mergeSlashes(decodePath(target.replace(/[?#].*/, '')))
}
