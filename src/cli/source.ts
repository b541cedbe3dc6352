/** A source file as the bundler sees it: its text, what it imports, and what else it names. */
import { extname } from 'node:path'
import { CliError } from './failure.ts'

export interface SourceImport {
  readonly specifier: string
  /** Loaded with `require`, which may resolve to other files of a package than `import`. */
  readonly isRequire: boolean
  /** Nothing runs without it: an `import` at the top. */
  readonly isNeeded: boolean
}

export interface Source {
  readonly imports: readonly SourceImport[]
  /** Without types and comments. */
  readonly code: string
}

const loaders: Readonly<Record<string, 'js' | 'jsx' | 'ts' | 'tsx'>> = {
  '.js': 'jsx',
  '.mjs': 'js',
  '.cjs': 'js',
  '.jsx': 'jsx',
  '.ts': 'ts',
  '.mts': 'ts',
  '.cts': 'ts',
  '.tsx': 'tsx',
}

const transpilers = new Map<string, Bun.Transpiler>()

/** Undefined for what is no JavaScript or TypeScript. `tsconfig` is the text of one. */
function transpilerFor(path: string, tsconfig = '{}'): Bun.Transpiler | undefined {
  const loader = loaders[extname(path).toLowerCase() || '.js']
  if (loader === undefined) return undefined
  const key = `${loader} ${tsconfig}`
  let transpiler = transpilers.get(key)
  if (transpiler === undefined) {
    transpiler = new Bun.Transpiler({
      loader,
      target: 'bun',
      trimUnusedImports: true,
      tsconfig,
      // Left alone it would be that of this process, and what depends on it would be decided.
      define: { 'process.env.NODE_ENV': 'process.env.NODE_ENV' },
    })
    transpilers.set(key, transpiler)
  }
  return transpiler
}

export function isCode(path: string): boolean {
  return extname(path).toLowerCase() in loaders
}

/** Throws what Bun throws for code that it cannot read: a `BuildMessage`, or several. */
export function readSource(path: string, text: string, tsconfig?: string): Source {
  const transpiler = transpilerFor(path, tsconfig)
  if (transpiler === undefined) return { imports: [], code: '' }
  // An import that only types need is gone here, as it is when the code runs.
  const code = transpiler.transformSync(withoutHashbang(text))
  return { imports: importsOf('x.js', code), code }
}

/** The imports of code that is not compiled first. */
export function importsOf(path: string, text: string): readonly SourceImport[] {
  const found = transpilerFor(path)?.scanImports(withoutHashbang(text)) ?? []
  // The scanner passes over modules that are only resolved.
  const resolved = /\b(require|import\.meta)\.resolve\(\s*['"]([^'"\n]+)['"]\s*[,)]/g
  for (const [, by, name = ''] of text.matchAll(resolved)) {
    found.push({ kind: by === 'require' ? 'require-resolve' : 'dynamic-import', path: name })
  }
  // And over a `require` under another name.
  const aliases = /\b(?!require\b)(\w+) = (?:\w+\.)?createRequire\(/g
  for (const [, alias] of text.includes('createRequire') ? text.matchAll(aliases) : []) {
    const calls = new RegExp(String.raw`\b${alias}\(['"]([^'"\n]+)['"]\)`, 'g')
    for (const [, path = ''] of text.matchAll(calls)) found.push({ kind: 'require-call', path })
  }
  return found.map(({ kind, path: specifier }) => ({
    specifier,
    isRequire: kind === 'require-call' || kind === 'require-resolve',
    isNeeded: kind === 'import-statement',
  }))
}

/** The transpiler rejects a `#!` line. */
function withoutHashbang(text: string): string {
  return text.startsWith('#!') ? `//${text.slice(2)}` : text
}

/**
 * The text of a file that people wrote. Editors on Windows save UTF-16, and marks in front of
 * UTF-8, which are read as they were meant; what is neither cannot be told from other encodings.
 */
export function decodeText(path: string, bytes: Uint8Array): string {
  const isUtf16 = bytes[0] === 0xff && bytes[1] === 0xfe
  const isBigEndian = bytes[0] === 0xfe && bytes[1] === 0xff
  const encoding = isUtf16 ? 'utf-16le' : isBigEndian ? 'utf-16be' : 'utf-8'
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch (cause) {
    throw new CliError('failed', `${path} is not UTF-8 text`, {
      hint: 'it may be in Windows-1252 or Latin-1: save it with the encoding UTF-8',
      cause,
    })
  }
}
