/**
 * Lets Node load code that was written for a compiler or a bundler: TypeScript, JSX, and imports
 * without an extension or through `paths`. Node gets this file with `--import`, so threads and
 * forked children have it too. Plain JavaScript runs without it.
 *
 * The query of its URL names fnd's executable, which runs the compiler, and has its options.
 */
import Module, { type LoadFnOutput, type ResolveFnOutput } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { Compiler } from './compiler/client.ts'
import { compiledExtensions, isSource, type LoadKind, mainFileCode } from './compiler/protocol.ts'
import { nodeFileNames } from './file-names.ts'

const { searchParams } = new URL(import.meta.url)

function compilerFor(kind: LoadKind): Compiler {
  const script = fileURLToPath(new URL(nodeFileNames.compiler, import.meta.url))
  const commonJs = searchParams.has('commonJs')
  return new Compiler(searchParams.get('fnd') ?? '', script, { kind, commonJs })
}

const compiler = compilerFor('import')

/** The path of a source file; undefined for any other URL. */
function sourceAt(url: string | undefined): string | undefined {
  return url?.startsWith('file:') ? [fileURLToPath(url)].find(isSource) : undefined
}

interface HookContext {
  readonly parentURL?: string | undefined
  readonly conditions?: Iterable<string>
}

/** Node's own result comes first, so that a package gets its build for Node. */
function resolveInstead(error: unknown, specifier: string, context: HookContext): ResolveFnOutput {
  const from = sourceAt(context.parentURL)
  const file = from && compiler.resolve(specifier, from)
  if (!file) throw error
  return { url: pathToFileURL(file).href, shortCircuit: true }
}

/** Bundlers import JSON without the attribute that Node requires. */
function withJsonType(resolved: ResolveFnOutput, context: HookContext): ResolveFnOutput {
  const isJson = resolved.url.endsWith('.json') && sourceAt(context.parentURL) !== undefined
  return isJson ? { ...resolved, importAttributes: { type: 'json' } } : resolved
}

/** Undefined for a module that Node can load by itself. */
function loadCompiled(url: string, context: HookContext): LoadFnOutput | undefined {
  const file = sourceAt(url)
  const { code, format, exports = [] } = (file && compiler.load(file)) || {}
  if (code === undefined) return undefined
  if (format === 'module') return { format, source: code, shortCircuit: true }
  if (new Set(context.conditions).has('require'))
    return { format, source: code, shortCircuit: true }
  return { format: 'module', source: wrapperOf(file ?? '', exports), shortCircuit: true }
}

/** An ES module that loads a file as `require` does, which gives it the whole CommonJS API. */
function wrapperOf(file: string, exports: readonly string[]): string {
  const path = JSON.stringify(file)
  const names = exports.map(name => JSON.stringify(name))
  return [
    `import Module from 'node:module'`,
    `const all = Module._load(${path}, null, ${mainFileCode} === ${path})`,
    ...names.map((name, at) => `const _${at} = all[${name}]; export { _${at} as ${name} }`),
    exports.includes('default') ? '' : 'export default all',
  ].join('\n')
}

type Next<T> = (name: string, context: HookContext) => T

/** Before version 22.15, Node has only asynchronous hooks, and calls these two in a thread. */
export async function resolve(
  specifier: string,
  context: HookContext,
  next: Next<Promise<ResolveFnOutput>>,
): Promise<ResolveFnOutput> {
  const resolved = await next(specifier, context).catch(error =>
    resolveInstead(error, specifier, context),
  )
  return withJsonType(resolved, context)
}

export async function load(
  url: string,
  context: HookContext,
  next: Next<Promise<LoadFnOutput>>,
): Promise<LoadFnOutput> {
  return loadCompiled(url, context) ?? next(url, context)
}

function registerHooks(): void {
  Module.registerHooks({
    resolve(specifier, context, next) {
      let resolved: ResolveFnOutput
      try {
        resolved = next(specifier, context)
      } catch (error) {
        resolved = resolveInstead(error, specifier, context)
      }
      return withJsonType(resolved, context)
    },
    load: (url, context, next) => loadCompiled(url, context) ?? next(url, context),
  })
}

interface LoadingModule extends Module {
  _compile(code: string, file: string): void
}

interface CommonJsLoader {
  _resolveFilename(specifier: string, parent?: Module | null, ...rest: unknown[]): string
  readonly _extensions: Record<string, (module: LoadingModule, file: string) => void>
}

/** The asynchronous hooks do not apply to `require`. */
function patchRequire(): void {
  const loader = Module as unknown as CommonJsLoader
  const { _resolveFilename: resolveFilename, _extensions: extensions } = loader
  const forRequire = compilerFor('require')
  loader._resolveFilename = (specifier, parent, ...rest) => {
    try {
      return resolveFilename.call(loader, specifier, parent, ...rest)
    } catch (error) {
      const from = parent?.filename ?? ''
      const file = isSource(from) && forRequire.resolve(specifier, from)
      if (!file) throw error
      return file
    }
  }
  const loadJs = extensions['.js']
  for (const extension of ['.js', ...compiledExtensions]) {
    extensions[extension] = (module, file) => {
      const code = isSource(file) ? forRequire.load(file)?.code : undefined
      if (code === undefined) loadJs?.(module, file)
      else module._compile(code, file)
    }
  }
}

const threadMark = 'hooks'

if (!searchParams.has(threadMark)) {
  process.setSourceMapsEnabled(true)
  if (typeof Module.registerHooks === 'function') registerHooks()
  else {
    patchRequire()
    Module.register(`${import.meta.url}&${threadMark}`)
  }
}
