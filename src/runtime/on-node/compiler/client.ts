/** Runs the compiler from Node, and keeps its results. */
import { execFileSync } from 'node:child_process'
import { tmpdir } from 'node:os'
import type { CompiledModule, CompileOptions, CompileRequest, CompileResponse } from './protocol.ts'

export class Compiler {
  readonly #command: readonly [fndPath: string, ...args: string[]]
  readonly #options: CompileOptions
  readonly #modules = new Map<string, CompiledModule>()

  constructor(fndPath: string, script: string, options: CompileOptions) {
    this.#command = [fndPath, '--no-install', '--no-env-file', script]
    this.#options = options
  }

  /** Throws `SyntaxError` for a file that cannot be compiled. */
  load(file: string): CompiledModule | undefined {
    if (!this.#modules.has(file)) this.#run(file)
    const module = this.#modules.get(file)
    if (module?.error !== undefined) throw new SyntaxError(module.error)
    return module
  }

  /** The file for a specifier that stands in the source of `from`. This never runs the compiler. */
  resolve(specifier: string, from: string): string | undefined {
    const imports = this.#modules.get(from)?.imports ?? {}
    return Object.hasOwn(imports, specifier) ? imports[specifier] : undefined
  }

  #run(file: string): void {
    const [program, ...args] = this.#command
    const request: CompileRequest = { ...this.#options, file }
    const output = execFileSync(program, [...args, JSON.stringify(request)], {
      // A project's bunfig.toml must not apply. NODE_ENV selects the JSX transform.
      cwd: '/',
      env: {
        BUN_BE_BUN: '1',
        BUN_RUNTIME_TRANSPILER_CACHE_PATH: '0',
        NODE_ENV: 'production',
        TMPDIR: tmpdir(),
      },
      stdio: ['ignore', 'pipe', 'inherit'],
      maxBuffer: Number.POSITIVE_INFINITY,
    })
    const modules: CompileResponse = JSON.parse(output.toString())
    for (const [path, module] of Object.entries(modules)) this.#modules.set(path, module)
  }
}
