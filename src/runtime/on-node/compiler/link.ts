/**
 * Fits a transpiled module to the module system in which Node will run it. Bun's transpiler leaves
 * imports and exports as they are. No name that the code declares is changed. Pure.
 */
import type { AnyNode, Program } from 'acorn'
import { toCommonJs } from './common-js.ts'
import { type Changes, type Edit, insertion } from './edits.ts'
import { toEsModule } from './es-module.ts'
import { mainFileCode } from './protocol.ts'
import { supportCodeFor } from './support-code.ts'
import { type LinkOptions, parseCode, visitNodes } from './syntax.ts'

/** Throws `SyntaxError` for code that cannot be parsed. */
export function linkModule(code: string, options: LinkOptions): Changes {
  const program = parseCode(code)
  const convert = options.format === 'module' ? toEsModule : toCommonJs
  const { before, after, edits: own } = convert(program, code, options)
  const hashbang = code.startsWith('#!') ? [{ start: 0, end: 2, text: '//' }] : []
  const edits = [...hashbang, ...own, ...expressionEdits(program, code, options)]
  const support = supportCodeFor([...before, ...edits.map(edit => edit.text)])
  return { before, after: [...after, ...support], edits }
}

function expressionEdits(program: Program, code: string, { file, format }: LinkOptions): Edit[] {
  if (!/\bimport\.meta\b|__legacyMetadataTS/.test(code)) return []
  const edits: Edit[] = []
  visitNodes(program, (node, parent) => {
    if (node.type === 'MetaProperty' && node.meta.name === 'import') {
      // Bun also turns `require.main === module` into this.
      if (readsProperty(parent, 'main')) {
        const text = `(${mainFileCode} === ${JSON.stringify(file)})`
        edits.push({ start: parent.start, end: parent.end, text })
      } else if (format === 'commonjs')
        edits.push({ start: node.start, end: node.end, text: '__fndMeta' })
    } else if (node.type === 'CallExpression' && readsProperty(node.callee, '__legacyMetadataTS')) {
      const [, type] = node.arguments
      if (type) edits.push(insertion(type.start, '__fndDesignType('), insertion(type.end, ')'))
    }
  })
  return edits
}

function readsProperty(node: AnyNode, name: string): boolean {
  if (node.type !== 'MemberExpression' || node.computed) return false
  return node.property.type === 'Identifier' && node.property.name === name
}
