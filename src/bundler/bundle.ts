/**
 * Builds the content of a bundle from source. The same source gives the same bytes, regardless of
 * directory, machine and date.
 *
 * Code is not joined into one file. `trace.ts` follows a module's imports and the files that it
 * names, without running it, and those files keep their relative paths. What else the server must
 * know to start it goes into the manifest, `fnd.json`. `service/` and `static/` take a whole
 * directory instead of tracing.
 */
import { existsSync, lstatSync, readdirSync, realpathSync, type Stats, statSync } from 'node:fs'
import { basename, dirname, join, relative, resolve, sep } from 'node:path'
import { CliError } from '../base/cli-error.ts'
import type { DroppedRule } from '../model/manifests/dropped-rule.ts'
import type { BundleManifest, Manifest } from '../model/manifests/manifest.ts'
import { bundleFilesMax } from '../model/objects.ts'
import { hasPermissionFlag } from '../model/services/permission-flag.ts'
import { bundledPreload } from '../runtime/fixes/names.ts'
import { preloadSource } from '../runtime/fixes/source.ts'
import { filesIn, isDataDir } from './files.ts'
import { findLauncher, launchOf } from './launch.ts'
import { checkAddons } from './native/v8.ts'
import { nodeSupportOf } from './on-node/support.ts'
import {
  commonRoot,
  isBelow,
  isFileManagerData,
  isWithin,
  relativePath,
  slashed,
} from './platform.ts'
import { type DeclaredSchedule, declaredSchedules } from './schedules.ts'
import { checkExecutable, filesUsedByScript, isExecutableAt } from './script.ts'
import type { NodeUse } from './service/node-use.ts'
import { type StartScript, startScriptOf } from './start-script.ts'
import { manifestOf } from './trace/package-json.ts'
import { servesProject } from './trace/references.ts'
import { requestUseOf } from './trace/request-use.ts'
import { type Traced, type TraceOptions, trace } from './trace/trace.ts'
import { wranglerOf } from './wrangler.ts'

export interface BundleFile {
  /** Relative to the bundle's root, with `/` as the separator. */
  readonly path: string
  readonly content: Uint8Array | FileOnDisk
  readonly isExecutable: boolean
  /** The file of which `content` may be a changed copy. */
  readonly origin?: string
}

export interface FileOnDisk {
  readonly file: string
  readonly bytes: number
  /** Lets a deploy reuse the hash of a file that has not changed. */
  readonly stat?: Stats
}

export interface BundleContent<M = Exclude<BundleManifest, { kind: 'image' | 'files' }>> {
  readonly manifest: M
  readonly files: readonly BundleFile[]
  readonly links?: readonly BundleLink[]
  /** Directories to create even if they are empty. Only a service has them. */
  readonly dirs?: readonly string[]
  /** Absolute paths of the files that the bundle depends on. */
  readonly inputs: readonly string[]
  /** Why a directory is a function or a plain site, unless the user asked for that. */
  readonly modeReason?: string
  /** A directory to watch in addition, because every file in it is an input. */
  readonly inputDir?: string
  /** What was left out of a service's directory, relative to it. */
  readonly omitted?: readonly string[]
  /** Set if a service's commands start Node. In the manifest, it would change the code's hash. */
  readonly nodeUse?: NodeUse | undefined
  /** The schedules that the project declares for another platform. */
  readonly schedules?: readonly DeclaredSchedule[]
  /** Native code for other platforms than the server's, which may explain a failed start. */
  readonly misfits?: readonly Misfit[]
  /** An access rule of another platform, which fnd would not apply. The manifest has it too. */
  readonly droppedRule?: DroppedRule | undefined
  /** Notes for the user. */
  readonly notes?: readonly string[]
}

export interface Misfit {
  /** The package, or the path of the project's own file. */
  readonly name: string
  readonly problem: string
  readonly hint: string
  /** Nothing in production depends on it, or whatever does can do without. */
  readonly isOptional: boolean
}

export type FunctionContent = BundleContent & { readonly manifest: Manifest }

export interface BundleLink {
  readonly path: string
  /** The link's target, relative to the link and inside the bundle. */
  readonly target: string
}

/** The manifest, at the root of every bundle. */
const manifestName = 'fnd.json'

export interface ModuleOptions {
  /** Given with `--include`, as typed. */
  readonly include?: readonly string[]
  /** The directory that is being deployed; all of its files are included. */
  readonly dir?: string
  readonly patch?: boolean
  /** Whether the manifest may let the function run on the host's Node. */
  readonly supportsNode?: boolean
  /** The function is set to run there. */
  readonly isForNode?: boolean
}

