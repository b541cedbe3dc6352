/**
 * Which files and packages a program names in its texts. What is read at run time is mostly found
 * by words such as `join(import.meta.dirname, 'templates', 'letter.html')`: evaluating the code to
 * know them for certain takes seconds, and misses those that another module puts together. So every
 * text that fits something beside the code counts.
 */
import { lstatSync, readdirSync, type Stats, statSync } from 'node:fs'
import { dirname, extname, join, relative, sep } from 'node:path'
import { literalsIn } from './literals.ts'
import { loadsByName } from './packages.ts'
import { isCode } from './source.ts'
import { filesLike, wildcardsIn } from './wildcards.ts'

/** Code that deals with places at all; elsewhere a plain word is no name of a directory. */
const placePattern = new RegExp(
  [
    String.raw`\b(?:__(?:dir|file)name|import\.meta|cwd|read\w*|file|fs|\w*[sS]tatic\w*|join|resolve|Worker)\b`,
    String.raw`\b(?:import|require)\(\s*(?!['"\s)])|\.require\(`,
    String.raw`\b(?:\w*(?:[dD]ir|[dD]irectory|[fF]older)|\w+Path|root|views|sirv|configure)\b`,
  ].join('|'),
)

const lengthMax = 300

/** The fixed parts of texts that stand together in one list of arguments, as parts of one path. */
function textsIn(code: string): readonly (readonly string[])[] {
  return literalsIn(code).flatMap(group => [
    group.flatMap(parts => (parts.length === 1 ? parts.map(fixed) : fixedParts(parts))),
    // The gap of `./site${path}` may begin with the slash.
    ...group.flatMap(parts => parts.slice(0, -1).map(part => [part])),
  ])
}

