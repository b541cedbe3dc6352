/**
 * Makes the content of a bundle from source: the same source gives the same bytes, whatever the
 * directory, the machine or the day.
 */
import { existsSync, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, join, relative, resolve, sep } from 'node:path'
import type { Manifest } from '../store/manifest.ts'
import { bundleFilesMax } from '../store/state/objects.ts'
import { checkAddons } from './addons.ts'
import { CliError } from './failure.ts'
import { filesIn, isDataDir } from './files.ts'
import { launchOf, starterOf } from './launch.ts'
import { servesProject } from './mentions.ts'
import { requestUseOf } from './request-use.ts'
import { checkExecutable, filesBeside } from './script.ts'
import { startScriptOf } from './start-script.ts'
import { manifestOf, type Traced, trace } from './trace.ts'
import { wranglerOf } from './wrangler.ts'

export interface BundleFile {
  /** Below the bundle's root, with `/`. */
  readonly path: string
  readonly content: Uint8Array | { readonly file: string; readonly bytes: number }
  readonly isExecutable: boolean
}

export interface BundleContent {
  readonly manifest: Manifest
  readonly files: readonly BundleFile[]
  readonly links?: readonly BundleLink[]
  /** Files whose change changes the bundle, absolute. */
  readonly inputs: readonly string[]
  /** What else to watch: a directory whose every file counts. */
  readonly inputDir?: string
  /** Notes for the user. */
  readonly notes?: readonly string[]
}

export interface BundleLink {
  readonly path: string
  /** The link's target, relative to the link and inside the bundle. */
  readonly target: string
}

/** A bundle's own file at its root. */
const manifestName = 'fnd.json'

export interface ModuleOptions {
  /** Given with `--include`, as typed. */
  readonly include?: readonly string[]
  /** The directory that was deployed, all of which comes along. */
  readonly dir?: string
}

/** A program of JavaScript or TypeScript, with everything that it needs when it runs. */
export function bundleModule(path: string, options: ModuleOptions = {}): BundleContent {
  const entry = realpathSync(path)
  const project = options.dir === undefined ? projectOf(entry) : realpathSync(options.dir)
  const included = (options.include ?? []).map(mustExist)
  const { traced, start, script } = traceStart(entry, project, included)
  const isServed = [...traced.own].some(([file, code]) =>
    servesProject(code, { file, top: project }),
  )
  // Without a package.json, the directory may be any that the file happens to lie in.
  const isWhole =
    options.dir !== undefined || (isServed && existsSync(join(project, 'package.json')))
  const rest = isWhole ? restOf(project, traced) : undefined
  const paths = [...traced.files.keys(), ...(rest?.files ?? [])]
  const root = commonRoot([...paths, ...traced.links.keys(), ...traced.links.values()], project)
  const place = (absolute: string) => relative(root, absolute).replaceAll(sep, '/')
  const entryPath = place(entry).replace(/\.\w+$/, ending => ending.toLowerCase())
  const files = paths.map(file => {
    const stat = statSync(file)
    return {
      path: file === entry ? entryPath : place(file),
      content: traced.files.get(file) ?? { file, bytes: stat.size },
      isExecutable: (stat.mode & 0o100) !== 0,
    }
  })
  const links = [...traced.links]
    .filter(([from, to]) => from !== to)
    .map(([from, to]) => ({ path: place(from), target: relative(dirname(from), to) }))
  const worker = [wranglerOf(project)].find(one => one?.file === entry)
  const env = { ...npmEnvOf(project, traced), ...script?.env, ...worker?.env }
  const manifest: Manifest = {
    version: 1,
    kind: 'module',
    entry: entryPath,
    traced: true,
    ...(project === root ? {} : { cwd: place(project) }),
    ...(start === undefined ? {} : { start: { entry: place(start.file), args: start.args } }),
    ...(traced.tsconfig === undefined ? {} : { tsconfig: place(traced.tsconfig) }),
    ...(traced.preloads.length === 0 ? {} : { preloads: traced.preloads.map(place) }),
    ...(Object.keys(env).length > 0 ? { env } : {}),
    ...(script && !start && script.args.length > 0 ? { args: script.args } : {}),
    ...launchOf(entry, traced, worker !== undefined),
    ...requestUseOf(entry, traced),
  }
  const notes = [...notesOf(project, traced, rest?.left ?? []), ...checkAddons(traced)]
  if (manifest.clustered)
    notes.push("each instance runs as a worker of node:cluster; the primary's code does not run")
  if (!isWhole && (isServed || traced.unsure.size > 0)) {
    notes.push('the code reads files that it does not name: deploy its directory, or use --include')
  }
  if (script?.left.length) {
    notes.push(
      `not taken from the start script: ${script.left.join(', ')}; use --config or --env-file`,
    )
  }
  if (worker?.left.length) notes.push(`not taken from wrangler's file: ${worker.left.join(', ')}`)
  return { manifest, files, links, inputs: [...traced.files.keys()], notes }
}

