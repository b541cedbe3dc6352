/**
 * Finds the paths that a site's rules reserve for a password or a role. fnd checks neither, so it
 * closes them. Where a rule cannot be read exactly, more is closed rather than less. Pure.
 */
import { isPathLine } from './headers.ts'
import { wordsOf } from './redirects.ts'
import { linesOf, parseSource, type Rule, RuleTable, type Source } from './table.ts'

const wholeSite = parseSource('/*') as Source

export function protectionsInHeaders(file: string): Rule[] {
  const rules: Rule[] = []
  let path = ''
  for (const { line, text } of linesOf(file)) {
    if (isPathLine(text)) path = text
    else if (/^basic-auth\s*:/i.test(text)) rules.push({ line, source: sourceCovering(path) })
  }
  return rules
}

export function protectionsInRedirects(file: string): Rule[] {
  return linesOf(file).flatMap(({ line, text }) => {
    const [path = '', ...rest] = wordsOf(text)
    const has = (word: RegExp): boolean => rest.some(one => word.test(one))
    // A redirect for one role sends those visitors elsewhere, and hides nothing from the others.
    const isProtection = has(/^40[13]!$/) || (has(/^role=/i) && !has(/^30\d!?$/))
    return isProtection ? { line, source: sourceCovering(path) } : []
  })
}

/** For a path that is not supported, this is the directory above its first unsupported part. */
function sourceCovering(text: string): Source {
  const path = text.replace(/^https?:\/\/[^/]*/, '')
  const dir = /^[^*:?#\s]*\//.exec(path)?.[0] ?? '/'
  return [path, `${dir}*`].map(parseSource).find(one => typeof one !== 'string') ?? wholeSite
}

/** Letter case is ignored, so that a rule which another platform matched still closes its path. */
export class ClosedPaths {
  readonly #table = new RuleTable<Rule>()
  /** There are more rules than a request may be compared with, so they close the whole site. */
  readonly isOverLimit: boolean

  constructor(rules: readonly Rule[]) {
    const byPath = new Map(rules.map(rule => [rule.source.path.toLowerCase(), rule]))
    this.isOverLimit = byPath.entries().some(([path, { line, source }]) => {
      const pattern = source.pattern && path.split('/')
      return this.#table.add({ line, source: { ...source, path, pattern } }) !== undefined
    })
  }

  /** `path` is that of a request, decoded. */
  has(path: string): boolean {
    return this.isOverLimit || this.#table.matching(path.toLowerCase()).length > 0
  }

  /** A page has several addresses, and a rule for one of them closes it. */
  hasFile(path: string): boolean {
    const addresses = [path, path.replace(/\.html$/, ''), path.replace(/index\.html?$/, '')]
    return addresses.some(one => this.has(one))
  }
}
