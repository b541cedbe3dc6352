/**
 * Rewrites the imports of a source file that Bun would give a substitute. Bun does that before any
 * hook sees them. Patterns find the candidates, and Bun's parser tells which of them are code and
 * not part of a string, comment or type. Line numbers are preserved. Pure.
 */
import type { LoadKind } from './exports.ts'
import { guardedNameOf } from './guarded-substitutes.ts'
import { packageName } from './resolver.ts'
import { substitutes } from './substitutes.ts'

/** Returns the file of an installed package. */
export type FindInstalled = (name: string, kind: LoadKind) => string | undefined

interface Edit {
  readonly start: number
  readonly end: number
  readonly text: string
}

const quotedName = new RegExp(`["'\`](${[...substitutes].join('|')})["'\`]`, 'g')
const gap = String.raw`(?:\s|/\*[^]*?\*/|//.*\n)*`
const importStart = new RegExp(String.raw`\b(?:from|import|import\s*\(|(require)\s*\()${gap}$`)
const literalArgument = String.raw`${gap}(?:\)|["'\x60][^"'\x60\n$]*["'\x60]\s*[,)])`
const methodParameters = String.raw`[^()]*\)\s*(?:\{|: \w.*\{$)`
const computedImport = new RegExp(
  String.raw`import(?<![\w$.#]import)\((?!${literalArgument}|${methodParameters})`,
  'gm',
)
/** Larger files are parsed a second time only if they contain the name of a substitute. */
const computedLengthMax = 100_000

export function withInstalledImports(path: string, text: string, find: FindInstalled): string {
  // Nearly every file ends here.
  if (text.search(quotedName) < 0 && text.search(computedImport) < 0) return text
  const names = [...text.matchAll(quotedName)]
  const literals = names.flatMap(match => literalEdit(text, match, find) ?? [])
  const mayCompute = names.length > 0 || text.length <= computedLengthMax
  const computed = mayCompute ? computedEdits(text, find) : []
  return applyEdits(text, [
    ...confirmLiterals(path, text, literals),
    ...confirmComputed(path, text, computed),
  ])
}

function literalEdit(text: string, match: RegExpExecArray, find: FindInstalled): Edit | undefined {
  const { 0: quoted, 1: name = '', index: start } = match
  const before = importStart.exec(text.slice(Math.max(0, start - 300), start))
  if (before === null) return undefined
  const isRequire = before[1] !== undefined
  if (isRequire && !isRenamed(name)) return undefined
  const file = find(name, isRequire ? 'require' : 'import') ?? guardedNameOf(name)
  if (file === undefined) return undefined
  return { start, end: start + quoted.length, text: JSON.stringify(file) }
}

/** The hook for `require` sees every substitute, but these under the name of another module. */
function isRenamed(name: string): boolean {
  return name === 'ffi' || packageName.exec(name)?.[0] !== name
}

/** The new code refers to nothing around it, because a function may be sent elsewhere as text. */
function computedEdits(text: string, find: FindInstalled): readonly Edit[] {
  const calls = [...text.matchAll(computedImport)]
  if (calls.length === 0) return []
  const files = [...substitutes]
    .map(name => [name, find(name, 'import')])
    .filter(([, file]) => file)
  if (files.length === 0) return []
  const table = JSON.stringify(Object.fromEntries(files))
  return calls.map(({ 0: call, index: start }) => ({
    start,
    end: start + call.length,
    text: `Object((n,o)=>import({__proto__:null,...${table}}[n]??n,o))(`,
  }))
}

const markerOf = ({ start }: Edit) => `fnd_marker_${start}_`

/** Replaces each name with a marker, and looks for that among the imports. */
function confirmLiterals(path: string, text: string, edits: readonly Edit[]): readonly Edit[] {
  if (edits.length === 0) return []
  const probes = edits.map(one => ({ start: one.start + 1, end: one.end - 1, text: markerOf(one) }))
  const imports = parse(applyEdits(text, probes), code => transpilerOf(path).scanImports(code))
  return edits.filter(edit => imports?.some(one => one.path === markerOf(edit)))
}

/** Adds a constant to each argument, and looks for its value in the compiled code. */
function confirmComputed(path: string, text: string, edits: readonly Edit[]): readonly Edit[] {
  if (edits.length === 0) return []
  const probes = edits.map(one => ({ ...one, text: `import(${markerOf(one)}+` }))
  const define = Object.fromEntries(edits.map(markerOf).map(name => [name, `${name}code`]))
  const compile = (code: string) => transpilerOf(path, define).transformSync(code)
  const compiled = parse(applyEdits(text, probes), compile)
  return edits.filter(edit => compiled?.includes(`${markerOf(edit)}code`))
}

function transpilerOf(path: string, define: Record<string, string> = {}): Bun.Transpiler {
  const loader = path.endsWith('.tsx') ? 'tsx' : path.endsWith('ts') ? 'ts' : 'jsx'
  return new Bun.Transpiler({ loader, target: 'bun', define, deadCodeElimination: false })
}

function parse<T>(code: string, use: (code: string) => T): T | undefined {
  try {
    return use(code.replace(/^\ufeff?#!/, '//'))
  } catch {
    // Bun reports the error when it loads the file.
    return undefined
  }
}

function applyEdits(text: string, edits: readonly Edit[]): string {
  let result = ''
  let at = 0
  for (const edit of edits.toSorted((a, b) => a.start - b.start)) {
    result += text.slice(at, edit.start) + edit.text
    at = edit.end
  }
  return result + text.slice(at)
}
