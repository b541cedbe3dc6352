/**
 * Compiles a function's TypeScript and JSX for Node. It runs on the embedded runtime, inside the
 * instance's sandbox, so the code means the same on both runtimes. One run covers a module and all
 * sources that it imports, because starting this program takes longer than compiling them.
 */
import { readFileSync } from 'node:fs'
import { dirname, extname, isAbsolute } from 'node:path'
import { pathToFileURL } from 'node:url'
import { withTscHelpers } from './helpers.ts'
import { withInterop } from './interop.ts'
import { isDeclaredEsm } from './module-type.ts'
import type { CompiledModule, CompileOptions, CompileRequest, CompileResponse } from './protocol.ts'
import { compiledExtensions, isSource, mainFileCode } from './protocol.ts'

async function respond({ specifier, from, ...options }: CompileRequest): Promise<CompileResponse> {
  const file = resolve(specifier, from)
  if (file === undefined) return { modules: {} }
  const modules: Record<string, CompiledModule> = {}
  const files = new Set([file].filter(isSource))
  for (const path of files) {
    modules[path] = await compile(path, options).catch(error => ({
      error: describeFailure(path, error),
      imports: {},
    }))
    for (const imported of Object.values(modules[path].imports))
      if (isSource(imported)) files.add(imported)
  }
  return { file, modules }
}

/** Undefined for a missing module, and for one that is built into Bun. */
function resolve(specifier: string, from: string): string | undefined {
  try {
    return [Bun.resolveSync(specifier, dirname(from))].find(isAbsolute)
  } catch {
    return undefined
  }
}

async function compile(file: string, options: CompileOptions): Promise<CompiledModule> {
  const { specifiers, exports, isEsm } = scan(file)
  const imports: Record<string, string> = {}
  for (const specifier of specifiers) {
    const found = resolve(specifier, file)
    if (found !== undefined) imports[specifier] = found
  }
  if (!isEsm && !compiledExtensions.includes(extname(file))) return { imports }
  const staysEsm = isEsm && options.kind === 'import' && !becomesCommonJs(file, options)
  const format = staysEsm ? 'module' : 'commonjs'
  const { code, map } = await build(file, format)
  const needsInterop = (specifier: string) => !isEsModule(imports[specifier], options)
  const adapted =
    format === 'module'
      ? withInterop(withMainCheck(code, file), {
          needsInterop,
          unwrapsDefault: !isDeclaredEsm(file),
        })
      : code
  const url = `data:application/json;base64,${Buffer.from(map).toString('base64')}`
  const whole = `${withTscHelpers(adapted)}\n//# sourceMappingURL=${url}\n`
  return { code: whole, format, exports, imports }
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
  if (file === undefined) return true
  if (/\.(?:json|node|cjs)$/.test(file) || becomesCommonJs(file, options)) return false
  if (!isSource(file) && isDeclaredEsm(file)) return true
  try {
    return scan(file).isEsm
  } catch {
    // Node reports the error when it loads the file.
    return true
  }
}

async function build(file: string, format: 'module' | 'commonjs') {
  const { outputs } = await Bun.build({
    entrypoints: [file],
    target: 'node',
    format: format === 'module' ? 'esm' : 'cjs',
    external: ['*'],
    sourcemap: 'external',
    // Otherwise this process's value would be inlined.
    define: { 'process.env.NODE_ENV': 'process.env.NODE_ENV' },
  })
  const [code = '', mapText = ''] = await Promise.all(outputs.map(one => one.text()))
  const { version, names, mappings } = JSON.parse(mapText)
  const sources = [pathToFileURL(file).href]
  return { code, map: JSON.stringify({ version, names, mappings, sources }) }
}

/** Bun compiles `import.meta.main` to an expression that is true in every ES module. */
function withMainCheck(code: string, file: string): string {
  return code.replace(
    /__require\.main (==|!=) __require\.module/g,
    (_, operator) => `${mainFileCode} ${operator} ${JSON.stringify(file)}`,
  )
}

function describeFailure(file: string, error: unknown): string {
  const [first = error] = error instanceof AggregateError ? error.errors : []
  const { message, position } = first as BuildMessage
  return `${file}${position ? `:${position.line}:${position.column}` : ''}: ${message}`
}

await Bun.write(Bun.stdout, JSON.stringify(await respond(JSON.parse(process.argv[2] ?? ''))))
