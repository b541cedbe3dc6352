/**
 * Finds modules as Node does, and decides where that must replace Bun's choice. A deploy and an
 * instance both use it, so the files that are uploaded are those that are loaded.
 */
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, isAbsolute, join, resolve, sep } from 'node:path'
import { givesBunWebBuild, type Mapping, mappingOf, targetOf } from './exports.ts'
import { substitutes } from './substitutes.ts'

export interface Resolved {
  readonly file: string
  /** The path by which the file was found, which may lead through symbolic links. */
  readonly path: string
}

interface Package {
  readonly dir: string
  readonly fields: Readonly<Record<string, unknown>>
}

/** The package that a specifier names. Without a mapping, the subpath is a path in it. */
interface Located {
  readonly dir: string
  readonly subpath: string
  readonly mapping: Mapping | undefined
}

const extensions = ['.js', '.json', '.node']

export class NodeResolver {
  readonly #packages = new Map<string, Package | undefined>()
  readonly #searchPaths = new Map<string, readonly string[]>()
  readonly #located = new Map<string, Located | undefined>()

  /** Returns undefined if there is no such file. Does not know the built-in modules. */
  resolve(specifier: string, dir: string, conditions: readonly string[]): Resolved | undefined {
    if (isPath(specifier)) return this.#moduleAt(resolve(dir, specifier), specifier.endsWith('/'))
    const located = this.#locate(specifier, dir)
    if (located === undefined) return undefined
    const { mapping, subpath } = located
    if (mapping === undefined) return this.#moduleAt(join(located.dir, subpath), subpath === '.')
    const target = targetOf(mapping, conditions)
    if (target === undefined) return undefined
    if (target.startsWith('./')) return fileAt(join(located.dir, target))
    return isPackageTarget(subpath, target)
      ? this.resolve(target, located.dir, conditions)
      : undefined
  }

  /**
   * Returns the installed file if Bun would load a substitute or a build for browsers instead.
   * `conditions` are those of Node.
   */
  override(specifier: string, dir: string, conditions: readonly string[]): Resolved | undefined {
    const located = isPath(specifier) ? undefined : this.#locate(specifier, dir)
    if (located === undefined) return undefined
    const { mapping, subpath } = located
    if (mapping !== undefined && givesBunWebBuild(mapping, conditions)) {
      return this.resolve(specifier, dir, conditions)
    }
    const withBun = ['bun', ...conditions]
    if (substitutes.has(specifier)) return this.resolve(specifier, dir, withBun)
    const target = mapping && targetOf(mapping, withBun)
    if (target === undefined || !isPackageTarget(subpath, target)) return undefined
    return this.override(target, located.dir, conditions)
  }

  #locate(specifier: string, dir: string): Located | undefined {
    const key = `${dir}\0${specifier}`
    if (!this.#located.has(key)) this.#located.set(key, this.#search(specifier, dir))
    return this.#located.get(key)
  }

  #search(specifier: string, dir: string): Located | undefined {
    const scope = this.#scopeOf(dir)
    if (specifier.startsWith('#')) {
      const mapping = mappingOf(scope?.fields.imports, specifier)
      return scope && { dir: scope.dir, subpath: specifier, mapping }
    }
    const [name = ''] = packageName.exec(specifier) ?? []
    const isSelf = scope?.fields.name === name && Boolean(scope.fields.exports)
    const found = isSelf ? scope.dir : this.#installedAt(name, dir)
    if (found === undefined) return undefined
    const subpath = `.${specifier.slice(name.length)}`
    const exports = this.#packageAt(found)?.fields.exports
    return { dir: found, subpath, mapping: exports ? mappingOf(exports, subpath) : undefined }
  }

  #installedAt(name: string, dir: string): string | undefined {
    return this.#searchPathOf(dir)
      .map(modules => `${modules}${sep}${name}`)
      .find(path => this.#packageAt(path) !== undefined || existsSync(path))
  }

  /** Each start of a service passes here for hundreds of imports, so the result is kept. */
  #searchPathOf(dir: string): readonly string[] {
    let dirs = this.#searchPaths.get(dir)
    if (dirs === undefined) {
      const above = dir === dirname(dir) ? [] : this.#searchPathOf(dirname(dir))
      const own = join(dir, 'node_modules')
      dirs = existsSync(own) ? [own, ...above] : above
      this.#searchPaths.set(dir, dirs)
    }
    return dirs
  }

  #scopeOf(dir: string): Package | undefined {
    if (basename(dir) === 'node_modules') return undefined
    return this.#packageAt(dir) ?? (dir === dirname(dir) ? undefined : this.#scopeOf(dirname(dir)))
  }

  #packageAt(dir: string): Package | undefined {
    if (!this.#packages.has(dir)) this.#packages.set(dir, readPackage(dir))
    return this.#packages.get(dir)
  }

  #moduleAt(path: string, isDir: boolean): Resolved | undefined {
    const file = isDir ? undefined : withExtension(path)
    if (file !== undefined) return file
    const main = this.#packageAt(path)?.fields.main
    const mains = typeof main === 'string' ? [main, join(main, 'index')] : []
    for (const name of [...mains, 'index']) {
      const found = withExtension(join(path, name))
      if (found !== undefined) return found
    }
    return undefined
  }
}

/** The start of an import that names its package. */
export const packageName = /^(@[^/]+\/)?[^/]+/

function isPath(specifier: string): boolean {
  return /^\.\.?(?:\/|$)/.test(specifier) || isAbsolute(specifier)
}

/** Only `imports` may lead to another package. */
function isPackageTarget(subpath: string, target: string): boolean {
  return subpath.startsWith('#') && !/^[.#/]/.test(target)
}

function readPackage(dir: string): Package | undefined {
  const path = join(dir, 'package.json')
  if (!existsSync(path)) return undefined
  try {
    return { dir, fields: Object(JSON.parse(readFileSync(path, 'utf8').replace(/^\ufeff/, ''))) }
  } catch {
    // The runtime reports an invalid file if it needs it.
    return { dir, fields: {} }
  }
}

function withExtension(path: string): Resolved | undefined {
  for (const extension of ['', ...extensions]) {
    const found = fileAt(path + extension)
    if (found !== undefined) return found
  }
  return undefined
}

function fileAt(path: string): Resolved | undefined {
  return isFile(path) ? { file: realpathSync(path), path } : undefined
}

function isFile(path: string): boolean {
  return existsSync(path) && statSync(path).isFile()
}
