/** Finds the test files, and sorts them by what they need. */
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Glob } from 'bun'
import type { Inputs } from './changes.ts'
import { root } from './command.ts'
import { costlyFiles } from './plan.ts'

/** Tests get the path of the compiled binary only from these modules. */
const binaryModules = ['test/e2e/fnd.ts', 'test/cli/run-cli.ts']
const apiModules = ['test/api/responses.ts', 'test/cli/in-process.ts']

/** Each file is in exactly one list. */
export interface TestFiles {
  /** These import the source, and start no compiled binary. */
  readonly source: readonly string[]
  /** The few tests of the binary that `npm test` runs. */
  readonly smoke: readonly string[]
  /** These start the binary or are costly, and run as any user. */
  readonly binary: readonly string[]
  /** These need root or system packages, or take long. */
  readonly system: readonly string[]
}

const transpiler = new Bun.Transpiler({ loader: 'ts' })
const scanned = new Map<string, Inputs>()

/** The recursion ends because the linter forbids import cycles. */
export function inputsOf(path: string): Inputs {
  return scanned.getOrInsertComputed(path, () => {
    if (!/^(test|bench|scripts)\/.*\.ts$/.test(path)) return { modules: [], pages: [] }
    const { imports, pages } = scan(path)
    const all = [{ modules: [path], pages }, ...imports.map(inputsOf)]
    return {
      modules: [...new Set(all.flatMap(inputs => inputs.modules))],
      pages: [...new Set(all.flatMap(inputs => inputs.pages))],
    }
  })
}

function scan(path: string): { imports: string[]; pages: string[] } {
  try {
    const text = readFileSync(join(root, path), 'utf8')
    const imports = transpiler
      .scanImports(text)
      .filter(imported => imported.path.startsWith('.'))
      .map(imported => join(dirname(path), imported.path))
    return { imports, pages: text.match(/\w[\w/-]*\.md(?=['`])/g) ?? [] }
  } catch {
    // The test itself reports a missing module or a syntax error, with its position.
    return { imports: [], pages: [] }
  }
}

function kindOf(path: string): keyof TestFiles {
  if (path.startsWith('test/system/')) return 'system'
  if (path.startsWith('test/smoke/')) return 'smoke'
  if (costlyFiles.includes(path)) return 'binary'
  const { modules } = inputsOf(path)
  return binaryModules.some(module => modules.includes(module)) ? 'binary' : 'source'
}

/** Such a test loads most of `src`, which it had better share with others that do. */
export function loadsApi(path: string): boolean {
  return inputsOf(path).modules.some(module => apiModules.includes(module))
}

/** Without words, every name matches. */
export function matchesAny(name: string, words: readonly string[]): boolean {
  return words.length === 0 || words.some(word => `./${name}`.includes(word))
}

export function findTestFiles(words: readonly string[] = []): TestFiles {
  const all = [...new Glob('test/**/*.test.ts').scanSync({ cwd: root })].sort()
  const chosen = all.filter(path => matchesAny(path, words))
  return { source: [], smoke: [], binary: [], system: [], ...Object.groupBy(chosen, kindOf) }
}
