/**
 * Compiles a function's TypeScript and JSX for Node. It runs on the embedded runtime, inside the
 * instance's sandbox, so the code means the same on both runtimes. One run covers a module and all
 * sources that it imports, because starting this program takes longer than compiling them.
 */
import { readFileSync } from 'node:fs'
import { dirname, extname, isAbsolute } from 'node:path'
import { pathToFileURL } from 'node:url'
import { applyEdits } from './edits.ts'
import { linkModule } from './link.ts'
import { isDeclaredEsm } from './module-type.ts'
import type { CompiledModule, CompileOptions, CompileRequest, CompileResponse } from './protocol.ts'
import { compiledExtensions, isSource } from './protocol.ts'
import { type Transpiled, transpile } from './transpile.ts'

function respond({ file, ...options }: CompileRequest): CompileResponse {
  const modules: Record<string, CompiledModule> = {}
  const files = new Set([file])
  for (const path of files) {
    modules[path] = orFailure(path, () => describe(path, options))
    for (const imported of Object.values(modules[path].imports))
      if (isSource(imported)) files.add(imported)
  }
  const transpiled = transpile([...files].filter(path => modules[path]?.format !== undefined))
  for (const [path, module] of Object.entries(modules)) {
    const result = transpiled.get(path)
    if (result instanceof Error) modules[path] = { error: result.message, imports: {} }
    else if (result !== undefined)
      modules[path] = orFailure(path, () => withCode(path, module, result, options))
  }
  return modules
}

/** The error is thrown when Node loads the file, which it may never do. */
function orFailure(file: string, make: () => CompiledModule): CompiledModule {
  try {
    return make()
  } catch (error) {
    const [first = error] = error instanceof AggregateError ? error.errors : []
    const { message, position } = first as BuildMessage
    const at = position ? `:${position.line}:${position.column}` : ''
    return { error: `${file}${at}: ${message}`, imports: {} }
  }
}

/** Undefined for a missing module, and for one that is built into Bun. */
function resolve(specifier: string, from: string): string | undefined {
  try {
    return [Bun.resolveSync(specifier.replace(/\?module$/, ''), dirname(from))].find(isAbsolute)
  } catch {
    return undefined
  }
}

/** Everything but the code. A file without a format needs no compiling. */
function describe(file: string, options: CompileOptions): CompiledModule {
  const { specifiers, exports, isEsm } = scan(file)
  const imports: Record<string, string> = {}
  for (const specifier of specifiers) {
    const found = resolve(specifier, file)
    if (found !== undefined) imports[specifier] = found
  }
  if (!isEsm && !compiledExtensions.includes(extname(file))) return { imports }
  const staysEsm = isEsm && options.kind === 'import' && !becomesCommonJs(file, options)
  return { format: staysEsm ? 'module' : 'commonjs', exports, imports }
}

function withCode(
  file: string,
  module: CompiledModule,
  transpiled: Transpiled,
  options: CompileOptions,
): CompiledModule {
  const changes = linkModule(transpiled.code, {
    file,
    format: module.format ?? 'commonjs',
    isEsModule: specifier => isEsModule(module.imports[specifier], options),
    isDeclaredEsm: isDeclaredEsm(file),
  })
  const { code, mappings } = applyEdits(transpiled, changes)
  const map = { version: 3, names: [], mappings, sources: [pathToFileURL(file).href] }
  const url = `data:application/json;base64,${Buffer.from(JSON.stringify(map)).toString('base64')}`
  return { ...module, code: `${code}\n//# sourceMappingURL=${url}\n` }
}

function becomesCommonJs(file: string, { commonJs }: CompileOptions): boolean {
  return commonJs && compiledExtensions.includes(extname(file)) && !isDeclaredEsm(file)
}

function scan(file: string): { specifiers: string[]; exports: string[]; isEsm: boolean } {
  const text = readFileSync(file, 'utf8').replace(/^#!/, '//')
  const loader = /\.[cm]?ts$/.test(file) ? 'ts' : file.endsWith('.tsx') ? 'tsx' : 'jsx'
  const transpiler = new Bun.Transpiler({ loader, target: 'node' })
  const imports = transpiler.scanImports(text)
  const specifiers = imports.map(({ path }) => path)
  const { exports } = transpiler.scan(text)
  const found = { specifiers, exports }
  if (exports.length > 0) return { ...found, isEsm: true }
  // TypeScript may combine `import` with `export =`, which only CommonJS can express.
  if (/\bmodule\.exports\b|^exports\.|^export\s*=/m.test(text)) return { ...found, isEsm: false }
  const hasEsmSyntax = /^\s*(?:import\s*[\s{*'"]|export\s)|^(?:\w.*= )?await\b|\bimport\.meta\b/m
  return { ...found, isEsm: isDeclaredEsm(file) || hasEsmSyntax.test(text) }
}

/** True for a module that is built into Node, too. */
function isEsModule(file: string | undefined, options: CompileOptions): boolean {
  if (file === undefined || file.endsWith('.wasm')) return true
  if (/\.(?:json|node|cjs)$/.test(file) || becomesCommonJs(file, options)) return false
  if (!isSource(file) && isDeclaredEsm(file)) return true
  try {
    return scan(file).isEsm
  } catch {
    // Node reports the error when it loads the file.
    return true
  }
}

await Bun.write(Bun.stdout, JSON.stringify(respond(JSON.parse(process.argv[2] ?? ''))))
