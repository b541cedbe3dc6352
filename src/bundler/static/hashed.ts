/**
 * Finds the files that Vite or VitePress named by their content. A browser keeps them for a year,
 * so the form of a name is not enough: the project must show that the tool chose it.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { manifestOf } from '../trace/package-json.ts'

interface Build {
  readonly sourceDir: string
  readonly configDir: string
  /** The names that the tool gives by default. The groups are the source's name and the hash. */
  readonly names: RegExp
}

/** Settings and commands that rename the output, or add files from outside the source directory. */
const customOutput =
  /FileNames|publicDir|srcDir|mergeConfig|dist\/assets|\bcopy|Copy\(|\b(?:cp[xy]?|rsync)\b/
/** Such as `darkMode`, `Logo2024` and `1200x630`. One real hash in twenty reads like that too. */
const words = /^(?:[A-Z]?[a-z]{2,}|[A-Z]{2,}(?![a-z])|[_-])*(?:[A-Za-z]?[\dx_-]+)?$/
const configFiles = /^(?:vite\.)?config\.[cm]?[jt]s$/

/** `paths` are those of the site in `dir`. */
export function hashedFiles(dir: string, paths: readonly string[]): string[] {
  const output = resolve(dir)
  try {
    const build = buildOf(output)
    if (build === undefined || customOutput.test(settingsOf(build))) return []
    // A file that keeps its name, as those of `public` do, was only copied.
    const sources = new Set(stemsBelow(build.sourceDir, output))
    return paths.filter(path => {
      const [, name = '', hash = ''] = build.names.exec(path) ?? []
      // A step outside the project's scripts may have added a file that a person named.
      if (words.test(hash) && !sources.has(stemOf(name))) return false
      return /[A-Z\d]/.test(hash) && !/\.html?$/.test(path) && !sources.has(stemOf(basename(path)))
    })
  } catch (cause) {
    // The project is not being deployed, and need not be readable. Its files then revalidate.
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause
    return []
  }
}

function buildOf(output: string): Build | undefined {
  if (basename(output) !== 'dist') return undefined
  const parent = dirname(output)
  if (basename(parent) === '.vitepress') {
    const names = /^assets\/(?:chunks\/)?([^/]+)\.([\w-]{8})(?:\.lean)?\.\w+$/
    return { sourceDir: dirname(parent), configDir: parent, names }
  }
  const isVite = /\bvite build\b/.test(scriptsOf(parent)) && existsSync(join(parent, 'index.html'))
  if (!isVite) return undefined
  return { sourceDir: parent, configDir: parent, names: /^assets\/([^/]+)-([\w-]{8})\.\w+$/ }
}

function scriptsOf(dir: string): string {
  return JSON.stringify(manifestOf(dir).scripts ?? {})
}

function settingsOf({ configDir, sourceDir }: Build): string {
  const configs = readdirSync(configDir)
    .filter(name => configFiles.test(name))
    .map(name => readFileSync(join(configDir, name), 'utf8'))
  // A footer's copyright line is no command.
  return [scriptsOf(sourceDir), ...configs].join('\n').replace(/copyright/gi, '')
}

/** Without the extension, which a compiler changes. */
function stemOf(name: string): string {
  return name.replace(/\.\w+$/, '').normalize()
}

function* stemsBelow(dir: string, output: string): Generator<string> {
  for (const entry of readdirSync(dir, { withFileTypes: true })) {
    const { name } = entry
    const path = join(dir, name)
    if (path === output || name === 'node_modules' || name.startsWith('.')) continue
    const isLinkedAssets = entry.isSymbolicLink() && (name === 'public' || name === 'assets')
    if (entry.isDirectory() || isLinkedAssets) yield* stemsBelow(path, output)
    else yield stemOf(name)
  }
}
