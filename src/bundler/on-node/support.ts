/** Reads from a function's code what the host's Node needs to run it, for the manifest. */

import { readFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { type Options, parse } from 'acorn'
import type { Manifest, NodeSupport } from '../../model/manifests/manifest.ts'
import { isDeclaredEsm } from '../../runtime/on-node/compiler/module-type.ts'
import { packageName } from '../../runtime/packages/resolver.ts'
import { relativePath, slashed } from '../platform.ts'
import { manifestOf } from '../trace/package-json.ts'
import { installedAt } from '../trace/packages.ts'
import type { Traced } from '../trace/trace.ts'
import { tsconfigFor } from '../tsconfig.ts'
import { expectsCommonJs, isCompiled } from './common-js.ts'
import { embeddedFeatureIn } from './embedded-features.ts'

/** The imported file for each specifier. */
type Imports = ReadonlyMap<string, string>

/** The runtime itself loads `roots`: first the entry, then any launcher and preloads. */
export function nodeSupportOf(
  project: string,
  roots: string[],
  traced: Traced,
  { platform }: Pick<Manifest, 'platform'>,
): NodeSupport {
  const importsByFile = importsByFileOf(traced)
  const importsOf = (file: string): Imports => importsByFile.get(file) ?? new Map()
  const range: unknown = Object(manifestOf(project).engines).node
  // A Worker gets the compiled module, where other code on Bun gets the file's path.
  const isWasmModule = (file: string) =>
    traced.wasmInstances.has(file) || (platform === 'cloudflare' && file.endsWith('.wasm'))
  const needsLoader =
    traced.resolved.values().some(file => isCompiled(file) || isWasmModule(file)) ||
    traced.own.keys().some(file => !isPlain(file, importsOf(file)))
  // A file that is only named in a string, such as a build script, may never run.
  const loaded = new Set(roots)
  let lacks: string | undefined
  for (const file of loaded) {
    const code = traced.own.get(file)
    const imports = new Map(
      importsOf(file)
        .entries()
        .filter(([, found]) => !isWasmModule(found)),
    )
    const feature = code === undefined ? undefined : embeddedFeatureIn(code, imports)
    lacks ??= feature?.found && `${feature.found} in ${relativePath(project, file)}`
    for (const found of feature?.alwaysImported ?? []) loaded.add(found)
  }
  return {
    ...(typeof range === 'string' && range.trim() !== '' && { range }),
    ...(needsLoader && { needsLoader }),
    ...(runsAsCommonJs(roots[0] ?? '', traced) && { commonJs: true }),
    ...(lacks && { lacks }),
  }
}

function importsByFileOf({ resolved }: Traced): ReadonlyMap<string, Imports> {
  const all = new Map<string, Map<string, string>>()
  for (const [key, found] of resolved) {
    const [from = '', specifier = ''] = key.split('\0')
    all.getOrInsert(from, new Map()).set(specifier, found)
  }
  return all
}

/** CommonJS has no `await` outside a function, so code with that stays in ES modules. */
function runsAsCommonJs(entry: string, { own }: Traced): boolean {
  if (!expectsCommonJs(entry, tsconfigFor(dirname(entry), new Map()))) return false
  const withoutAwait = { sourceType: 'commonjs', allowImportExportEverywhere: true } as const
  return own.entries().every(([file, code]) => !isCompiled(file) || parses(code, withoutAwait))
}

/** Whether Node runs the file without fnd's loader. A wrong `false` only slows the start down. */
function isPlain(file: string, imports: Imports): boolean {
  if (isCompiled(file)) return false
  const text = readFileSync(file, 'utf8')
  const isEsm = isDeclaredEsm(file)
  // This fails for JSX, and for `import` in a file that Node takes for CommonJS.
  const isValid = parses(text, { sourceType: isEsm ? 'module' : 'commonjs' })
  if (!isValid || (isEsm && usesCommonJsNames(text))) return false
  return imports.entries().every(([specifier, found]) => {
    if (specifier.startsWith('#')) return true
    const isPath = /^[./]/.test(specifier)
    // Anything else is an alias, as from `paths` in jsconfig.json.
    if (!isPath && installedAt(specifier, dirname(file)) === undefined) return false
    if (!isEsm) return true
    if (found.endsWith('.json')) return false
    return isPath ? resolve(dirname(file), specifier) === found : !lacksExtension(specifier, found)
  })
}

function parses(text: string, options: Partial<Options>): boolean {
  try {
    parse(text, { ecmaVersion: 'latest', ...options })
    return true
  } catch (error) {
    if (error instanceof SyntaxError) return false
    throw error
  }
}

/** Bundlers give these names to ES modules too. Code for Node itself has to declare them. */
function usesCommonJsNames(text: string): boolean {
  const names = new Set(text.match(/\b__(?:dir|file)name\b|(?<![\w.])require(?=\()/g))
  return names.values().some(name => !new RegExp(String.raw`\b${name}\s*=[^=]`).test(text))
}

/** As in `import 'lodash/get'`. */
function lacksExtension(specifier: string, found: string): boolean {
  const hasSubpath = specifier.replace(packageName, '') !== ''
  return hasSubpath && ['.js', '/index.js'].some(end => slashed(found).endsWith(specifier + end))
}
