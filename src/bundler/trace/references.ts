/**
 * Finds files and packages referenced in string literals. Most files that are read at run time
 * appear in expressions such as `join(import.meta.dirname, 'templates', 'letter.html')`. Evaluating
 * the code to be certain takes seconds, and misses paths that another module builds. So every
 * literal that matches a file near the code counts.
 */
import { lstatSync, readdirSync, type Stats, statSync } from 'node:fs'
import { dirname, extname, join, relative, resolve, sep } from 'node:path'
import { literalsIn } from './literals.ts'
import { loadsByName } from './packages.ts'
import { isCode } from './source.ts'
import { filesMatching, wildcardsIn } from './wildcards.ts'

/** Matches code that handles paths. In other code, a plain word is not taken for a directory. */
const usesPaths = new RegExp(
  [
    String.raw`\b(?:__(?:dir|file)name|import\.meta|cwd|read\w*|file|fs|\w*[sS]tatic\w*|join|resolve|Worker)\b`,
    String.raw`\b(?:import|require)\(\s*(?!['"\s)])|\.require\(`,
    String.raw`\b(?:\w*(?:[dD]ir|[dD]irectory|[fF]older)|\w+Path|root|views|sirv|configure)\b`,
  ].join('|'),
)

const lengthMax = 300

/** Returns the fixed parts of literals, grouped by argument list as segments of one path. */
function literalGroupsIn(code: string): readonly (readonly string[])[] {
  return literalsIn(code).flatMap(group => [
    group.flatMap(parts => (parts.length === 1 ? parts.map(fixedPrefix) : fixedParts(parts))),
    // The substitution in `./site${path}` may begin with the slash.
    ...group.flatMap(parts => parts.slice(0, -1).map(part => [part])),
  ])
}

