/**
 * Finds all files that a program needs at run time. They are deployed unchanged and in the same
 * layout, so that the code behaves as it does locally. Imports are followed with the runtime's own
 * resolver, and then with Node's; other files are found by the string literals that name them.
 */
import { isUtf8 } from 'node:buffer'
import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { basename, dirname, isAbsolute, join, relative, resolve, sep } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { guardedNameOf } from '../../runtime/packages/guarded-substitutes.ts'
import { packageName, type Resolved } from '../../runtime/packages/resolver.ts'
import { substitutes } from '../../runtime/packages/substitutes.ts'
import { withoutWebWorker } from '../../runtime/packages/web-worker.ts'
import { filesIn, isInDataDir, isPrivate } from '../files.ts'
import { expectsCommonJs, isCompiled } from '../on-node/common-js.ts'
import { ignoresCase, isMiscased, slashed } from '../platform.ts'
import { isCompiledBy, type Tsconfig, tsconfigFor } from '../tsconfig.ts'
import { filesReferencedBy } from './assets.ts'
import { dependenciesOf, manifestOf, withoutBom } from './package-json.ts'
import {
  installedAt,
  isLocationDependent,
  loadsByName,
  packageDirOf,
  packageFiles,
} from './packages.ts'
import {
  conventionalPaths,
  isLink,
  locatedPackages,
  readsByName,
  referencedPackagePaths,
  referencedPackages,
  referencedPaths,
  statOf,
} from './references.ts'
import { ImportResolver } from './resolver.ts'
import {
  decodeText,
  formatBuildErrors,
  importsOf,
  isCode,
  positionOf,
  readSource,
  type Source,
  type SourceImport,
} from './source.ts'
import { importsInstance, specifiersOfWasm } from './wasm.ts'

export interface Traced {
  /** Absolute path → what is deployed instead of the file's own bytes, where that differs. */
  readonly files: ReadonlyMap<string, Uint8Array | undefined>
  /** More such files, which only another runtime loads. The facts below ignore them. */
  readonly otherFiles: ReadonlyMap<string, Uint8Array | undefined>
  /** Absolute path of a symbolic link → where it leads. */
  readonly links: ReadonlyMap<string, string>
  /** Code of the project itself, without types and comments. */
  readonly own: ReadonlyMap<string, string>
  /** The files of the preloads, in their order. */
  readonly preloads: readonly string[]
  /** `<importing file>\0<specifier>` → the imported file. */
  readonly resolved: ReadonlyMap<string, string>
  /** The `tsconfig.json` without which the code would be compiled to something else. */
  readonly tsconfig: string | undefined
  /** Some of the code can start an HTTP server of Node. */
  readonly isServer: boolean
  /** Some of the code names `node:worker_threads`. */
  readonly namesThreads: boolean
  /** Some package works as on Node only with the preload of `runtime/fixes`. */
  readonly needsPreload: boolean
  /** Private files, such as `.env`, that the code references and that are left out. */
  readonly excluded: ReadonlySet<string>
  /** Modules that are not installed, and that the code loads only dynamically. */
  readonly missing: ReadonlySet<string>
  /** Source files that read neighbouring files by computed names only. */
  readonly withDynamicReads: ReadonlySet<string>
  /** The `.wasm` files whose exports the code imports. */
  readonly wasmInstances: ReadonlySet<string>
}

export interface TraceOptions {
  /** The directory in which the code runs. */
  readonly project: string
  /** Additional files and directories to deploy. */
  readonly included: readonly string[]
  /** False leaves the packages to Bun. */
  readonly patch?: boolean | undefined
  /** `NODE_PATH` of the start script. */
  readonly nodePath?: string | undefined
  /** Modules that are loaded before the entry, named from the project's directory. */
  readonly preloads?: readonly Omit<SourceImport, 'isNeeded'>[]
}

interface PendingFile {
  readonly path: string
  /** The program cannot start without this file, so an error in it fails the deploy. */
  readonly isNeeded: boolean
}

const missingMax = 20
/** The parts of `cloudflare:runtimes` that only Cloudflare can run. */
const needsBindings = /\b(?:DurableObject|Workflow\w+|Rpc\w+)\b[^;]*"cloudflare:workers"/