const clusteredNote =
  "each instance runs as a worker of node:cluster; the primary's code does not run"
const dynamicReadsNote =
  'the code reads files by computed names, which fnd cannot trace: ' +
  'deploy its directory, or add them with --include'

/** Bundles a JavaScript or TypeScript module with everything that it needs at run time. */
export function bundleModule(path: string, options: ModuleOptions = {}): FunctionContent {
  const entry = realpathSync(path)
  const project = options.dir === undefined ? projectOf(entry) : realpathSync(options.dir)
  const included = (options.include ?? []).map(resolveIncluded)
  const { traced, start, script } = traceStart(entry, { project, included, patch: options.patch })
  const isServed = [...traced.own].some(([file, code]) =>
    servesProject(code, { file, top: project }),
  )
  // Without a package.json, the file may be in an unrelated directory, such as the home directory.
  const isWhole =
    options.dir !== undefined || (isServed && existsSync(join(project, 'package.json')))
  const rest = isWhole ? remainingFiles(project, traced) : undefined
  const tracedFiles = new Map([...traced.files, ...traced.otherFiles])
  const paths = [...new Set([...tracedFiles.keys(), ...(rest?.files ?? [])])]
  const root = commonRoot(
    [...paths, ...traced.links.keys(), ...traced.links.values()].map(dirname),
    project,
  )
  const bundlePath = (absolute: string) => relativePath(root, absolute)
  const entryPath = bundlePath(entry).replace(/\.\w+$/, extension => extension.toLowerCase())
  const files: BundleFile[] = paths.map(file => {
    const stat = statSync(file)
    return {
      path: file === entry ? entryPath : bundlePath(file),
      content: tracedFiles.get(file) ?? { file, bytes: stat.size },
      isExecutable: isExecutableAt(file, stat.mode & 0o100),
      origin: file,
    }
  })
  const links = [...traced.links]
    .filter(([from, to]) => from !== to)
    .map(([from, to]) => ({ path: bundlePath(from), target: relativePath(dirname(from), to) }))
  refusePermissionFlag(project, script)
  if (traced.needsPreload) files.push(preloadFile())
  const preloads = [
    ...(traced.needsPreload ? [bundledPreload] : []),
    ...traced.preloads.map(bundlePath),
  ]
  const worker = [wranglerOf(project)].find(one => one?.file === entry)
  const env = { ...npmEnvOf(project, traced), ...script?.env, ...worker?.env }
  const roots = [entry, ...(start ? [start.file] : []), ...traced.preloads]
  const launch = launchOf(entry, traced, worker !== undefined)
  const node = options.supportsNode ? nodeSupportOf(project, roots, traced, launch) : undefined
  const wasm = [...traced.wasmInstances].map(bundlePath)
  const manifest: Manifest = {
    version: 1,
    kind: 'module',
    entry: entryPath,
    traced: true,
    ...(project === root ? {} : { cwd: bundlePath(project) }),
    ...(start === undefined ? {} : { start: { entry: bundlePath(start.file), args: start.args } }),
    ...(traced.tsconfig === undefined ? {} : { tsconfig: bundlePath(traced.tsconfig) }),
    ...(preloads.length === 0 ? {} : { preloads }),
    ...(Object.keys(env).length > 0 ? { env } : {}),
    ...(script && !start && script.args.length > 0 ? { args: script.args } : {}),
    ...(wasm.length > 0 ? { wasmInstances: wasm } : {}),
    ...launch,
    ...requestUseOf(entry, traced),
    ...(node && { node }),
  }
  const isOnNode = options.isForNode === true && node !== undefined && node.lacks === undefined
  const notes = [
    ...notesOf(project, traced, rest?.left ?? []),
    ...(isOnNode ? [] : checkAddons(traced)),
  ]
  if (manifest.clustered) notes.push(clusteredNote)
  if (!isWhole && (isServed || traced.withDynamicReads.size > 0)) notes.push(dynamicReadsNote)
  notes.push(...ignoredSettingsNotes(script?.ignored ?? [], worker?.unsupported ?? []))
  const code = traced.own.get(entry) ?? ''
  const schedules = declaredSchedules({ dir: project, entry: { file: entry, code } })
  return { manifest, files, links, inputs: [...tracedFiles.keys()], schedules, notes }
}

/** A function gets no flags from its start script, on either runtime. */
function refusePermissionFlag(project: string, script: StartScript | undefined): void {
  if (!script?.ignored.some(hasPermissionFlag)) return
  const problem = `the start script of ${project} has --permission, which a function would ignore`
  throw new CliError('usage', problem, {
    hint: 'deploy the directory with --mode service --runtime node, or remove the flag',
  })
}

