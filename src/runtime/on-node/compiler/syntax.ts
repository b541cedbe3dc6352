/** Reads transpiled code. Pure. */
import {
  type AnyNode,
  type Identifier,
  type ImportDeclaration,
  type Literal,
  type Program,
  parse,
} from 'acorn'
import { analyze, type Scope } from 'eslint-scope'

export interface LinkOptions {
  readonly file: string
  readonly format: 'module' | 'commonjs'
  /** Whether Node loads the import as an ES module. */
  readonly isEsModule: (specifier: string) => boolean
  /** If so, the default import of CommonJS is all its exports, even if it has `__esModule`. */
  readonly isDeclaredEsm: boolean
}

/** Accepts CommonJS too, also with imports in it. */
export function parseCode(code: string): Program {
  const options = { ecmaVersion: 'latest', ranges: true, allowReturnOutsideFunction: true } as const
  try {
    return parse(code, { ...options, sourceType: 'module' })
  } catch {
    return parse(code, { ...options, sourceType: 'script', allowImportExportEverywhere: true })
  }
}

export function moduleScopeOf(program: Program): Scope {
  const options = { ecmaVersion: 2022, sourceType: 'module', optimistic: true } as const
  const scopes = analyze(program as never, options)
  return scopes.acquire(program as never, true) as Scope
}

export function visitNodes(parent: AnyNode, visit: (node: AnyNode, parent: AnyNode) => void): void {
  for (const value of Object.values(parent)) {
    if (typeof value !== 'object') continue
    for (const node of Array.isArray(value) ? value : [value]) {
      if (typeof node?.type !== 'string') continue
      visit(node, parent)
      visitNodes(node, visit)
    }
  }
}

/** The name in an import or export, which may be written as a string. */
export function nameOf(node: Identifier | Literal): string {
  return node.type === 'Identifier' ? node.name : String(node.value)
}

export function memberOf(object: string, name: string): string {
  return /^[a-z_$][\w$]*$/i.test(name) ? `${object}.${name}` : `${object}[${JSON.stringify(name)}]`
}

/** `undefined` stands for the whole namespace. */
export function importedNameOf(specifier: ImportDeclaration['specifiers'][0]): string | undefined {
  if (specifier.type === 'ImportNamespaceSpecifier') return undefined
  return specifier.type === 'ImportDefaultSpecifier' ? 'default' : nameOf(specifier.imported)
}