/** The fixed directory of a pattern such as `locales/{{lng}}.json` or `routes/*.js`. */
function fixedPrefix(text: string): string {
  const open = text.search(/[{*%<]/)
  return open < 0 ? text : text.slice(0, text.lastIndexOf('/', open) + 1)
}

/** The fixed directories of a template such as `./config/${name}.ts`. */
function fixedParts(parts: readonly string[]): string[] {
  return parts
    .map((part, i) => (i < parts.length - 1 ? part.slice(0, part.lastIndexOf('/') + 1) : part))
    .filter(part => part.includes('/'))
}

export interface SourceLocation {
  /** Absolute path of the source file. */
  readonly file: string
  /** References stay below this directory, unless the literal itself leads out of it. */
  readonly top: string
}

/** Returns the absolute paths that the code references. Never the whole project. */
export function referencedPaths(code: string, location: SourceLocation): ReadonlySet<string> {
  const extensions =
    loadsByName(code) || /(?:\bfork|\bWorker|\.require)\(/.test(code) ? moduleExtensions : []
  const groups = usesPaths.test(code) ? literalGroupsIn(code) : obviousPaths(code)
  const found = new Set([
    ...siblingFiles(code, location),
    ...filesInCommands(code, location),
    ...buildOutputPaths(groups.flat(), location),
  ])
  const own = dirname(location.file)
  const bases = [own, location.top]
  for (const pattern of wildcardsIn(code)) {
    for (const base of new Set(bases))
      for (const path of filesMatching(pattern, base)) found.add(path)
  }
  if (code.includes('..')) {
    for (let dir = own; dir.startsWith(location.top + sep); dir = dirname(dir))
      bases.push(dirname(dir))
  }
  for (const group of groups) {
    for (let from = 0; from < group.length; from++) {
      for (const base of new Set(bases)) {
        const path = deepestExistingPath(base, group.slice(from), extensions)
        if (path !== undefined && !isAbove(path, location)) found.add(path)
      }
    }
  }
  return found
}

const moduleExtensions = ['.js', '.ts', '.json']
const ownDirPattern = new RegExp(
  [
    String.raw`\breaddir(?:Sync)?\(\s*(?:__dirname|import\.meta\.dir(?:name)?)\s*[,)]`,
    String.raw`\b(?:import|require)\((?:\`\./[\w.-]*\$|"\./[\w.-]*" \+)`,
  ].join('|'),
)

/** Whether the code reads a file with a computed name from its own directory. */
export function readsByName(code: string): boolean {
  return /\b(?:join|resolve)\((?:__dirname|import\.meta\.dir(?:name)?), [\w$.]+\)/.test(code)
}

/** Finds files for code that picks from its own directory. The project root is filtered. */
function siblingFiles(code: string, { file, top }: SourceLocation): readonly string[] {
  const dir = dirname(file)
  const isBelow = dir.startsWith(top + sep)
  if (!ownDirPattern.test(code)) {
    return isBelow && readsByName(code) ? filesMatching('*', dir).filter(path => !isCode(path)) : []
  }
  if (isBelow) return [dir]
  const paths = readdirSync(dir)
    .sort()
    .map(name => join(dir, name))
  const isWanted = (path: string) => isCode(path) || code.includes(`"${extname(path) || '*'}"`)
  return paths.filter(path => isWanted(path) && statOf(path)?.isFile())
}

/** The files in command lines, such as `python3 tools/resize.py`. */
function filesInCommands(code: string, { file, top }: SourceLocation): readonly string[] {
  if (!/\bchild_process\b|\bexeca\b|\$`/.test(code)) return []
  const all = literalsIn(code).flat(2).join(' ')
  const words = new Set(all.split(/\s+/).filter(word => /.[./]\w+$/.test(word) && isPathLike(word)))
  const paths = [...words].flatMap(word => [join(top, word), join(dirname(file), word)])
  return paths.filter(path => statOf(path)?.isFile())
}

/** Whether the code serves the files of the project's directory itself. */
export function servesProject(code: string, { file, top }: SourceLocation): boolean {
  const dir = String.raw`__dirname|import\.meta\.dir(?:name)?|process\.cwd\(\)|"\./?"`
  const served = new RegExp(String.raw`(?:[sS]tatic|sirv)\w*\((?:\{ root: )?(${dir}) ?[,)}]`, 'g')
  return code
    .matchAll(served)
    .some(([, given = '']) => !given.includes('dir') || dirname(file) === top)
}

/** Finds paths inside packages, such as `dayjs/locale`, in computed imports and `node_modules`. */
export function referencedPackagePaths(code: string): readonly string[] {
  const computed = /\b(?:import|require|\.resolve)\(["`]([\w@][\w@./-]*)\/[\w.-]*(?:\$\{|" \+)/g
  const spelled = (code.includes('node_modules') ? literalGroupsIn(code) : []).map(group =>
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
function obviousPaths(code: string): readonly (readonly string[])[] {
  const texts = literalGroupsIn(code.replace(/\b(?:from|import|require)[ (]"[^"\n]*"/g, '')).flat()
  const evident = /^[\p{L}\w.-]+\/|[\p{L}\w]\.\w+$|^(?:views|templates|public|locales|migrations)$/u
  return texts.filter(text => evident.test(text)).map(text => [text])
}

/** Joins the segments one after the other, and returns the deepest path that exists. */
function deepestExistingPath(
  base: string,
  texts: readonly string[],
  extensions: readonly string[],
): string | undefined {
  let found: string | undefined
  for (const text of texts) {
    if (!isPathLike(text)) break
    const path = resolve(join(found ?? base, text))
    const stat = statOf(path)
    if (stat === undefined)
      return found ?? extensions.map(extension => path + extension).find(statOf)
    found = path
    if (!stat.isDirectory()) break
  }
  return found
}

function isPathLike(text: string): boolean {
  if (text.length > lengthMax || text.includes('\n') || text.includes('://')) return false
  return /[\p{L}\p{N}]/u.test(text) && !text.split('/').includes('node_modules')
}

/** Finds absolute paths that a build wrote, such as `dist/client` in `dist/server/entry.mjs`. */
function buildOutputPaths(texts: readonly string[], location: SourceLocation): readonly string[] {
  const [folder = ''] = relative(location.top, location.file).split(sep)
  const build = join(location.top, folder) + sep
  return texts
    .map(text => text.replace(/^file:\/\/|\/$/g, ''))
    .filter(path => path.startsWith(build) && isPathLike(path) && !isAbove(path, location))
    .filter(path => statOf(path) !== undefined)
}

function isAbove(path: string, { file, top }: SourceLocation): boolean {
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

/** Finds project directories that a package reads by convention, such as `resolve('views')`. */
export function conventionalPaths(code: string, project: string): readonly string[] {
  const fromCwd = /\b(?:resolve\(|process\.cwd\(\),)\s*['"](?!node_modules)([\w-]+)['"]\s*\)/g
  const byDefault = /\bdirectory: ['"]\.\/(\w+)['"]/g
  const names = [...code.matchAll(fromCwd), ...code.matchAll(byDefault)].map(
    match => match[1] ?? '',
  )
  return names.map(name => join(project, name)).filter(path => statOf(path)?.isDirectory())
}

/** Finds those of `names` that appear as string literals: drivers, view engines and plugins. */
export function referencedPackages(code: string, names: ReadonlySet<string>): readonly string[] {
  const found = new Set<string>()
  for (const match of code.matchAll(/["'`]((?:@[\w.-]+\/)?[\w.-]+)(?:\/[\w./-]*)?["'`]/g)) {
    if (match[1] !== undefined && names.has(match[1])) found.add(match[1])
  }
  return [...found]
}

export function isLink(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true
}

/** The nearest directory with a file of this name, up to the root of the package or repository. */
export function nearestDirWith(dir: string, name: string): string | undefined {
  for (let root = dir; root !== dirname(root); root = dirname(root)) {
    if (statOf(join(root, name))?.isFile()) return root
    if (['package.json', '.git'].some(mark => statOf(join(root, mark)) !== undefined)) break
  }
  return undefined
}