/** The variables of `npm start` that the code reads. */
function npmEnvOf(project: string, { own }: Traced): Record<string, string> {
  const isRead = (field: string) => own.values().some(code => code.includes(`npm_package_${field}`))
  const fields = Object.entries(manifestOf(project)).filter(
    ([name]) => /^(?:name|version)$/.test(name) && isRead(name),
  )
  return Object.fromEntries(fields.map(([name, value]) => [`npm_package_${name}`, String(value)]))
}

/** The start script counts where it runs the entry, or the launcher that loads the entry. */
function traceStart(entry: string, project: string, included: readonly string[]) {
  const given = startScriptOf(project)
  const traceFrom = (file: string, more: readonly string[]) => {
    const script = given?.file === file ? given : undefined
    const options = { project, included: [...included, ...more], preloads: script?.preloads ?? [] }
    return { script, traced: trace(entry, { ...options, nodePath: script?.env.NODE_PATH }) }
  }
  const alone = traceFrom(entry, [])
  const start = starterOf(project, entry, alone.traced)
  return { ...(start === undefined ? alone : traceFrom(start.file, [start.file])), start }
}

function mustExist(path: string): string {
  if (existsSync(path)) return resolve(path)
  throw new CliError('usage', `--include: there is no file or directory ${path}`)
}

/** More than this beside the code is left where it is, unless it is asked for. */
const restBytesMax = 50_000_000
const restFilesMax = 5000

/** What else a deployed directory holds; all of it, or nothing that the code does not name. */
function restOf(dir: string, traced: Traced): { files: string[]; left: string[] } {
  const files: string[] = []
  let bytes = 0
  for (const path of filesIn(dir, restFilesMax)) {
    if (traced.files.has(path) || relative(dir, path) === manifestName) continue
    files.push(path)
    bytes += statSync(path).size
    if (bytes > restBytesMax || files.length >= restFilesMax) return { files: [], left: [dir] }
  }
  return { files, left: [] }
}

function notesOf(project: string, traced: Traced, left: readonly string[]): readonly string[] {
  const near = (path: string) => relative(project, path) || '.'
  const hidden = [...traced.left].map(near).sort().join(', ')
  const missing = [...traced.missing].sort().join(', ')
  return [
    ...(hidden === '' ? [] : [`not deployed: ${hidden}; add it with --include, or use --config`]),
    ...(missing === '' ? [] : [`not found, so loading it will fail: ${missing}`]),
    ...left.map(() => 'the directory is large: only what the code names is deployed'),
  ]
}

/** The directory in which people start this code: the nearest upwards with a package.json. */
function projectOf(entry: string): string {
  const own = dirname(entry)
  for (let dir = own; ; dir = dirname(dir)) {
    if (existsSync(join(dir, 'package.json'))) return dir
    if (dir === dirname(dir)) return own
  }
}

/** The nearest directory that holds all of the paths and `dir`. */
function commonRoot(paths: readonly string[], dir: string): string {
  let root = dir
  for (const path of paths) while (!isBelow(path, root)) root = dirname(root)
  return root
}

function isBelow(path: string, dir: string): boolean {
  return path.startsWith(dir.endsWith(sep) ? dir : dir + sep)
}

