/**
 * Finds what a module uses that only the embedded runtime has. It reports only uses that must fail
 * on Node, because a finding refuses the deploy. Pure.
 */
import { type Program, parse, type Token, tokTypes } from 'acorn'

export interface EmbeddedUse {
  /** The first such feature, as the code names it. */
  readonly found: string | undefined
  /** The files that the module loads without a condition. */
  readonly alwaysImported: readonly string[]
}

const embeddedModule = /^(?:bun$|bun:|cloudflare:)/
const nodeFile = /(?:\.(?:[cm]?[jt]sx?|json|node)|[\\/][^.\\/]*)$/i
const embeddedMetaFields = ['dir', 'file', 'path', 'env', 'require']
/** Code that asks for its runtime has a branch for each. */
const runtimeChecks = [
  /\btypeof (?:Bun|Deno|WebSocketPair|HTMLRewriter)\b|\b(?:globalThis|global)\.(?:Bun|Deno)\b/,
  /"(?:Bun|Deno)" in\b|\bversions\??\.bun\b|\bisBun\b/,
]

/** `code` is compiled, and `imports` has the file for each of its specifiers. */
export function embeddedFeatureIn(code: string, imports: ReadonlyMap<string, string>): EmbeddedUse {
  const tokens: Token[] = []
  const specifiers = staticSpecifiersOf(statementsOf(code, tokens), code)
  const module = specifiers.find(
    one => embeddedModule.test(one) || !nodeFile.test(imports.get(one) ?? '.js'),
  )
  const checksRuntime = runtimeChecks.some(pattern => pattern.test(code))
  const global = checksRuntime ? undefined : embeddedGlobalIn(tokens, code)
  return {
    found: module === undefined ? global : `the import of "${module}"`,
    alwaysImported: specifiers.flatMap(one => imports.get(one) ?? []),
  }
}

function statementsOf(code: string, onToken: Token[]): Program['body'] {
  const lenient = { allowReturnOutsideFunction: true, allowImportExportEverywhere: true }
  try {
    return parse(code, { ecmaVersion: 'latest', sourceType: 'module', onToken, ...lenient }).body
  } catch (error) {
    // The trial start of the deploy shows whether Node can run it.
    if (error instanceof SyntaxError) return []
    throw error
  }
}

function staticSpecifiersOf(statements: Program['body'], code: string): string[] {
  return statements
    .flatMap(one => {
      if ('source' in one && one.source) return String(one.source.value)
      const required = /^(?:(?:const|let|var) [^;?|&(]*(?:new \()?)?require\("([^"]+)"\)/
      // The compiler adds this import for decorators.
      return required.exec(code.slice(one.start, one.end))?.[1] ?? []
    })
    .filter(specifier => specifier !== 'bun:wrap')
}

/** Looks at tokens, so that a name inside a string does not count. */
function embeddedGlobalIn(tokens: readonly Token[], code: string): string | undefined {
  const words = tokens.map(({ start, end, type }) =>
    type === tokTypes.template ? '' : code.slice(start, end),
  )
  for (const [at, word] of words.entries()) {
    const [before, next, member = ''] = [words[at - 1], words[at + 1], words[at + 2]]
    const isFree = before !== '.' && before !== '?.'
    if (isFree && (word === 'Bun' || word === 'Deno') && next === '.') return `${word}.${member}`
    if (
      /^(?:WebSocketPair|HTMLRewriter)$/.test(word) &&
      before === 'new' &&
      !isDeclared(word, code)
    )
      return word
    if (isFree && word === 'addEventListener' && /^"(?:fetch|scheduled|queue)"$/.test(member))
      return `addEventListener(${member})`
    const isMeta = word === 'meta' && words[at - 2] === 'import' && next === '.'
    // `import.meta.env?.X` and `import.meta.dir ?? …` allow for a runtime without the field.
    const isOptional = ['?.', '??', '||', '?', '&&'].includes(words[at + 3] ?? '')
    if (isMeta && embeddedMetaFields.includes(member) && !isOptional) return `import.meta.${member}`
  }
  return undefined
}

/** Packages offer classes under the names of these globals. */
function isDeclared(name: string, code: string): boolean {
  return new RegExp(String.raw`(?<!\bnew )\b${name}\b`).test(code)
}
