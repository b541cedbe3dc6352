/** Reads a source file: decodes it, strips its types, and lists its imports. */
import { extname } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { firstInvalidLine } from '../../base/text.ts'

export interface SourceImport {
  readonly specifier: string
  /** Loaded with `require`, which may resolve to other files of a package than `import`. */
  readonly isRequire: boolean
  /** A static `import`, without which the module cannot load. */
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

/** Returns undefined for other languages. `tsconfig` is the content of a tsconfig.json. */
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
      // Otherwise this process's value would be inlined, and branches on it removed.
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
  // The scanner skips modules that are only resolved.
  const resolved = /\b(require|import\.meta)\.resolve\(\s*['"]([^'"\n]+)['"]\s*[,)]/g
  for (const [, by, name = ''] of text.matchAll(resolved)) {
    found.push({ kind: by === 'require' ? 'require-resolve' : 'dynamic-import', path: name })
  }
  // The scanner also skips a `require` under another name.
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
 * Decodes a source file. UTF-16 and UTF-8 with a byte order mark, which Windows editors write, are
 * recognised. Other encodings cannot be distinguished, and are refused.
 */
export function decodeText(path: string, bytes: Uint8Array): string {
  const isUtf16 = bytes[0] === 0xff && bytes[1] === 0xfe
  const isBigEndian = bytes[0] === 0xfe && bytes[1] === 0xff
  const encoding = isUtf16 ? 'utf-16le' : isBigEndian ? 'utf-16be' : 'utf-8'
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch (cause) {
    const part = encoding === 'utf-8' ? `line ${firstInvalidLine(bytes)}` : 'it'
    throw new CliError('failed', `${path} is not UTF-8 text`, {
      hint: `${part} may be in Windows-1252 or Latin-1: save the file with the encoding UTF-8`,
      cause,
    })
  }
}

export function formatBuildErrors(
  cause: unknown,
  displayPath: string,
  file: string,
): { text: string; file: string }[] {
  const all = cause instanceof AggregateError ? (cause.errors as unknown[]) : [cause]
  return all.map(one => {
    const { message, position } = one as BuildMessage
    if (position === null || position === undefined)
      return { text: `${displayPath}: ${message}`, file }
    const line = position.lineText === '' ? '' : `\n    ${position.lineText.trim()}`
    return { text: `${displayPath}:${position.line}:${position.column}: ${message}${line}`, file }
  })
}

export function positionOf(text: string, specifier: string): string {
  const found = [`'${specifier}'`, `"${specifier}"`].map(quoted => text.indexOf(quoted))
  const at = Math.max(0, Math.min(...found.filter(index => index >= 0)))
  const before = text.slice(0, Number.isFinite(at) ? at : 0).split('\n')
  return `${before.length}:${(before.at(-1) ?? '').length + 1}`
}
