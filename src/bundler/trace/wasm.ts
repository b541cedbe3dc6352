/** Finds the `.wasm` files that code imports as instances, as wasm-pack's default output does. */
import { compileWasm, importsOfWasm } from '../../runtime/wasm.ts'

/**
 * Whether `code` uses the exports of the WebAssembly module that it imports with `specifier`. A
 * default import is something else: the file's path, or in a Worker the compiled module.
 */
export function importsInstance(code: string, specifier: string): boolean {
  const quoted = `["']${RegExp.escape(specifier)}["']`
  const clauses = new RegExp(String.raw`\b(?:im|ex)port\b([\w$\s,*{}]*?)\bfrom\s*${quoted}`, 'g')
  const usesNames = code.matchAll(clauses).some(([, clause = '']) => {
    const namespace = /\*\s*as\s+([\w$]+)/.exec(clause)?.[1]
    if (namespace !== undefined) return !code.includes(`${namespace}.default`)
    return /\*|\{\s*[\w$]/.test(clause.replace(/\bdefault\b(?:\s+as\s+[\w$]+)?\s*,?/, ''))
  })
  const isDynamic = new RegExp(String.raw`\bimport\(\s*${quoted}`).test(code)
  return usesNames || (isDynamic && !/\.default\b|\{\s*default\s*:/.test(code))
}

/** Undefined for a file that is not valid WebAssembly. */
export function specifiersOfWasm(file: string): readonly string[] | undefined {
  try {
    return importsOfWasm(compileWasm(file))
  } catch (error) {
    if (error instanceof WebAssembly.CompileError) return undefined
    throw error
  }
}