/** An executable alone, or a directory with one in it, as it is. */
export function bundleProgram(
  path: string,
  entryName: string | undefined,
  include: readonly string[] = [],
): BundleContent {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat === undefined) throw new CliError('usage', `there is no file or directory ${path}`)
  const root = resolve(stat.isFile() ? dirname(path) : path)
  const included = include.map(mustExist)
  const outside = included.find(one => one !== root && !isBelow(one, root))
  if (outside !== undefined) {
    throw new CliError('usage', `--include: ${outside} is outside of the program's directory`)
  }
  if (stat.isFile()) return bundleScript(path, included)
  const files: BundleFile[] = []
  addFilesBelow(realpathSync(path), '', files)
  const entry = programEntry(path, files, entryName)
  checkExecutable(join(path, entry.path))
  return {
    manifest: { version: 1, kind: 'program', entry: entry.path },
    files: files.map(file => (file === entry ? { ...file, isExecutable: true } : file)),
    inputs: [],
    inputDir: resolve(path),
  }
}

/** One executable, and the files that it names or that are included, at their places. */
function bundleScript(path: string, included: readonly string[]): BundleContent {
  checkExecutable(path)
  const entry = resolve(path)
  const others = included.flatMap(one => (statSync(one).isDirectory() ? [...filesIn(one)] : [one]))
  const named = filesBeside(entry)
  const inputs = [...new Set([entry, ...others, ...named])]
  const tops = new Set(named.map(file => relative(dirname(entry), file).split(sep)[0]))
  const notes = tops.size === 0 ? [] : [`deployed with the script: ${[...tops].join(', ')}`]
  const files = inputs.map(file => {
    const { size, mode } = statSync(file)
    const isExecutable = file === entry || (mode & 0o111) !== 0
    return { path: relative(dirname(entry), file), content: { file, bytes: size }, isExecutable }
  })
  return { manifest: { version: 1, kind: 'program', entry: basename(path) }, files, inputs, notes }
}

function programEntry(
  path: string,
  files: readonly BundleFile[],
  name: string | undefined,
): BundleFile {
  if (name !== undefined) {
    const wanted = name.replace(/^\.\//, '')
    const found = files.find(file => file.path === wanted)
    if (found !== undefined) return found
    throw new CliError('usage', `--entry: there is no file ${wanted} in ${path}`)
  }
  const executables = files.filter(file => file.isExecutable && !file.path.includes('/'))
  const habitual = ['main', 'func', 'run']
    .map(stem => executables.find(file => file.path === stem))
    .find(file => file !== undefined)
  const found = executables.length === 1 ? executables[0] : habitual
  if (found !== undefined) return found
  const names = executables.map(file => file.path).join(', ')
  throw new CliError(
    'usage',
    executables.length === 0
      ? `${path} has no executable file at its top`
      : `which of ${names} is it?`,
    { hint: 'name it with --entry <file>' },
  )
}

const venvHint = 'a venv cannot be deployed: use pip install --target lib, and set PYTHONPATH=lib'

/** All files, links followed as long as they stay inside: a bundle holds files only. */
function addFilesBelow(root: string, below: string, files: BundleFile[]): void {
  for (const name of readdirSync(join(root, below)).sort()) {
    const path = below === '' ? name : `${below}/${name}`
    if (name === '.git' || name === '.DS_Store') continue
    if (path === manifestName) {
      throw new CliError('usage', `${join(root, path)}: a bundle's own fnd.json takes this name`)
    }
    const full = join(root, path)
    const link = lstatSync(full)
    if (link.isSymbolicLink() && !isInside(root, full)) {
      throw new CliError(
        'usage',
        `${full} links to something outside of the directory`,
        /\/bin\/python[\d.]*$/.test(full) ? { hint: venvHint } : {},
      )
    }
    const stat = statSync(full)
    if (stat.isDirectory()) {
      if (isDataDir(full)) continue
      if (link.isSymbolicLink()) {
        throw new CliError('usage', `${full} links to a directory; only files can be linked to`)
      }
      addFilesBelow(root, path, files)
    } else if (stat.isFile()) {
      const content = { file: full, bytes: stat.size }
      files.push({ path, content, isExecutable: (stat.mode & 0o111) !== 0 })
      if (files.length > bundleFilesMax) throw tooManyFiles(root)
    }
  }
}

function tooManyFiles(dir: string): CliError {
  return new CliError('usage', `${dir} has more than ${bundleFilesMax} files`, {
    hint: 'deploy a directory that holds the function alone',
  })
}

function isInside(root: string, link: string): boolean {
  try {
    return realpathSync(link).startsWith(root + sep)
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return false
    throw cause
  }
}
