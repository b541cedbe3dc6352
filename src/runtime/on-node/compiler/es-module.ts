/**
 * Gives an ES module what bundlers give it: `require`, and any property of a CommonJS or JSON
 * module as a named import. Pure.
 */
import type { ExportNamedDeclaration, ImportDeclaration, Program } from 'acorn'
import { type Changes, type Edit, insertion } from './edits.ts'
import { importedNameOf, type LinkOptions, memberOf, moduleScopeOf, nameOf } from './syntax.ts'

export function toEsModule(program: Program, code: string, options: LinkOptions): Changes {
  const before: string[] = []
  const edits: Edit[] = []
  if (/\brequire\b/.test(code) && !moduleScopeOf(program).set.has('require')) {
    before.push(
      'import { createRequire as __fndCreateRequire } from "node:module";',
      'const require = __fndCreateRequire(import.meta.url);',
    )
  }
  // Imports keep their order, and their names are defined before any other statement runs.
  for (const node of program.body) {
    if (node.type !== 'ImportDeclaration' && node.type !== 'ExportNamedDeclaration') continue
    if (!node.source || node.specifiers.length === 0) continue
    if (options.isEsModule(String(node.source.value))) continue
    const namespace = `__fndImport${node.start}`
    const all = `${namespace}Exports`
    before.push(`const ${all} = __fndInterop(${namespace}, ${!options.isDeclaredEsm});`)
    before.push(...bindingsOf(node, all))
    edits.push(insertion(node.start, `import * as ${namespace} from `))
    edits.push({ start: node.start, end: node.source.start, text: '' })
  }
  return { before, after: [], edits }
}

function bindingsOf(node: ImportDeclaration | ExportNamedDeclaration, all: string): string[] {
  if (node.type === 'ImportDeclaration') {
    return node.specifiers.map(specifier => {
      const name = importedNameOf(specifier)
      return `const ${specifier.local.name} = ${name === undefined ? all : memberOf(all, name)};`
    })
  }
  return node.specifiers.map(({ local, exported }, at) => {
    const definition = `const ${all}${at} = ${memberOf(all, nameOf(local))};`
    return `${definition} export { ${all}${at} as ${JSON.stringify(nameOf(exported))} };`
  })
}