export function trace(entry: string, options: TraceOptions): Traced {
  const tracer = new Tracer(options)
  for (const one of options.preloads ?? []) tracer.preload({ ...one, isNeeded: true })
  tracer.follow(entry)
  const { files, own, resolved, preloads, excluded, missing, withDynamicReads } = tracer
  const { tsconfig, isServer, namesThreads, needsPreload } = tracer
  const embedded = {
    ...structuredClone({ own, resolved, excluded, missing, withDynamicReads }),
    ...{ files: new Map(files), preloads, tsconfig, isServer, namesThreads, needsPreload },
  }
  tracer.followOtherRuntimes()
  const otherFiles = new Map(files.entries().filter(([path]) => !embedded.files.has(path)))
  return { ...embedded, otherFiles, links: tracer.links, wasmInstances: tracer.wasmInstances }
}

class Tracer {
  readonly files = new Map<string, Uint8Array | undefined>()
  readonly links = new Map<string, string>()
  readonly own = new Map<string, string>()
  readonly resolved = new Map<string, string>()
  readonly preloads: string[] = []
  readonly excluded = new Set<string>()
  readonly withDynamicReads = new Set<string>()
  readonly missing = new Set<string>()
  readonly wasmInstances = new Set<string>()
  isServer = false
  namesThreads = false
  needsPreload = false
  tsconfig: string | undefined
  readonly #project: string
  readonly #included: readonly string[]
  readonly #isPatching: boolean
  readonly #resolver: ImportResolver
  /** What other runtimes load for the imports that were followed. */
  readonly #alternatives: Resolved[] = []
  readonly #pending: PendingFile[] = []
  readonly #seen = new Set<string>()
  readonly #undecoded = new Set<string>()
  readonly #wholePackages = new Set<string>()
  readonly #tsconfigs = new Map<string, Tsconfig | undefined>()
  readonly #tsconfigCache = new Map<string, unknown>()
  /** Installed for the project, and not reached yet. */
  readonly #dependencies: Set<string>
  readonly #errors: { text: string; file: string }[] = []
  readonly #unresolved: string[] = []

