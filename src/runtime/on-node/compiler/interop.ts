/**
 * Lets an ES module import any property of a CommonJS or JSON module by name. TypeScript and
 * bundlers allow that, while Node knows only the names that it can find without running the code.
 * Pure.
 */
import { type ImportDeclaration, type Program, parse } from 'acorn'

const helper = `function __fndImport(namespace, unwrapsDefault) {
  const all = Object(namespace.default);
  const isWrapped = unwrapsDefault && all.__esModule && "default" in all;
  return Object.create(all, {
    ...Object.getOwnPropertyDescriptors(namespace),
    ...Object.getOwnPropertyDescriptors(all),
    default: { value: isWrapped ? all.default : namespace.default, enumerable: true },
  });
}
`

export interface InteropOptions {
  readonly needsInterop: (specifier: string) => boolean
  /** Whether the default import of a module with `__esModule` is its `default` property. */
  readonly unwrapsDefault: boolean
}

/** Every line keeps its number, so a source map still fits. */
export function withInterop(code: string, options: InteropOptions): string {
  const imports = statementsOf(code)
    .filter(one => one.type === 'ImportDeclaration')
    .filter(one => one.specifiers.length > 0 && options.needsInterop(String(one.source.value)))
  if (imports.length === 0) return code
  let result = ''
  let from = 0
  for (const one of imports) {
    const lineBreaks = code.slice(one.start, one.end).replace(/[^\n]/g, '')
    result += code.slice(from, one.start) + rewritten(one, options.unwrapsDefault) + lineBreaks
    from = one.end
  }
  return `${result}${code.slice(from)}\n${helper}`
}

function statementsOf(code: string): Program['body'] {
  try {
    return parse(code, { ecmaVersion: 'latest', sourceType: 'module' }).body
  } catch (error) {
    // Node may know newer syntax, and otherwise reports the error itself.
    if (error instanceof SyntaxError) return []
    throw error
  }
}

function rewritten({ start, source, specifiers }: ImportDeclaration, unwraps: boolean): string {
  const namespace = `__fndModule${start}`
  const bindings = specifiers.map(one => {
    const exports = `${namespace}Exports`
    if (one.type === 'ImportNamespaceSpecifier') return `${one.local.name} = ${exports}`
    if (one.type === 'ImportDefaultSpecifier') return `${one.local.name} = ${exports}.default`
    const name = one.imported.type === 'Identifier' ? one.imported.name : one.imported.value
    return `${one.local.name} = ${exports}[${JSON.stringify(name)}]`
  })
  const all = [`${namespace}Exports = __fndImport(${namespace}, ${unwraps})`, ...bindings]
  return `import * as ${namespace} from ${source.raw}; const ${all.join(', ')};`
}
