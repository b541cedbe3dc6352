/**
 * Turns imports and exports into CommonJS. As in an ES module, the imports run first, and an
 * imported name follows the variable that it stands for. Pure.
 */
import { dirname } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { AnyNode, ExportDefaultDeclaration, ExportNamedDeclaration, Program } from 'acorn'
import type { Scope } from 'eslint-scope'
import { type Changes, type Edit, insertion } from './edits.ts'
import {
  importedNameOf,
  type LinkOptions,
  memberOf,
  moduleScopeOf,
  nameOf,
  visitNodes,
} from './syntax.ts'

const quote = JSON.stringify

export function toCommonJs(program: Program, code: string, options: LinkOptions): Changes {
  const hasModuleSyntax = program.body.some(({ type }) => /^(?:Im|Ex)port/.test(type))
  const linked = hasModuleSyntax ? new Conversion(program, code, options).run() : undefined
  // TypeScript is always strict. JSX is so in a module, like other JavaScript.
  const isStrict = hasModuleSyntax || !options.file.endsWith('.jsx')
  return {
    before: [
      ...(code.includes('import.meta') ? [metaOf(options.file)] : []),
      ...(linked?.hasExports
        ? ['Object.defineProperty(exports, "__esModule", { value: true });']
        : []),
      // In a function of its own, the code can declare names such as `require` and `exports`.
      '(function (__fndRequire, __fndExports) {',
      ...(isStrict ? ['"use strict";'] : []),
      ...(linked?.statements ?? []),
    ],
    after: ['}).call(this, require, exports);'],
    edits: linked?.edits ?? [],
  }
}

function metaOf(file: string): string {
  const paths = quote({ url: pathToFileURL(file).href, filename: file, dirname: dirname(file) })
  const resolve = 'name => require("node:url").pathToFileURL(require.resolve(name)).href'
  return `const __fndMeta = { ...${paths}, resolve: ${resolve} };`
}

interface Linked {
  readonly hasExports: boolean
  /** They run before the code. */
  readonly statements: readonly string[]
  readonly edits: readonly Edit[]
}

class Conversion {
  readonly #program: Program
  readonly #code: string
  readonly #options: LinkOptions
  readonly #scope: Scope
  readonly #edits: Edit[] = []
  readonly #statements: string[] = []
  /** The expression for each imported name, and for each exported one. */
  readonly #imported = new Map<string, string>()
  readonly #exported = new Map<string, string>()
  /** The statements that are removed as a whole. */
  readonly #removed = new Set<AnyNode>()

  constructor(program: Program, code: string, options: LinkOptions) {
    this.#program = program
    this.#code = code
    this.#options = options
    this.#scope = moduleScopeOf(program)
  }

  run(): Linked {
    for (const node of this.#program.body) this.#convert(node)
    this.#replaceImportedNames()
    // The exports are defined before the imports run, because one of those may import this module.
    const definitions = [...this.#exported].map(([name, local]) => {
      return `__fndExport(__fndExports, ${quote(name)}, () => ${this.#imported.get(local) ?? local});`
    })
    return {
      hasExports: this.#program.body.some(({ type }) => type.startsWith('Export')),
      statements: [...definitions, ...this.#statements],
      edits: this.#edits,
    }
  }

  #convert(node: AnyNode): void {
    if (node.type === 'ImportDeclaration') {
      const expressionFor = this.#require(node, String(node.source.value))
      for (const one of node.specifiers)
        this.#imported.set(one.local.name, expressionFor(importedNameOf(one)))
    } else if (node.type === 'ExportAllDeclaration') {
      const all = this.#require(node, String(node.source.value))(undefined)
      if (node.exported) this.#exported.set(nameOf(node.exported), all)
      else this.#statements.push(`__fndExportAll(__fndExports, ${all});`)
    } else if (node.type === 'ExportNamedDeclaration') this.#exportNames(node)
    else if (node.type === 'ExportDefaultDeclaration') this.#exportDefault(node)
  }