  constructor({ project, included, nodePath, patch }: TraceOptions) {
    this.#isPatching = patch !== false
    this.#resolver = new ImportResolver({
      project,
      aliases: manifestOf(project)._moduleAliases ?? {},
      nodePath: nodePath?.split(':') ?? [],
      tsconfigOf: dir => this.#tsconfigOf(dir),
    })
    this.#project = project
    this.#included = included
    this.#dependencies = new Set(dependenciesOf(project))
  }

  preload(one: SourceImport): void {
    const file = join(this.#project, 'package.json')
    const text = `the start script in package.json: Could not resolve: "${one.specifier}"`
    if (!this.#import(one, file, true)) {
      this.#errors.push({ text, file })
      this.#unresolved.push(one.specifier)
    }
    const found = this.resolved.get(`${file}\0${one.specifier}`)
    if (found !== undefined) this.preloads.push(found)
  }

  follow(entry: string): void {
    this.#add(entry, true)
    if (!isCode(entry)) this.#pending.push({ path: entry, isNeeded: true })
    for (const path of this.#included) this.#addAll(path)
    for (let next = this.#pending.pop(); next !== undefined; next = this.#pending.pop())
      this.#read(next)
    for (const path of this.excluded)
      if (this.files.has(path) || this.#included.includes(path)) this.excluded.delete(path)
    // An asset that is imported as well is refused like any other source.
    for (const path of this.#undecoded.intersection(new Set(this.resolved.values()))) {
      this.#readOwn(path, true)
    }
    const [first] = this.#errors
    if (first === undefined) return
    const hint = resolveHint(this.#unresolved)
    throw new CliError('failed', this.#errors.map(error => error.text).join('\n'), {
      files: this.#errors.map(error => error.file),
      ...(hint === undefined ? {} : { hint }),
    })
  }

  /** A function can be switched to Node without a deploy, so it brings what Node would load. */
  followOtherRuntimes(): void {
    for (const { file, path } of this.#alternatives) {
      this.#recordLinksOn(path)
      this.#add(file, false)
      for (let next = this.#pending.pop(); next !== undefined; next = this.#pending.pop()) {
        try {
          this.#read(next)
        } catch {
          // The embedded runtime does not need the file, and Node reports it if it is loaded.
        }
      }
    }
  }

  #add(path: string, isNeeded: boolean): void {
    if (this.#seen.has(path)) return
    this.#seen.add(path)
    this.files.set(path, undefined)
    this.#addManifests(path)
    if (isCode(path)) this.#pending.push({ path, isNeeded })
    else if (packageDirOf(path) === undefined) {
      for (const named of filesReferencedBy(path, this.#project)) this.#addReferenced(named)
    }
  }

  /** `package.json` says how the files around it are read. */
  #addManifests(path: string): void {
    const top = packageDirOf(path)
    for (let dir = dirname(path); ; dir = dirname(dir)) {
      const manifest = join(dir, 'package.json')
      if (!this.#seen.has(manifest) && existsSync(manifest)) {
        this.#seen.add(manifest)
        this.files.set(manifest, top === undefined ? withoutBom(manifest) : undefined)
      }
      const isLast = top === undefined ? this.files.has(manifest) : dir === top
      if (isLast || dir === dirname(dir)) return
    }
  }

  #read({ path, isNeeded }: PendingFile): void {
    const packageDir = packageDirOf(path)
    if (packageDir === undefined) this.#readOwn(path, isNeeded)
    else this.#readPackaged(path, packageDir)
  }

  #readOwn(path: string, isNeeded: boolean): void {
    const bytes = readFileSync(path)
    const displayPath = relative(process.cwd(), path)
    // A file that is only referenced may be a script for browsers, which is deployed byte for byte.
    const isAsset = !isNeeded && !isUtf8(bytes) && (bytes[0] ?? 0) < 0xef
    if (isAsset) this.#undecoded.add(path)
    const text = isAsset ? bytes.toString('latin1') : decodeText(displayPath, bytes)
    this.namesThreads ||= text.includes('worker_threads')
    if (sharesDispatcher(text) || text.includes('readdir')) this.needsPreload ||= this.#isPatching
    if (bytes[0] === 0xef || bytes[0] === 0xfe || bytes[0] === 0xff) {
      this.files.set(path, new TextEncoder().encode(text))
    }
    const tsconfig = this.#tsconfigOf(dirname(path))
    let source: ReturnType<typeof readSource>
    try {
      source = readSource(path, text, tsconfig?.text)
    } catch (cause) {
      if (isNeeded) this.#errors.push(...formatBuildErrors(cause, displayPath, path))
      return
    }
    this.own.set(path, source.code)
    if (
      tsconfig !== undefined &&
      isCompiledBy(tsconfig.options, { path, text, code: source.code })
    ) {
      this.tsconfig ??= tsconfig.path
    }
    for (const one of source.imports) {
      if (one.specifier === 'cloudflare:workers' && !needsBindings.test(source.code)) continue
      if (this.#import(one, path, isNeeded) || !isNeeded) continue
      this.missing.add(one.specifier)
      if (!one.isNeeded) continue
      if (this.#errors.length >= missingMax) return
      const at = positionOf(text, one.specifier)
      const isForeign = /^(?:cloudflare|npm|jsr|https?):/.test(one.specifier)
      if (!isForeign) this.#unresolved.push(one.specifier)
      const message = isForeign
        ? `"${one.specifier}" needs another runtime: fnd imports only files and installed packages`
        : `Could not resolve: "${one.specifier}"`
      this.#errors.push({ text: `${displayPath}:${at}: ${message}`, file: path })
    }
    this.#addWasmInstances(path, source, isNeeded)
    if (/\bjsx(?:s|DEV)?_\w+\(/.test(source.code)) {
      const pragma = /@jsxImportSource\s+([^\s*]+)/.exec(text)?.[1]
      this.#addJsx(path, pragma ?? String(tsconfig?.options.jsxImportSource ?? 'react'))
    }
    const referenced = referencedPaths(source.code, { file: path, top: this.#project })
    for (const named of referenced) this.#addReferenced(named)
    if (readsByName(source.code) && referenced.values().every(isCode))
      this.withDynamicReads.add(path)
    this.#addReferencedPackages(source.code)
    for (const named of [...referencedPackagePaths(source.code), ...locatedPackages(source.code)])
      this.#addFromPackage(named, path)
  }

  /** An instance needs the modules that the WebAssembly itself imports. */
  #addWasmInstances(from: string, { imports, code }: Source, isNeeded: boolean): void {
    for (const one of imports) {
      const file = this.resolved.get(`${from}\0${one.specifier}`)
      if (!file?.endsWith('.wasm') || !importsInstance(code, one.specifier)) continue
      const specifiers = specifiersOfWasm(file)
      const missing = specifiers?.find(
        specifier => !this.#import({ specifier, isRequire: false, isNeeded }, file, isNeeded),
      )
      if (specifiers !== undefined && missing === undefined) this.wasmInstances.add(file)
      else if (isNeeded && one.isNeeded) {
        const problem = specifiers ? `Could not resolve: "${missing}"` : 'not valid WebAssembly'
        this.#errors.push({ text: `${relative(process.cwd(), file)}: ${problem}`, file })
      }
    }
  }

  #addReferenced(path: string): void {
    if (isPrivate(basename(path)) || isInDataDir(path, this.#project)) this.excluded.add(path)
    else this.#addAll(path)
  }

  #addFromPackage(named: string, from: string): void {
    const installPath = installedAt(named, dirname(from))
    if (installPath === undefined) return
    this.#recordLinksOn(installPath)
    const dir = realpathSync(installPath)
    const path = join(dir, named.replace(packageName, ''))
    if (named.startsWith('.bin/')) return this.#addCommand(path)
    // A package's `exports` may map the name to another path in it.
    if (path === dir || statOf(path) === undefined) this.#addWholePackage(dir)
    else this.#addAll(path)
  }

  #addCommand(link: string): void {
    if (!existsSync(link)) return
    this.#addAll(link)
    const dir = packageDirOf(realpathSync(link))
    if (dir !== undefined && isLink(link)) this.#addWholePackage(dir)
  }

  /** Adds the JSX runtime, whose import the compiler inserts last. */
  #addJsx(path: string, source: string): void {
    for (const name of ['jsx-runtime', 'jsx-dev-runtime']) {
      const specifier = `${source}/${name}`
      this.#import({ specifier, isRequire: false, isNeeded: false }, path, false)
    }
  }

  #readPackaged(path: string, packageDir: string): void {
    const text = readFileSync(path, 'utf8')
    this.namesThreads ||= text.includes('worker_threads')
    if (withoutWebWorker(text) !== text || sharesDispatcher(text)) {
      this.needsPreload ||= this.#isPatching
    }
    let imports: readonly SourceImport[] = []
    try {
      imports = importsOf(path, text)
    } catch {
      // Not every file that a package brings is one that runs.
    }
    for (const one of imports) this.#import(one, path, false)
    this.#addWasmInstances(path, { imports, code: text }, false)
    for (const named of conventionalPaths(text, this.#project)) this.#addAll(named)
    const isBound = isLocationDependent(text)
    const isLoader = loadsByName(text)
    if (isBound || isLoader) this.#addReferencedPackages(text)
    // The names of its drivers may stand in other files; its package.json has them as peers.
    if (isLoader)
      this.#addReferencedPackages(JSON.stringify(manifestOf(packageDir).peerDependenciesMeta ?? ''))
    if (!isBound) return
    this.#addWholePackage(packageDir)
    for (const name of locatedPackages(text)) this.#addFromPackage(name, path)
  }

  /** False when there is no such module. */
  #import({ specifier, isRequire }: SourceImport, from: string, isNeeded: boolean): boolean {
    if (/^(?:(?:node:)?https?|ws)$/.test(specifier)) this.isServer = true
    if (isBuiltin(specifier) && !substitutes.has(specifier)) return true
    if (/^(bun|node|data):/.test(specifier)) return true
    if (/^https?:/.test(specifier)) return false
    const found = this.#resolve(specifier, from, isRequire)
    if (found === undefined) return false
    // A package that is not installed may have a substitute, for which Bun gives only a name.
    if (!isAbsolute(found)) {
      if (guardedNameOf(specifier) !== undefined) this.needsPreload ||= this.#isPatching
      return true
    }
    if (ignoresCase() && specifier.startsWith('.')) {
      if (isMiscased(resolve(dirname(from), specifier), realpathSync.native(found))) return false
    }
    this.resolved.set(`${from}\0${specifier}`, found)
    this.#recordLinks(specifier, from)
    this.#add(found, isNeeded)
    if (found.endsWith('.html')) this.#addPage(found)
    // The runtime serves an exported router with this adapter.
    if (specifier === '@trpc/server') {
      this.#import({ specifier: `${specifier}/adapters/fetch`, isRequire, isNeeded }, from, false)
    }
    if (/^dotenv\b/.test(specifier) && existsSync(join(this.#project, '.env'))) {
      this.excluded.add(join(this.#project, '.env'))
    }
    return true
  }

  /** Bun bundles the scripts and styles of an imported page when it serves it. */
  #addPage(page: string): void {
    const links = /(?<=<(?:script|link|img)\b[^>]*\b(?:src|href)=["'])[^"']+/g
    for (const name of readFileSync(page, 'utf8').match(links) ?? []) {
      const path = join(dirname(page), name)
      if (statOf(path)?.isFile()) this.#add(path, false)
    }
  }

  #resolve(specifier: string, from: string, isRequire: boolean): string | undefined {
    const request = { specifier, dir: dirname(from), isRequire }
    const byBun = this.#resolver.resolveAsBun(request)
    this.#alternatives.push(...this.#resolver.resolveAsNode(request))
    if (!isRequire && isCompiled(from) && expectsCommonJs(from, this.#tsconfigOf(request.dir)))
      this.#alternatives.push(...this.#resolver.resolveAsNode({ ...request, isRequire: true }))
    const override = this.#isPatching ? this.#resolver.override(request) : undefined
    if (override === undefined) return byBun
    this.needsPreload = true
    // Releases with an earlier Bun cannot run the preload.
    if (byBun && isAbsolute(byBun)) this.#alternatives.push({ file: byBun, path: byBun })
    return override.file
  }

  /** Records symlinks, since the runtime resolves a module through the path that was imported. */
  #recordLinks(specifier: string, from: string): void {
    const isFile = /^[./]/.test(specifier)
    const path = isFile ? resolve(dirname(from), specifier) : installedAt(specifier, dirname(from))
    if (path !== undefined) this.#recordLinksOn(path)
  }

  #recordLinksOn(path: string): void {
    for (let dir = path; dir !== dirname(dir) && !this.#seen.has(`${dir}/`); dir = dirname(dir)) {
      this.#seen.add(`${dir}/`)
      if (isLink(dir)) this.links.set(dir, realpathSync(dir))
    }
  }

  #addWholePackage(dir: string): void {
    if (this.#wholePackages.has(dir)) return
    this.#wholePackages.add(dir)
    for (const path of packageFiles(dir)) this.#add(path, false)
    for (const name of dependenciesOf(dir)) this.#addPackage(name, join(dir, 'package.json'))
  }

  #addPackage(name: string, from: string): void {
    const installPath = installedAt(name, dirname(from))
    if (installPath === undefined) return
    this.#recordLinksOn(installPath)
    // A package that loads this one without depending on it finds the link that pnpm hoists.
    const [store] =
      /^.*\/node_modules\/\.(?:pnpm|bun)\//.exec(slashed(realpathSync(installPath))) ?? []
    const hoisted = store && join(store, 'node_modules', name)
    if (hoisted && existsSync(hoisted)) this.#recordLinksOn(hoisted)
    const mains = [false, true].map(isRequire => this.#resolve(name, from, isRequire))
    const found = mains.filter(path => path !== undefined)
    for (const path of found) if (isAbsolute(path)) this.#add(path, false)
    // A package without an entry module provides files: libraries, fonts or data. A
    // platform package may have an empty entry module beside the addon that its parent loads.
    const dir = realpathSync(installPath)
    const hasAddon = () => readdirSync(dir).some(name => name.endsWith('.node'))
    if (found.length === 0 || hasAddon()) this.#addWholePackage(dir)
  }

  #addReferencedPackages(code: string): void {
    for (const name of referencedPackages(code, this.#dependencies)) {
      this.#dependencies.delete(name)
      this.#addPackage(name, join(this.#project, 'package.json'))
    }
  }

  #addAll(path: string): void {
    this.#recordLinksOn(path)
    const real = realpathSync(path)
    if (statSync(real).isDirectory()) for (const file of filesIn(real)) this.#add(file, false)
    else this.#add(real, false)
  }

  #tsconfigOf(dir: string): Tsconfig | undefined {
    if (this.#tsconfigs.has(dir)) return this.#tsconfigs.get(dir)
    const isPackaged = dir.includes(`${sep}node_modules${sep}`)
    const found = isPackaged ? undefined : tsconfigFor(dir, this.#tsconfigCache)
    this.#tsconfigs.set(dir, found)
    if (found !== undefined && !this.#seen.has(found.path)) {
      this.#seen.add(found.path)
      this.files.set(found.path, new TextEncoder().encode(found.text))
    }
    return found
  }
}

/** Code may have a copy of undici compiled in, whose dispatcher must apply in threads too. */
function sharesDispatcher(text: string): boolean {
  return text.includes('undici.globalDispatcher')
}

/** Installing packages does not help with a wrong relative path, so the two get their own hints. */
function resolveHint(specifiers: readonly string[]): string | undefined {
  const isPath = (specifier: string) => /^[./]/.test(specifier)
  const hints = []
  if (!specifiers.every(isPath)) hints.push('install the dependencies with: npm install')
  if (specifiers.some(isPath)) hints.push('check the spelling and letter case of the file path')
  return hints.length === 0 ? undefined : hints.join('; ')
}
