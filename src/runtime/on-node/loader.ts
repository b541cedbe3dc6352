/**
 * Lets Node load code that was written for a compiler or a bundler: TypeScript, JSX, and imports
 * without an extension, through `paths` or of WebAssembly. Node gets this file with `--import`, so
 * threads and forked children have it too. Plain JavaScript runs without it.
 *
 * The query of its URL names fnd's executable, which runs the compiler, and has its options.
 */
import Module, { type LoadFnOutput, type ResolveFnOutput } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { compiledWasmCode, compileWasm, importsOfWasm, wasmModuleSource } from '../wasm.ts'
import { Compiler } from './compiler/client.ts'
import { compiledExtensions, isSource, type LoadKind, mainFileCode } from './compiler/protocol.ts'
import { findComputed } from './computed-imports.ts'
import { nodeFileNames } from './file-names.ts'
import { hasSoundSyncHooks } from './hook-support.ts'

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
  const file = from && (compiler.resolve(specifier, from) ?? findComputed(specifier, from, error))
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
  const isRequired = new Set(context.conditions).has('require')
  const wasm = wasmAt(url)
  if (wasm !== undefined) return isRequired ? undefined : loadWasm(wasm)
  const file = sourceAt(url)
  const { code, format, exports = [] } = (file && compiler.load(file)) || {}
  if (code === undefined) return undefined
  if (format === 'module') return { format, source: code, shortCircuit: true }
  if (isRequired) return { format, source: code, shortCircuit: true }
  return { format: 'module', source: wrapperOf(file ?? '', exports), shortCircuit: true }
}

function wasmAt(url: string): string | undefined {
  return /^file:[^?]*\.wasm(?:\?|$)/.test(url) ? fileURLToPath(url) : undefined
}

const isWorker = searchParams.has('worker')

/** A Worker gets the compiled module, and an instance only if it imports its exports. */
function isInstantiated(file: string): boolean {
  return !isWorker || searchParams.getAll('instance').some(path => file.endsWith(`/${path}`))
}

function loadWasm(file: string): LoadFnOutput {
  const defaultCode = isWorker ? compiledWasmCode : undefined
  const source = wasmModuleSource(file, { isInstance: isInstantiated(file), defaultCode })
  return { format: 'module', source, shortCircuit: true }
}

/** The same, for code that has been compiled to CommonJS. */
function requireWasm(module: Module, file: string): void {
  const compiled = compileWasm(file)
  Object.defineProperty(module.exports, '__esModule', { value: true })
  if (isWorker) module.exports.default = compiled
  if (!isInstantiated(file)) return
  const imports = importsOfWasm(compiled).map(specifier => [specifier, module.require(specifier)])
  const { exports } = new WebAssembly.Instance(compiled, Object.fromEntries(imports))
  for (const [name, value] of Object.entries(exports))
    module.exports[name] = value instanceof WebAssembly.Global ? value.value : value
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

/** Node calls these two in a thread, if its synchronous hooks are not used. */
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

const loader = Module as unknown as CommonJsLoader

/** Asynchronous hooks miss `require`, and in Node 22 all hooks miss `require.resolve`. */
function patchResolution(compiler: Compiler): void {
  const resolveFilename = loader._resolveFilename
  loader._resolveFilename = (specifier, parent, ...rest) => {
    try {
      return resolveFilename.call(loader, specifier, parent, ...rest)
    } catch (error) {
      const from = parent?.filename ?? ''
      const file =
        isSource(from) &&
        (compiler.resolve(specifier, from) ?? findComputed(specifier, from, error))
      if (!file) throw error
      return file
    }
  }
}

function patchLoading(forRequire: Compiler): void {
  const loadJs = loader._extensions['.js']
  for (const extension of ['.js', ...compiledExtensions]) {
    loader._extensions[extension] = (module, file) => {
      const code = isSource(file) ? forRequire.load(file)?.code : undefined
      if (code === undefined) loadJs?.(module, file)
      else module._compile(code, file)
    }
  }
}

const threadMark = 'hooks'

if (!searchParams.has(threadMark)) {
  process.setSourceMapsEnabled(true)
  if (hasSoundSyncHooks(process.versions.node)) {
    patchResolution(compiler)
    registerHooks()
  } else {
    const forRequire = compilerFor('require')
    patchResolution(forRequire)
    patchLoading(forRequire)
    Module.register(`${import.meta.url}&${threadMark}`)
  }
  // Packages that list the extensions would take a `.wasm` file for a script.
  Object.defineProperty(loader._extensions, '.wasm', { value: requireWasm, writable: true })
}