/** The fixed directory of a pattern such as `locales/{{lng}}.json` or `routes/*.js`. */
function fixed(text: string): string {
  const open = text.search(/[{*%<]/)
  return open < 0 ? text : text.slice(0, text.lastIndexOf('/', open) + 1)
}

/** The fixed directories of a template such as `./config/${name}.ts`. */
function fixedParts(parts: readonly string[]): string[] {
  return parts
    .map((part, i) => (i < parts.length - 1 ? part.slice(0, part.lastIndexOf('/') + 1) : part))
    .filter(part => part.includes('/'))
}

export interface Place {
  /** Absolute path of the file that names things. */
  readonly file: string
  /** Nothing above this directory is meant, unless the text itself leads there. */
  readonly top: string
}

/** Files and directories that the code names, absolute. Never the whole project. */
export function mentionedPaths(code: string, place: Place): ReadonlySet<string> {
  const endings =
    loadsByName(code) || /(?:\bfork|\bWorker|\.require)\(/.test(code) ? moduleEndings : []
  const groups = placePattern.test(code) ? textsIn(code) : evidentPaths(code)
  const found = new Set([
    ...neighbours(code, place),
    ...inCommands(code, place),
    ...ofBuild(groups.flat(), place),
  ])
  const own = dirname(place.file)
  const bases = [own, place.top]
  for (const pattern of wildcardsIn(code)) {
    for (const base of new Set(bases)) for (const path of filesLike(pattern, base)) found.add(path)
  }
  if (code.includes('..')) {
    for (let dir = own; dir.startsWith(place.top + sep); dir = dirname(dir))
      bases.push(dirname(dir))
  }
  for (const group of groups) {
    for (let from = 0; from < group.length; from++) {
      for (const base of new Set(bases)) {
        const path = deepest(base, group.slice(from), endings)
        if (path !== undefined && !isAbove(path, place)) found.add(path)
      }
    }
  }
  return found
}

const moduleEndings = ['.js', '.ts', '.json']
const ownDirPattern = new RegExp(
  [
    String.raw`\breaddir(?:Sync)?\(\s*(?:__dirname|import\.meta\.dir(?:name)?)\s*[,)]`,
    String.raw`\b(?:import|require)\((?:\`\./[\w.-]*\$|"\./[\w.-]*" \+)`,
  ].join('|'),
)

/** Whether the code reads from its own directory what a variable names. */
export function readsByName(code: string): boolean {
  return /\b(?:join|resolve)\((?:__dirname|import\.meta\.dir(?:name)?), [\w$.]+\)/.test(code)
}

/** For code that picks from its own directory. At the top, more than code may lie around. */
function neighbours(code: string, { file, top }: Place): readonly string[] {
  const dir = dirname(file)
  const isBelow = dir.startsWith(top + sep)
  if (!ownDirPattern.test(code)) {
    return isBelow && readsByName(code) ? filesLike('*', dir).filter(path => !isCode(path)) : []
  }
  if (isBelow) return [dir]
  const paths = readdirSync(dir)
    .sort()
    .map(name => join(dir, name))
  const isWanted = (path: string) => isCode(path) || code.includes(`"${extname(path) || '*'}"`)
  return paths.filter(path => isWanted(path) && statOf(path)?.isFile())
}

/** The files in command lines, such as `python3 tools/resize.py`. */
function inCommands(code: string, { file, top }: Place): readonly string[] {
  if (!/\bchild_process\b|\bexeca\b|\$`/.test(code)) return []
  const all = literalsIn(code).flat(2).join(' ')
  const words = new Set(all.split(/\s+/).filter(word => /.[./]\w+$/.test(word) && isPathLike(word)))
  const paths = [...words].flatMap(word => [join(top, word), join(dirname(file), word)])
  return paths.filter(path => statOf(path)?.isFile())
}

/** Whether the code serves the files of the project's directory itself. */
export function servesProject(code: string, { file, top }: Place): boolean {
  const dir = String.raw`__dirname|import\.meta\.dir(?:name)?|process\.cwd\(\)|"\./?"`
  const served = new RegExp(String.raw`(?:[sS]tatic|sirv)\w*\((?:\{ root: )?(${dir}) ?[,)}]`, 'g')
  return code
    .matchAll(served)
    .some(([, given = '']) => !given.includes('dir') || dirname(file) === top)
}

/** Places inside packages, such as `dayjs/locale`: of computed imports, and in `node_modules`. */
export function mentionedInPackages(code: string): readonly string[] {
  const computed = /\b(?:import|require|\.resolve)\(["`]([\w@][\w@./-]*)\/[\w.-]*(?:\$\{|" \+)/g
  const spelled = (code.includes('node_modules') ? textsIn(code) : []).map(group =>
    /\bnode_modules\/((?:\.bin\/)?[\w@][\w@./-]*)/.exec(group.join('/')),
  )
  return [...code.matchAll(computed), ...spelled].flatMap(match => match?.[1] ?? [])
}

/** Code resolves a package's `package.json` to find the other files beside it. */
export function locatedPackages(code: string): readonly string[] {
  const located = /\bresolve\(['"]((?:@[\w.-]+\/)?\w[\w.-]*)\/package\.json['"]/g
  return [...code.matchAll(located)].flatMap(match => match[1] ?? [])
}

/** Strings that look like paths whatever the code does with them, apart from its imports. */
function evidentPaths(code: string): readonly (readonly string[])[] {
  const texts = textsIn(code.replace(/\b(?:from|import|require)[ (]"[^"\n]*"/g, '')).flat()
  const evident = /^[\p{L}\w.-]+\/|[\p{L}\w]\.\w+$|^(?:views|templates|public|locales|migrations)$/u
  return texts.filter(text => evident.test(text)).map(text => [text])
}

/** The path that the texts lead to, one after the other, as far as there is something. */
function deepest(
  base: string,
  texts: readonly string[],
  endings: readonly string[],
): string | undefined {
  let found: string | undefined
  for (const text of texts) {
    if (!isPathLike(text)) break
    const path = join(found ?? base, text).replace(/\/+$/, '')
    const stat = statOf(path)
    if (stat === undefined) return found ?? endings.map(ending => path + ending).find(statOf)
    found = path
    if (!stat.isDirectory()) break
  }
  return found
}

function isPathLike(text: string): boolean {
  if (text.length > lengthMax || text.includes('\n') || text.includes('://')) return false
  return /[\p{L}\p{N}]/u.test(text) && !text.split('/').includes('node_modules')
}

/** `dist/server/entry.mjs` may name `dist/client` as it was on this machine, and find it again. */
function ofBuild(texts: readonly string[], place: Place): readonly string[] {
  const [folder = ''] = relative(place.top, place.file).split(sep)
  const build = join(place.top, folder) + sep
  return texts
    .map(text => text.replace(/^file:\/\/|\/$/g, ''))
    .filter(path => path.startsWith(build) && isPathLike(path) && !isAbove(path, place))
    .filter(path => statOf(path) !== undefined)
}

function isAbove(path: string, { file, top }: Place): boolean {
  return file === path || file.startsWith(path + sep) || top.startsWith(path)
}

export function statOf(path: string): Stats | undefined {
  try {
    return statSync(path, { throwIfNoEntry: false })
  } catch {
    // Too long a name, or a file where a directory would have to be: nothing is there.
    return undefined
  }
}

/** What a package reads of the project by habit: `resolve('views')` is in the working directory. */
export function habitualPaths(code: string, project: string): readonly string[] {
  const habit = /\b(?:resolve\(|process\.cwd\(\),)\s*['"](?!node_modules)([\w-]+)['"]\s*\)/g
  const byDefault = /\bdirectory: ['"]\.\/(\w+)['"]/g
  const names = [...code.matchAll(habit), ...code.matchAll(byDefault)].map(match => match[1] ?? '')
  return names.map(name => join(project, name)).filter(path => statOf(path)?.isDirectory())
}

/** Packages of `names` that stand in the code as texts: drivers, view engines and plugins. */
export function mentionedPackages(code: string, names: ReadonlySet<string>): readonly string[] {
  const found = new Set<string>()
  for (const match of code.matchAll(/["'`]((?:@[\w.-]+\/)?[\w.-]+)(?:\/[\w./-]*)?["'`]/g)) {
    if (match[1] !== undefined && names.has(match[1])) found.add(match[1])
  }
  return [...found]
}

export function isLink(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true
}
