/** Lists a whole project, and the packages outside of it that it uses. */

import {
  type Dirent,
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  realpathSync,
  type Stats,
} from 'node:fs'
import { dirname, join, relative, resolve, sep } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { lenientTextOf } from '../../base/text.ts'
import { treeFilesMax } from '../../model/objects.ts'
import type { BundleFile, BundleLink } from '../bundle.ts'
import { ignoredDeploymentFiles } from '../deployment-files.ts'
import { isDataDir, isInDataDir } from '../files.ts'
import { type IgnoreOptions, type IgnoreRules, readIgnoreRules } from '../ignore-rules.ts'
import { commonRoot, isBelow, isWithin, relativePath, slashed } from '../platform.ts'
import { isExecutableAt } from '../script.ts'
import { defaultReason, type LeftOutReason } from './rules.ts'
import { interpreterOf, relocated } from './venv.ts'

export interface DirectoryOptions extends IgnoreOptions {
  /** Given with `--include`, as typed. */
  readonly include?: readonly string[]
  /** The files given with `--env-file`. */
  readonly envFiles?: readonly string[]
  /** Packages that the project uses, whether or not it declares them. */
  readonly packages?: readonly string[]
  /** The real paths of the project's workspace, and of the packages that its commands select. */
  readonly workspace?: { readonly root: string; readonly selected: readonly string[] } | undefined
}

export interface LeftOut {
  /** Relative to the project. */
  readonly path: string
  readonly reason: LeftOutReason
}

/** Paths are relative to the bundle's root. */
export interface DirectoryContent {
  readonly files: readonly BundleFile[]
  readonly links: readonly BundleLink[]
  readonly dirs: readonly string[]
  /** The project: `app`, or a directory below it if the project uses files above itself. */
  readonly cwd: string
  /** Python's virtual environments. Their `bin` belongs on the `PATH`. */
  readonly venvs: readonly string[]
  readonly leftOut: readonly LeftOut[]
}

/** Throws `CliError`. */
export function listDirectory(dir: string, options: DirectoryOptions = {}): DirectoryContent {
  try {
    return new Listing(realpathSync(dir), options).content()
  } catch (cause) {
    throw explainUnreadable(cause)
  }
}

/** Turns an error of the file system into a `CliError`. */
export function explainUnreadable(cause: unknown): unknown {
  const { code, path } = cause as NodeJS.ErrnoException
  if (path === undefined) return cause
  return new CliError('failed', `cannot read ${path} (${code})`, {
    hint: path.includes('\ufffd')
      ? 'rename it; its name is not valid UTF-8'
      : 'make it readable, or name it in .fndignore',
    cause,
  })
}

/** One line for each reason, for the deploy to print. */
export function describeLeftOut(leftOut: readonly LeftOut[]): string[] {
  return [...Map.groupBy(leftOut, one => one.reason)].map(([reason, all]) => {
    const isSecret = ['environment file', 'private key', 'deployment file'].includes(reason)
    const shown = (isSecret ? all : all.slice(0, 5)).map(one => one.path).join(', ')
    const more = isSecret || all.length <= 5 ? '' : ` and ${all.length - 5} more`
    return `left out (${reason}): ${shown}${more}`
  })
}

type Kind = Pick<Dirent, 'isFile' | 'isDirectory' | 'isSymbolicLink'>

/** Where a walk is. */
interface Scope {
  /** The length of the path above the directory at which the walk began. */
  readonly start: number
  readonly usesIgnoreFile: boolean
  readonly venv?: string
}

/** All paths are absolute, and have no link before their last name. */
class Listing {
  readonly #project: string
  readonly #ignore: IgnoreRules
  readonly #isDeploymentFile: (file: string) => boolean
  readonly #envFiles: ReadonlySet<string>
  readonly #files = new Map<string, Omit<BundleFile, 'path'>>()
  readonly #dirs = new Set<string>()
  /** Real targets by path. */
  readonly #links = new Map<string, string>()
  readonly #systemLinks = new Map<string, string>()
  readonly #venvs: string[] = []
  readonly #leftOut = new Map<string, LeftOutReason>()
  /** The paths at which a walk began. */
  readonly #tops = new Set<string>()
  /** The dependencies that the project and its workspace packages declare, as paths. */
  readonly #declared = new Set<string>()

