/** Runs the compiler from Node, and keeps its results. */
import { execFileSync } from 'node:child_process'
import type { CompiledModule, CompileOptions, CompileRequest, CompileResponse } from './protocol.ts'

export class Compiler {
  readonly #command: readonly [fndPath: string, ...args: string[]]
  readonly #options: CompileOptions
  readonly #modules = new Map<string, CompiledModule>()
  /** The results for specifiers that the code computes at run time. */
  readonly #computed = new Map<string, string | undefined>()

  constructor(fndPath: string, script: string, options: CompileOptions) {
    this.#command = [fndPath, '--no-install', '--no-env-file', script]
    this.#options = options
  }

  /** Throws `SyntaxError` for a file that cannot be compiled. */
  load(file: string): CompiledModule | undefined {
    if (!this.#modules.has(file)) this.#run(file, file)
    const module = this.#modules.get(file)
    if (module?.error !== undefined) throw new SyntaxError(module.error)
    return module
  }

  /** Finds a module as TypeScript would: without an extension, or through `paths`. */
  resolve(specifier: string, from: string): string | undefined {
    const imports = this.#modules.get(from)?.imports ?? {}
    if (Object.hasOwn(imports, specifier)) return imports[specifier]
    const key = `${from}\0${specifier}`
    if (!this.#computed.has(key)) this.#computed.set(key, this.#run(specifier, from))
    return this.#computed.get(key)
  }

  #run(specifier: string, from: string): string | undefined {
    const [program, ...args] = this.#command
    const request: CompileRequest = { ...this.#options, specifier, from }
    const output = execFileSync(program, [...args, JSON.stringify(request)], {
      // A project's bunfig.toml must not apply. NODE_ENV selects the JSX transform.
      cwd: '/',
      env: { BUN_BE_BUN: '1', BUN_RUNTIME_TRANSPILER_CACHE_PATH: '0', NODE_ENV: 'production' },
      stdio: ['ignore', 'pipe', 'inherit'],
      maxBuffer: Number.POSITIVE_INFINITY,
    })
    const { file, modules }: CompileResponse = JSON.parse(output.toString())
    for (const [path, module] of Object.entries(modules)) this.#modules.set(path, module)
    return file
  }
}
