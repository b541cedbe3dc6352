/** Finds the file that an import leads to, for each runtime on which a function may run. */
import { createRequire } from 'node:module'
import { join, resolve } from 'node:path'
import { nodeConditions } from '../../runtime/packages/exports.ts'
import { NodeResolver, type Resolved } from '../../runtime/packages/resolver.ts'
import type { Tsconfig } from '../tsconfig.ts'

export interface ImportRequest {
  readonly specifier: string
  /** The directory of the importing file. */
  readonly dir: string
  readonly isRequire: boolean
}

export interface ResolverOptions {
  readonly project: string
  /** The table of the package module-alias. */
  readonly aliases: object
  readonly nodePath: readonly string[]
  readonly tsconfigOf: (dir: string) => Tsconfig | undefined
}

export class ImportResolver {
  readonly #options: ResolverOptions
  readonly #node = new NodeResolver()
  readonly #requires = new Map<string, NodeJS.Require>()

  constructor(options: ResolverOptions) {
    this.#options = options
  }

  /** What the embedded runtime loads with fnd's preload, if that may differ from Bun's choice. */
  override({ specifier, dir, isRequire }: ImportRequest): Resolved | undefined {
    return this.#node.override(specifier, dir, nodeConditions(isRequire ? 'require' : 'import'))
  }

  /** What the versions of Node load: Node 20 matches `module-sync` only from 20.19 on. */
  resolveAsNode({ specifier, dir, isRequire }: ImportRequest): readonly Resolved[] {
    const conditions = nodeConditions(isRequire ? 'require' : 'import')
    return [conditions, [...conditions, 'module-sync']].flatMap(
      one => this.#node.resolve(specifier, dir, one) ?? [],
    )
  }

  resolveAsBun(request: ImportRequest): string | undefined {
    const { specifier, dir } = request
    const direct = this.#resolveDirectly(request)
    if (direct !== undefined || specifier.startsWith('.')) return direct
    const candidates = this.#options.tsconfigOf(dir)?.candidates(specifier) ?? []
    for (const candidate of [...candidates, ...this.#aliasCandidates(specifier)]) {
      const found = this.#resolveDirectly({ ...request, specifier: candidate })
      if (found !== undefined) return found
    }
    return undefined
  }

  /** Where `NODE_PATH` and the package module-alias send an import. */
  #aliasCandidates(specifier: string): readonly string[] {
    const { aliases, nodePath, project } = this.#options
    const aliased = Object.entries(aliases)
      .filter(([alias]) => `${specifier}/`.startsWith(`${alias}/`))
      .map(([alias, installPath]) => installPath + specifier.slice(alias.length))
    const searched = nodePath.map(dir => join(dir, specifier))
    return [...aliased, ...searched].map(path => resolve(project, path))
  }

  #resolveDirectly({ specifier, dir, isRequire }: ImportRequest): string | undefined {
    try {
      // A query string forces a new module instance, and is not part of the file name.
      const name = specifier.replace(/^([./].*)\?.*$/, '$1')
      if (!isRequire) return Bun.resolveSync(name, dir)
      const require = this.#requires.getOrInsertComputed(dir, () =>
        createRequire(join(dir, 'x.js')),
      )
      return require.resolve(name)
    } catch {
      return undefined
    }
  }
}
