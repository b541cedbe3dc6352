/**
 * Removes types, and compiles enums, decorators and JSX, with the transpiler that the embedded
 * runtime uses. Unlike Bun's bundler, it renames nothing. Only its command makes source maps.
 */
import { mkdtempDisposableSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { extname, join } from 'node:path'

export interface Transpiled {
  readonly code: string
  /** The field of its source map. */
  readonly mappings: string
}

/** The result or the error for each file. */
export function transpile(files: readonly string[]): Map<string, Transpiled | Error> {
  const results = new Map<string, Transpiled | Error>()
  // `a.ts` and `a.tsx` would have the same output file.
  for (const group of Map.groupBy(files, file => extname(file)).values()) {
    const together = group.length > 1 ? transpileTogether(group) : undefined
    for (const [at, file] of group.entries())
      results.set(file, together?.[at] ?? transpileOne(file))
  }
  return results
}

/** Undefined if a file has an error or the temporary directory is full. */
function transpileTogether(files: readonly string[]): Transpiled[] | undefined {
  try {
    using dir = mkdtempDisposableSync(join(tmpdir(), 'fnd-compiler-'))
    if (!run('--root=/', `--outdir=${dir.path}`, ...files).success) return undefined
    const outputOf = (file: string) => join(dir.path, file.replace(/\.\w+$/, '.js'))
    return files.map(file => splitOutput(readFileSync(outputOf(file), 'utf8')))
  } catch {
    return undefined
  }
}

function transpileOne(file: string): Transpiled | Error {
  const { success, stdout, stderr } = run(file)
  return success ? splitOutput(stdout.toString()) : new Error(`${file}: ${stderr}`.trim())
}

function run(...args: string[]) {
  const flags = ['--no-bundle', '--target=node', '--sourcemap=inline', '--env=disable']
  // Otherwise this process's value would be inlined.
  const define = ['--define', 'process.env.NODE_ENV=process.env.NODE_ENV']
  const env = { ...process.env, BUN_BE_BUN: '1' }
  return Bun.spawnSync([process.execPath, 'build', ...flags, ...define, ...args], { env })
}

function splitOutput(output: string): Transpiled {
  const at = output.lastIndexOf('//# sourceMappingURL=')
  const map = Buffer.from(output.slice(output.indexOf(',', at) + 1), 'base64').toString()
  return { code: output.slice(0, at), mappings: JSON.parse(map).mappings }
}