function ignoredSettingsNotes(ofScript: readonly string[], ofWrangler: readonly string[]) {
  const notes: string[] = []
  if (ofScript.length > 0) {
    notes.push(
      `ignored in the start script: ${ofScript.join(', ')}; ` +
        'set variables with --config, and passwords with fnd secrets set',
    )
  }
  if (ofWrangler.length > 0)
    notes.push(`unsupported wrangler settings were ignored: ${ofWrangler.join(', ')}`)
  return notes
}

/** The runtime of 0.8.0 has no preload of its own, and runs this copy. */
function preloadFile(): BundleFile {
  const content = new TextEncoder().encode(preloadSource)
  return { path: bundledPreload, content, isExecutable: false }
}

/** The variables of `npm start` that the code reads. */
function npmEnvOf(project: string, { own }: Traced): Record<string, string> {
  const isRead = (field: string) => own.values().some(code => code.includes(`npm_package_${field}`))
  const fields = Object.entries(manifestOf(project)).filter(
    ([name]) => /^(?:name|version)$/.test(name) && isRead(name),
  )
  return Object.fromEntries(fields.map(([name, value]) => [`npm_package_${name}`, String(value)]))
}

/** Traces the entry, applying the start script if it runs the entry or the entry's launcher. */
function traceStart(entry: string, { project, included, patch }: TraceOptions) {
  const given = startScriptOf(project)
  const traceFrom = (file: string, more: readonly string[]) => {
    const script = given?.file === file ? given : undefined
    const options = {
      project,
      patch,
      included: [...included, ...more],
      preloads: script?.preloads ?? [],
    }
    return { script, traced: trace(entry, { ...options, nodePath: script?.env.NODE_PATH }) }
  }
  const fromEntry = traceFrom(entry, [])
  const start = findLauncher(project, entry, fromEntry.traced)
  return { ...(start === undefined ? fromEntry : traceFrom(start.file, [start.file])), start }
}

function resolveIncluded(path: string): string {
  if (existsSync(path)) return resolve(path)
  throw new CliError('usage', `--include ${path}: no such file or directory`, {
    hint: 'the path is relative to the current directory',
  })
}

/** Beyond these limits, only referenced and included files of a directory are deployed. */
const restBytesMax = 50_000_000
const restFilesMax = 5000

/** Lists the untraced files of a deployed directory: all of them, or none if over the limits. */
function remainingFiles(dir: string, traced: Traced): { files: string[]; left: string[] } {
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

export const notFoundNote = 'not found, so loading it will fail'

const hiddenAdvice = 'add it with --include, or store its values with fnd secrets set'

function notesOf(project: string, traced: Traced, skipped: readonly string[]): readonly string[] {
  const shown = (path: string) => relative(project, path) || '.'
  const hidden = [...traced.excluded].map(shown).sort().join(', ')
  const missing = [...traced.missing].sort().join(', ')
  return [
    ...(hidden === '' ? [] : [`not deployed: ${hidden}; ${hiddenAdvice}`]),
    ...(missing === '' ? [] : [`${notFoundNote}: ${missing}`]),
    ...skipped.map(
      () =>
        `the directory is large (over ${restBytesMax / 1e6} MB or ${restFilesMax} files): ` +
        'only files that the code references are deployed; add others with --include',
    ),
  ]
}

/** Finds the project directory: the nearest ancestor with a package.json. */
function projectOf(entry: string): string {
  const own = dirname(entry)
  for (let dir = own; ; dir = dirname(dir)) {
    if (existsSync(join(dir, 'package.json'))) return dir
    if (dir === dirname(dir)) return own
  }
}

/** Bundles an executable, or a directory that contains one, unchanged. */
export function bundleProgram(
  path: string,
  entryName: string | undefined,
  include: readonly string[] = [],
): BundleContent {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat === undefined) {
    throw new CliError('usage', `cannot deploy ${path}: no such file or directory`)
  }
  const root = resolve(stat.isFile() ? dirname(path) : path)
  const included = include.map(resolveIncluded)
  const outside = included.find(one => !isWithin(one, root))
  if (outside !== undefined) {
    throw new CliError('usage', `--include ${outside} is outside of the program's directory`, {
      hint: `move or copy it into ${root}`,
    })
  }
  if (stat.isFile()) return bundleScript(path, included)
  const files: BundleFile[] = []
  addFilesBelow(realpathSync(path), '', files)
  const entry = programEntry(path, files, entryName)
  checkExecutable(join(path, entry.path))
  return {
    manifest: { version: 1, kind: 'program', entry: entry.path, writable: true },
    files: files.map(file => (file === entry ? { ...file, isExecutable: true } : file)),
    inputs: [],
    inputDir: resolve(path),
  }
}

