/**
 * What `loader.ts` on Node and the compiler on Bun say to each other. The compiler's only argument
 * is a request in JSON, and it prints the response.
 */

/** How a module is being loaded. */
export type LoadKind = 'import' | 'require'

export interface CompileOptions {
  readonly kind: LoadKind
  /** See the manifest's `NodeSupport`. */
  readonly commonJs: boolean
}

export interface CompileRequest extends CompileOptions {
  readonly file: string
}

export interface CompiledModule {
  /** Absent if Node can run the file as it is. */
  readonly code?: string
  readonly format?: 'module' | 'commonjs'
  /** The names that the source exports with `export`. */
  readonly exports?: readonly string[]
  /** Why the file cannot be compiled. */
  readonly error?: string
  /** The file for each specifier, as TypeScript finds it. */
  readonly imports: Readonly<Record<string, string>>
}

/** The requested file and the sources that it imports, by their paths. */
export type CompileResponse = Readonly<Record<string, CompiledModule>>

/** The registered symbol under which `process` has the path of the function's main module. */
export const mainFileKey = 'fnd.mainFile'

/** The code for the path of the main module. In a forked child, that is its own script. */
export const mainFileCode = `(process[Symbol.for("${mainFileKey}")] ?? process.argv[1])`

export const compiledExtensions = ['.ts', '.mts', '.cts', '.tsx', '.jsx']

/** Whether a file is source code, and not a package's finished JavaScript. */
export function isSource(path: string): boolean {
  if (compiledExtensions.some(extension => path.endsWith(extension))) return true
  return /\.[cm]?js$/.test(path) && !path.includes('/node_modules/')
}
