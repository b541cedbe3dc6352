/** Hooks into Bun's module loader, so that installed packages run as they do on Node. */
import { readFileSync } from 'node:fs'
import Module from 'node:module'
import { dirname, extname, resolve } from 'node:path'
import { type LoadKind, nodeConditions } from './exports.ts'
import { defineGuardedSubstitutes, guardedNameOf } from './guarded-substitutes.ts'
import { withInstalledImports } from './imports.ts'
import { NodeResolver } from './resolver.ts'
import { substitutes } from './substitutes.ts'
import { withoutWebWorker } from './web-worker.ts'

type ResolveFilename = (
  specifier: string,
  parent?: { filename?: string },
  isMain?: boolean,
  options?: { paths?: readonly string[] },
) => string

const loader = Module as unknown as {
  _resolveFilename: ResolveFilename
  readonly _extensions: Readonly<Record<string, unknown>>
}

export function preferInstalledPackages(): void {
  const hooks = new LoaderHooks()
  const resolveFilename = loader._resolveFilename.bind(Module)
  loader._resolveFilename = (...args) => hooks.resolveFilename(resolveFilename, args)
  Bun.plugin({
    name: 'fnd',
    setup(build) {
      defineGuardedSubstitutes(build)
      build.onResolve({ filter: /^[^./]/ }, args => hooks.resolveImport(args))
      build.onLoad({ filter: /\.[cm]?[jt]sx?(?:\?.*)?$/ }, ({ path }) => hooks.load(path))
    },
  })
}

class LoaderHooks {
  readonly #resolver = new NodeResolver()
  readonly #bunCompilers = { ...loader._extensions }
  readonly #conditions = [
    ...process.execArgv.join(' ').matchAll(/(?:^| )(?:--conditions|-C)[= ](\S+)/g),
  ].flatMap(match => match[1] ?? [])
  /** A `require` may be on a hot path. */
  readonly #overrides = new Map<string, string | undefined>()
  #lastRequired: string | undefined

  resolveFilename(original: ResolveFilename, args: Parameters<ResolveFilename>): string {
    const [specifier, parent, , options] = args
    if (typeof specifier !== 'string') return original(...args)
    const dirs = Array.isArray(options?.paths) ? options.paths : [dirname(parent?.filename ?? '')]
    for (const dir of dirs) {
      const file = this.#override(specifier, dir, 'require')
      if (file !== undefined) return file
    }
    const guarded = guardedNameOf(specifier)
    if (guarded !== undefined) return guarded
    try {
      this.#lastRequired = original(...args)
      return this.#lastRequired
    } catch (error) {
      // If package.json repeats a key, Bun takes the first value, and Node the last.
      const conditions = this.#conditionsOf('require')
      const found = this.#resolver.resolve(specifier, resolve(dirs[0] ?? ''), conditions)
      if (found === undefined) throw error
      return found.file
    }
  }

  resolveImport({ path, importer, kind }: Bun.OnResolveArgs): Bun.OnResolveResult | undefined {
    if (kind.startsWith('require')) return undefined
    const file = this.#override(path, dirname(importer), 'import')
    return file === undefined ? undefined : { path: file }
  }

  /** Without a result, Bun loads the file as usual. */
  load(pathWithQuery: string): Bun.OnLoadResult {
    const path = pathWithQuery.replace(/\?.*$/, '')
    const isPackaged = path.includes('/node_modules/')
    if (!isPackaged && this.#hasOwnCompiler(path)) return undefined
    let text: string
    try {
      text = readFileSync(path, 'utf8')
    } catch {
      // Bun reports this in its own way, unless another plugin provides the module.
      return undefined
    }
    const find = (name: string, kind: LoadKind) => this.#override(name, dirname(path), kind)
    const contents = withInstalledImports(path, isPackaged ? withoutWebWorker(text) : text, find)
    return contents === text ? undefined : { contents }
  }

  /** A result of `load` would bypass a hook such as Babel's, which turns imports into `require`. */
  #hasOwnCompiler(path: string): boolean {
    const extension = extname(path)
    const isReplaced = loader._extensions[extension] !== this.#bunCompilers[extension]
    return isReplaced && path === this.#lastRequired
  }

  #override(specifier: string, dir: string, kind: LoadKind): string | undefined {
    if (specifier.startsWith('.') || specifier.startsWith('/')) return undefined
    if (Module.isBuiltin(specifier) && !substitutes.has(specifier)) return undefined
    const key = `${kind}\0${dir}\0${specifier}`
    if (!this.#overrides.has(key)) {
      const found = this.#resolver.override(specifier, resolve(dir), this.#conditionsOf(kind))
      this.#overrides.set(key, found?.file)
    }
    return this.#overrides.get(key)
  }

  #conditionsOf(kind: LoadKind): readonly string[] {
    return [...nodeConditions(kind), ...this.#conditions]
  }
}
