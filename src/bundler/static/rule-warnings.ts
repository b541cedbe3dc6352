/** Names the lines of `_headers` and `_redirects` that will not do what they say. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseHeaders } from '../../http/site/headers.ts'
import { candidatesOf, spellingsOf } from '../../http/site/names.ts'
import {
  ClosedPaths,
  protectionsInHeaders,
  protectionsInRedirects,
} from '../../http/site/protection.ts'
import { parseRedirects, type RedirectRule, targetPathOf } from '../../http/site/redirects.ts'
import { type Problem, type Rule, ruleFileBytesMax } from '../../http/site/table.ts'
import { headersFile, redirectsFile } from '../../model/manifests/site.ts'
import type { SiteListing } from './list.ts'

type Files = SiteListing['files']

const ruleFiles = [headersFile, redirectsFile]
const itemsShownMax = 5
const reasonsShownMax = 10

export function ruleWarnings(project: string, files: Files): string[] {
  const warnings = ruleFiles.flatMap(name => warningsOf(name, project, files))
  warnings.push(...protectionWarnings(files))
  return warnings.map(text => `warning: ${text}`)
}

/** A node does not read a rule file that is too large. This one closes the same paths instead. */
export function standInFor(name: string, files: Files): string | undefined {
  if (!ruleFiles.includes(name) || (files.get(name)?.bytes ?? 0) <= ruleFileBytesMax)
    return undefined
  const paths = new Set(protectionsIn(name, files).map(({ source }) => source.path || '/'))
  const ending = name === headersFile ? '\n  Basic-Auth:\n' : ' 401!\n'
  const text = Array.from(
    paths,
    path => path.replace(/[\s%?#]/g, encodeURIComponent) + ending,
  ).join('')
  return Buffer.byteLength(text) > ruleFileBytesMax ? `/*${ending}` : text
}

function protectionsIn(name: string, files: Files): Rule[] {
  const found = files.get(name)
  const text = found === undefined ? '' : readFileSync(found.file, 'utf8')
  return name === headersFile ? protectionsInHeaders(text) : protectionsInRedirects(text)
}

function protectionWarnings(files: Files): string[] {
  const rules = ruleFiles.flatMap(name => protectionsIn(name, files))
  if (rules.length === 0) return []
  const paths = new ClosedPaths(rules).isOverLimit
    ? 'the whole site, which has too many such rules'
    : summaryOf([...new Set(rules.map(({ source }) => source.path || '/'))])
  const effect = `it closes ${paths}; to serve the site to those who have a token, deploy with --private`
  return [`fnd does not check the Basic-Auth or Role= of a rule, so ${effect}`]
}

function warningsOf(name: string, project: string, files: Files): string[] {
  const found = files.get(name)
  if (found === undefined) {
    if (!existsSync(join(project, name))) return []
    return [`${name} is ignored: it is not among the site's files; a build copies it from public/`]
  }
  if (found.bytes > ruleFileBytesMax) {
    return [`${name} is ignored: it is larger than ${ruleFileBytesMax / 1024} KiB`]
  }
  const text = readFileSync(found.file, 'utf8')
  const problems =
    name === headersFile ? parseHeaders(text).problems : redirectProblems(text, files)
  const closing = new Set(protectionsIn(name, files).map(({ line }) => line))
  return describeProblems(
    name,
    problems.filter(({ line }) => !closing.has(line)),
  )
}

/** One line for each reason. */
function describeProblems(name: string, problems: readonly Problem[]): string[] {
  const groups = [...Map.groupBy(problems, ({ reason }) => reason)]
  const describe = (reason: string, some: readonly Problem[]): string => {
    const lines = summaryOf(some.map(({ line }) => String(line)))
    const subject = some.length === 1 ? `line ${lines} is` : `lines ${lines} are`
    return `${name} ${subject} ignored: ${reason}`
  }
  const others = groups.slice(reasonsShownMax).flatMap(([, some]) => some)
  return [
    ...groups.slice(0, reasonsShownMax).map(([reason, some]) => describe(reason, some)),
    ...(others.length === 0 ? [] : [describe('correct the lines above to see why', others)]),
  ]
}

function summaryOf(items: readonly string[]): string {
  const more = items.length > itemsShownMax ? ` and ${items.length - itemsShownMax} more` : ''
  return items.slice(0, itemsShownMax).join(', ') + more
}

function redirectProblems(text: string, files: Files): Problem[] {
  const { table, problems } = parseRedirects(text)
  const unused = table.all.flatMap(rule => {
    const reason = whyUnused(rule, files)
    return reason === undefined ? [] : { line: rule.line, reason }
  })
  return [...problems, ...unused].sort((a, b) => a.line - b.line)
}

function whyUnused(rule: RedirectRule, files: Files): string | undefined {
  const hasFile = (path: string): boolean =>
    [...spellingsOf(path)]
      .flatMap(one => [...candidatesOf(one), ...candidatesOf(`${one}/`)])
      .some(one => files.has(one.slice(1)))
  const { source, status, isForced, target } = rule
  if (!isForced && source.pattern === undefined && hasFile(source.path)) {
    return `the site has a file at that path; write ${status}! to override it`
  }
  if (status !== 200 || target.includes(':') || hasFile(targetPathOf(rule))) return undefined
  return 'its target is not a file of the site'
}
