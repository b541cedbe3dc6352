/** Imports of `.wasm` files. Bun and Node 20 cannot instantiate them as the newest Node does. */
import { readFileSync } from 'node:fs'

/** The specifiers of the modules from which a WebAssembly module takes its imports. */
export function importsOfWasm(compiled: WebAssembly.Module): string[] {
  return [...new Set(WebAssembly.Module.imports(compiled).map(one => one.module))]
}

export function compileWasm(file: string): WebAssembly.Module {
  return new WebAssembly.Module(readFileSync(file))
}

/** The code for the compiled module, in the scope of `wasmModuleSource`. */
export const compiledWasmCode = 'compiled'

export interface WasmExports {
  /** Whether the module is instantiated, and its exports become named exports. */
  readonly isInstance: boolean
  /** The code for the default export, if there is one. */
  readonly defaultCode: string | undefined
}

/** The source of an ES module that stands for the file. */
export function wasmModuleSource(file: string, { isInstance, defaultCode }: WasmExports): string {
  const quote = JSON.stringify
  const lines = [
    `import { readFileSync } from 'node:fs'`,
    `const ${compiledWasmCode} = new WebAssembly.Module(readFileSync(${quote(file)}))`,
    ...(defaultCode === undefined ? [] : [`export default ${defaultCode}`]),
  ]
  if (!isInstance) return lines.join('\n')
  const compiled = compileWasm(file)
  const specifiers = importsOfWasm(compiled).map(one => quote(one))
  const imports = specifiers.map((specifier, at) => `${specifier}: import${at}`)
  const exports = WebAssembly.Module.exports(compiled)
    .filter(({ name }) => name !== 'default' || defaultCode === undefined)
    .map(({ name, kind }, at) => {
      const value = `instance.exports[${quote(name)}]${kind === 'global' ? '.value' : ''}`
      return `const export${at} = ${value}; export { export${at} as ${quote(name)} }`
    })
  return [
    ...lines,
    ...specifiers.map((specifier, at) => `import * as import${at} from ${specifier}`),
    `const instance = new WebAssembly.Instance(${compiledWasmCode}, { ${imports.join(', ')} })`,
    ...exports,
  ].join('\n')
}