  #remove(node: AnyNode): void {
    this.#removed.add(node)
    this.#edits.push({ start: node.start, end: node.end, text: '' })
  }

  /** Replaces the statement, and returns a function that gives the expression for an export. */
  #require(node: AnyNode, specifier: string): (name: string | undefined) => string {
    this.#remove(node)
    // Error messages show this name.
    const all = `__${specifier.replace(/.*\/(?=.)/, '').replace(/\W/g, '_')}_${node.start}`
    this.#statements.push(`const ${all} = __fndRequire(${quote(specifier)});`)
    const { isDeclaredEsm, isEsModule } = this.#options
    return name => {
      if (name !== undefined && name !== 'default') return memberOf(all, name)
      const view = `${all}_${this.#statements.length}`
      const helper = name === undefined ? '__fndNamespace' : '__fndDefault'
      const unwrapsDefault = !isDeclaredEsm || isEsModule(specifier)
      this.#statements.push(`const ${view} = ${helper}(${all}, ${unwrapsDefault});`)
      return name === undefined ? view : `${view}.default`
    }
  }

  #exportNames(node: ExportNamedDeclaration): void {
    const { declaration, source, specifiers } = node
    if (declaration) {
      this.#edits.push({ start: node.start, end: declaration.start, text: '' })
      for (const { name, defs } of this.#scope.variables) {
        const isDeclared = defs.some(one => [one.node, one.parent].includes(declaration as never))
        if (isDeclared) this.#exported.set(name, name)
      }
      return
    }
    const expressionFor = source ? this.#require(node, String(source.value)) : undefined
    if (expressionFor === undefined) this.#remove(node)
    for (const { local, exported } of specifiers)
      this.#exported.set(nameOf(exported), expressionFor?.(nameOf(local)) ?? nameOf(local))
  }

  #exportDefault({ start, end, declaration }: ExportDefaultDeclaration): void {
    const keywords = { start, end: start + 'export default'.length }
    const isDeclaration = /^(?:Function|Class)Declaration$/.test(declaration.type)
    const name = isDeclaration && 'id' in declaration ? declaration.id?.name : undefined
    this.#exported.set('default', name ?? '__fndValue')
    if (name !== undefined) this.#edits.push({ ...keywords, text: '' })
    else if (declaration.type === 'FunctionDeclaration') {
      const parameters = this.#code.indexOf('(', declaration.start)
      this.#edits.push({ ...keywords, text: '' }, insertion(parameters, ' __fndValue'))
      this.#statements.unshift('__fndNameDefault(__fndValue);')
    } else {
      // The property gives a function or class without a name the name `default`.
      const last = this.#code[end - 1] === ';' ? end - 1 : end
      this.#edits.push({ ...keywords, text: 'const __fndValue = { default:' })
      this.#edits.push(insertion(last, ' }.default;'))
    }
  }

  #replaceImportedNames(): void {
    const uses = new Set<unknown>()
    for (const name of this.#imported.keys()) {
      for (const { identifier } of this.#scope.set.get(name)?.references ?? []) uses.add(identifier)
    }
    const visit = (node: AnyNode, parent: AnyNode) => {
      if (node.type !== 'Identifier' || !uses.delete(node)) return
      const text = inPlaceOf(node, parent, this.#imported.get(node.name) ?? node.name)
      this.#edits.push({ start: node.start, end: node.end, text })
    }
    for (const node of this.#program.body) if (!this.#removed.has(node)) visitNodes(node, visit)
  }
}

function inPlaceOf(node: AnyNode & { name: string }, parent: AnyNode, expression: string): string {
  if (parent.type === 'Property' && parent.shorthand && parent.value === node)
    return `${node.name}: ${expression}`
  // An imported function is called without `this`.
  const isCalled =
    (parent.type === 'CallExpression' && parent.callee === node) ||
    (parent.type === 'TaggedTemplateExpression' && parent.tag === node)
  return isCalled ? `(0, ${expression})` : expression
}