/** Bundles one executable with the files that it references or that are included. */
function bundleScript(path: string, included: readonly string[]): BundleContent {
  checkExecutable(path)
  const entry = resolve(path)
  const others = included.flatMap(one => (statSync(one).isDirectory() ? [...filesIn(one)] : [one]))
  const named = filesUsedByScript(entry)
  const inputs = [...new Set([entry, ...others, ...named])]
  const topLevelNames = new Set(named.map(file => relative(dirname(entry), file).split(sep)[0]))
  const notes =
    topLevelNames.size === 0 ? [] : [`deployed with the script: ${[...topLevelNames].join(', ')}`]
  const files = inputs.map(file => {
    const { size, mode } = statSync(file)
    const isExecutable = file === entry || isExecutableAt(file, mode & 0o111)
    const path = relativePath(dirname(entry), file)
    return { path, content: { file, bytes: size }, isExecutable }
  })
  return { manifest: { version: 1, kind: 'program', entry: basename(path) }, files, inputs, notes }
}

function programEntry(
  path: string,
  files: readonly BundleFile[],
  name: string | undefined,
): BundleFile {
  if (name !== undefined) {
    const wanted = slashed(name).replace(/^\.\//, '')
    const found = files.find(file => file.path === wanted)
    if (found !== undefined) return found
    throw new CliError('usage', `--entry ${wanted}: no such file in ${path}`, {
      hint: 'give the path of the executable, relative to that directory',
    })
  }
  const executables = files.filter(file => file.isExecutable && !file.path.includes('/'))
  const conventional = ['main', 'func', 'run']
    .map(stem => executables.find(file => file.path === stem))
    .find(file => file !== undefined)
  const found = executables.length === 1 ? executables[0] : conventional
  if (found !== undefined) return found
  const names = executables.map(file => file.path).join(', ')
  if (executables.length === 0) {
    throw new CliError('usage', `${path} has no executable file at its top level`, {
      hint: 'make the program executable with chmod +x, or select it with --entry <file>',
    })
  }
  throw new CliError('usage', `${path} has several executable files: ${names}`, {
    hint: 'select the one to run with --entry <file>',
  })
}

const venvHint = 'a venv cannot be deployed: use pip install --target lib, and set PYTHONPATH=lib'

/** Adds all files. Symlinks to files inside `root` are stored as copies; others are refused. */
function addFilesBelow(root: string, below: string, files: BundleFile[]): void {
  for (const name of readdirSync(join(root, below)).sort()) {
    const path = below === '' ? name : `${below}/${name}`
    if (name === '.git' || isFileManagerData(name)) continue
    if (path === manifestName) {
      throw new CliError(
        'usage',
        `${join(root, path)}: this name is reserved for the bundle manifest`,
        {
          hint: 'rename the file, or move it into a subdirectory',
        },
      )
    }
    const full = join(root, path)
    const link = lstatSync(full)
    if (link.isSymbolicLink() && !isInside(root, full)) {
      const isVenv = /\/bin\/python[\d.]*$/.test(full)
      throw new CliError(
        'usage',
        `${full} is a symlink whose target is missing or outside of the directory`,
        {
          hint: isVenv ? venvHint : 'replace the link with a copy of its target, or remove it',
        },
      )
    }
    const stat = statSync(full)
    if (stat.isDirectory()) {
      if (isDataDir(full)) continue
      if (link.isSymbolicLink()) {
        throw new CliError(
          'usage',
          `${full} is a symlink to a directory, which --exec does not support`,
          {
            hint: 'replace the link with a copy of the directory',
          },
        )
      }
      addFilesBelow(root, path, files)
    } else if (stat.isFile()) {
      const content = { file: full, bytes: stat.size }
      files.push({ path, content, isExecutable: isExecutableAt(full, stat.mode & 0o111) })
      if (files.length > bundleFilesMax) throw tooManyFiles(root)
    }
  }
}

function tooManyFiles(dir: string): CliError {
  return new CliError(
    'usage',
    `${dir} has more than ${bundleFilesMax} files, the limit for a bundle`,
    {
      hint: 'deploy a directory that contains only the function and its dependencies',
    },
  )
}

function isInside(root: string, link: string): boolean {
  try {
    return isBelow(realpathSync(link), root)
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return false
    throw cause
  }
}