  constructor(project: string, options: DirectoryOptions) {
    const { include = [], envFiles = [], packages = [], projectDir } = options
    this.#project = project
    this.#envFiles = new Set(envFiles.flatMap(path => realPathOf(path) ?? []))
    this.#isDeploymentFile = ignoredDeploymentFiles(project)
    this.#ignore = readIgnoreRules(project, projectDir)
    this.#tops.add(project)
    this.#addDir(project, { start: project.length, usesIgnoreFile: true })
    this.#addDependencies(project, packages)
    for (const path of include) this.#include(path)
    this.#followLinks()
    if (options.workspace !== undefined) this.#addWorkspace(options.workspace)
  }

  content(): DirectoryContent {
    const root = commonRoot(this.#tops, this.#project)
    const start = root.endsWith(sep) ? root.length - 1 : root.length
    const inBundle = (path: string) => (path === root ? 'app' : `app${slashed(path.slice(start))}`)
    const links = [...this.#systemLinks].map(([path, target]) => ({ path: inBundle(path), target }))
    for (const [path, real] of this.#links) {
      if (this.#has(real)) {
        links.push({ path: inBundle(path), target: relativePath(dirname(path), real) || '.' })
      } else this.#leftOut.set(path, this.#whyUnfollowed(path, real) ?? 'dangling link')
    }
    return {
      files: Array.from(this.#files, ([path, { content, isExecutable }]) => {
        return { path: inBundle(path), content, isExecutable }
      }),
      links,
      dirs: Array.from(this.#dirs, inBundle),
      cwd: inBundle(this.#project),
      venvs: this.#venvs.map(inBundle),
      leftOut: [...this.#leftOut]
        .map(([path, reason]) => ({ path: relativePath(this.#project, path), reason }))
        .sort((a, b) => (a.path < b.path ? -1 : 1)),
    }
  }

  #has(path: string): boolean {
    return this.#files.has(path) || this.#dirs.has(path)
  }

  #include(given: string): void {
    const real = realPathOf(given)
    if (real === undefined) {
      throw new CliError('usage', `--include ${given}: no such file or directory`, {
        hint: 'the path is relative to the current directory',
      })
    }
    if (isInDataDir(real, this.#project)) {
      throw new CliError('usage', `--include ${given}: fnd's data directory cannot be deployed`, {
        hint: 'it holds the admin token; copy the files that you need out of it',
      })
    }
    const absolute = resolve(given)
    const named = join(realpathSync(dirname(absolute)), relative(dirname(absolute), absolute))
    for (const path of new Set([real, named])) {
      this.#leftOut.delete(path)
      this.#tops.add(path)
      this.#add(path, lstatSync(path), { start: path.length, usesIgnoreFile: false })
    }
  }

  #addOutside(path: string): void {
    if (this.#has(path) || this.#leftOut.has(path) || isInDataDir(path, this.#project)) return
    this.#visit(path, lstatSync(path), { start: dirname(path).length, usesIgnoreFile: true })
    if (this.#has(path)) this.#tops.add(path)
  }

  #visit(path: string, kind: Kind, scope: Scope): void {
    const reason = this.#whyLeftOut(path, kind, scope)
    if (reason === undefined) this.#add(path, kind, scope)
    else if (!this.#has(path)) this.#leftOut.set(path, reason)
  }

  #whyLeftOut(path: string, kind: Kind, scope: Scope): LeftOutReason | undefined {
    const verdict = scope.usesIgnoreFile && this.#ignore.verdictOn(path, kind.isDirectory())
    if (verdict) return verdict === 'ignored' ? '.fndignore' : undefined
    if (this.#envFiles.has(path)) return 'environment file'
    if (scope.usesIgnoreFile && !kind.isDirectory() && this.#isDeploymentFile(path)) {
      return 'deployment file'
    }
    return defaultReason(path, path.slice(scope.start), kind.isFile())
  }

  #add(path: string, kind: Kind, scope: Scope): void {
    if (kind.isDirectory()) this.#addDir(path, scope)
    else if (kind.isFile()) this.#addFile(path, lstatSync(path), scope)
    else if (kind.isSymbolicLink()) this.#addLink(path, scope)
    else this.#leftOut.set(path, 'socket, pipe or device')
  }

  #addDir(dir: string, outer: Scope): void {
    if (this.#dirs.has(dir)) return
    const entries = readdirSync(dir, { withFileTypes: true })
    const holds = (name: string) => entries.some(entry => entry.name === name)
    if (holds('admin.token') && isDataDir(dir)) {
      if (dir !== this.#project) return void this.#leftOut.set(dir, 'data directory of fnd')
      throw new CliError('usage', `${dir} is a data directory of fnd, which cannot be deployed`, {
        hint: "keep the server's data in a directory of its own",
      })
    }
    this.#dirs.add(dir)
    const scope = holds('pyvenv.cfg') ? { ...outer, venv: dir } : outer
    if (scope !== outer) this.#venvs.push(dir)
    for (const entry of entries) this.#visit(dir + sep + entry.name, entry, scope)
  }

  #addFile(file: string, stat: Stats, { venv }: Scope): void {
    const changed = venv === undefined ? undefined : relocated(venv, file, stat.size)
    const content = changed ?? { file, bytes: stat.size, stat }
    this.#files.set(file, { content, isExecutable: isExecutableAt(file, stat.mode & 0o111) })
    if (this.#files.size <= treeFilesMax) return
    const limit = treeFilesMax.toLocaleString('en-US')
    throw new CliError('failed', `${this.#project} has more than ${limit} files, the limit`, {
      hint: 'name what the service does not need in .fndignore, or remove development packages',
    })
  }

  #addLink(path: string, { venv }: Scope): void {
    const real = realPathOf(path)
    const interpreter = real && venv && interpreterOf(venv, path)
    if (real === undefined) this.#leftOut.set(path, 'dangling link')
    else if (interpreter) this.#systemLinks.set(path, interpreter)
    else this.#links.set(path, real)
  }

  /** Adds the `node_modules` above a package in which its dependencies are installed. */
  #addDependencies(dir: string, more: readonly string[] = []): void {
    for (const name of [...dependenciesOf(dir), ...more]) {
      const owner = ancestorsOf(dir).find(one => existsSync(join(one, 'node_modules', name)))
      if (owner === undefined) continue
      this.#declared.add(join(owner, 'node_modules', name))
      if (!isWithin(owner, this.#project)) this.#addInstalled(owner)
    }
  }

  /** Adds the selected packages, and those files of the root that describe the workspace. */
  #addWorkspace({ root, selected }: NonNullable<DirectoryOptions['workspace']>): void {
    // A project that needs nothing outside of itself stays at the top of its bundle.
    if (selected.length === 0 && this.#tops.size === 1) return
    for (const name of ['package.json', 'pnpm-workspace.yaml'])
      if (existsSync(join(root, name))) this.#addOutside(join(root, name))
    for (const dir of selected) {
      if (dir !== root) this.#addOutside(dir)
      this.#addDependencies(dir)
    }
    this.#followLinks()
  }

  #addInstalled(owner: string): void {
    for (const name of ['node_modules', 'package.json']) {
      const path = join(owner, name)
      if (!existsSync(path)) continue
      this.#addOutside(path)
      if (this.#links.has(path)) this.#tops.add(path)
    }
  }

  /** Repeats, because a package that is added may declare one that was passed over. */
  #followLinks(): void {
    for (let size = -1; size !== this.#tops.size;) {
      size = this.#tops.size
      for (const [path, real] of this.#links) {
        const isSettled = this.#has(real) || isWithin(real, this.#project)
        if (isSettled || this.#whyUnfollowed(path, real) !== undefined) continue
        const at = slashed(real).search(/\/node_modules(?:\/|$)/)
        const owner = at < 0 ? undefined : resolve(real.slice(0, at + 1))
        if (owner !== undefined && !isBelow(this.#project, join(owner, 'node_modules'))) {
          this.#addInstalled(owner)
        } else {
          this.#addOutside(real)
          this.#addDependencies(real)
        }
      }
    }
  }

  #whyUnfollowed(path: string, real: string): LeftOutReason | undefined {
    if (isWithin(real, this.#project)) return undefined
    if (/\/node_modules(?:\/|$)/.test(slashed(real)) || this.#declared.has(path)) return undefined
    if (slashed(path).includes('/node_modules/')) {
      // A workspace links all of its packages at its root, unrelated applications too.
      return isBelow(path, this.#project) ? undefined : 'unused workspace package'
    }
    const repository = ancestorsOf(this.#project).find(dir => existsSync(join(dir, '.git')))
    return repository && isBelow(real, repository) ? undefined : 'link to outside the project'
  }
}

function dependenciesOf(dir: string): string[] {
  let manifest: Record<string, object | undefined>
  try {
    manifest = JSON.parse(lenientTextOf(readFileSync(join(dir, 'package.json')))) ?? {}
  } catch {
    // Without a valid package.json, no package manager has installed anything for it.
    return []
  }
  const fields = ['dependencies', 'devDependencies', 'optionalDependencies', 'peerDependencies']
  return fields.flatMap(field => Object.keys(manifest[field] ?? {}))
}

function realPathOf(path: string): string | undefined {
  return existsSync(path) ? realpathSync(path) : undefined
}

/** The directory itself comes first. */
function ancestorsOf(dir: string): string[] {
  return dir === dirname(dir) ? [dir] : [dir, ...ancestorsOf(dirname(dir))]
}
