/**
 * Answers one question about a project's own modules, without running them: which values can reach
 * each variable, argument and result? A deploy asks it to learn whether a handler treats its first
 * argument as a `Request`; see `request-use.ts`.
 *
 * This is an abstract interpreter. In place of a real value it has a set of possible ones, each of
 * which is a function of the project or a label. The caller calls a function with labels of its own
 * choice, and its `Rules` say which labels an operation yields. For example:
 *
 *     export default req => new URL(req.url).pathname
 *
 * Called with the label `request`, this asks the rules for the property `url` of `request`, then
 * for a call of `global URL` with their answer, and then for the property `pathname` of that. The
 * rules thus see every use of the argument. The sets only grow, so reading ends when none changes.
 *
 * The analysis is coarse: it ignores the order of statements, merges all calls of a function and
 * all properties of one name, and lets an array stand for its elements.
 */
import { type AnyNode, type CallExpression, type NewExpression, parse } from 'acorn'
import type { Traced } from './trace.ts'

/** A module or function of the project. */
export interface Scope {
  readonly file: string
  readonly outer?: Scope
  readonly params: readonly AnyNode[]
  readonly body: AnyNode | undefined
  readonly variables: Map<string, Set<Value>>
  /** What a function returns, or a module exports by default. */
  readonly result: Set<Value>
}

/** A function, a label from the rules, `package` for foreign values, or `global <name>`. */
export type Value = Scope | string
export type Values = readonly Value[]

export interface Call {
  readonly callee: Values
  /** The name of the method and its object; empty for a plain call. */
  readonly method: string
  readonly self: Values
  readonly args: readonly Values[]
}

/** Each method returns the labels of an operation's result, and may record what it has seen. */
export interface Rules {
  literal(value: unknown): Values
  property(object: Values, name: string): Values
  object(fields: ReadonlyMap<string, Values>): Values
  /** What an object, map or set becomes when it is given these keys. */
  keyed(keys: Values): Values
  call(call: Call): Values
  /**
   * Also `case` as `===`, templates as `+`, `table[key]` as `in`, defaults as `??`, and conditions
   * and `?.` as `?`.
   */
  operator(operator: string, left: Values, right: Values): Values
}

type Sources = Pick<Traced, 'own' | 'resolved'>
type NodeOf<Type> = Extract<AnyNode, { type: Type }>

/** These limits bound the time that a large, already bundled file adds to a deploy. */
const stepsMax = 300_000
const functionsPerSetMax = 24

const newSet = (): Set<Value> => new Set()

export function functionsIn(values: Values): Scope[] {
  return values.filter(value => typeof value !== 'string')
}

export class Flow {
  readonly #sources: Sources
  readonly #rules: Rules
  /** Modules by their paths, and functions by their nodes. */
  readonly #scopes = new Map<AnyNode | string, Scope>()
  /** The scopes that were called or imported. No other code is read. */
  readonly #reached = new Set<Scope>()
  /** What was stored under each name, in any object or as an export of any module. */
  readonly #properties = new Map<string, Set<Value>>()
  /** Counts the additions to all sets. */
  #changes = 0
  #steps = 0

  constructor(sources: Sources, rules: Rules) {
    this.#sources = sources
    this.#rules = rules
  }

  /** Repeats `use` and all code that it reaches until nothing new is learned. */
  settle(use: () => void): void {
    for (let before = -1; before !== this.#changes && this.#steps < stepsMax;) {
      before = this.#changes
      use()
      for (const scope of this.#reached) this.#add(scope.result, this.#read(scope.body, scope))
    }
  }

  /** Also marks the module as reached. Like `call`, it is complete only in the last round. */
  defaultExport(file: string): Values {
    const code = this.#sources.own.get(file)
    if (code === undefined) return ['package']
    const module = this.#scope(file, () => ({ file, params: [], body: treeOf(code) }))
    return [...this.call([module], []), ...(module.variables.get('exports') ?? [])]
  }

  /** Passes the arguments, and returns the results known so far. `settle` reads the bodies. */
  call(callee: Values, args: readonly Values[]): Values {
    return functionsIn(callee).flatMap(scope => {
      if (!this.#reached.has(scope)) this.#changes += 1
      this.#reached.add(scope)
      for (const [i, param] of scope.params.entries()) this.#bind(param, args[i] ?? [], scope)
      return [...scope.result]
    })
  }

  /** A module stands for its default export, so the property `default` is the object itself. */
  property(object: Values, name: string): Values {
    if (name === 'default') return object
    return [...this.#rules.property(object, name), ...this.named(name)]
  }

  /** All properties and named exports of this name. */
  named(name: string): Values {
    return [...(this.#properties.get(name) ?? [])]
  }

  #scope(key: AnyNode | string, make: () => Omit<Scope, 'variables' | 'result'>): Scope {
    return this.#scopes.getOrInsertComputed(key, () => ({
      ...make(),
      variables: new Map(),
      result: new Set(),
    }))
  }

  #add(set: Set<Value>, values: Values): Values {
    const { size } = set
    for (const value of values) {
      if (typeof value === 'string' || set.size < functionsPerSetMax) set.add(value)
    }
    this.#changes += set.size - size
    this.#steps += values.length
    return values
  }

  #export(name: string, values: Values, scope: Scope): void {
    this.#add(
      name === 'default' ? scope.result : this.#properties.getOrInsertComputed(name, newSet),
      values,
    )
  }

  #import(source: AnyNode | undefined, { file }: Scope): Values {
    return this.defaultExport(this.#sources.resolved.get(`${file}\0${nameOf(source)}`) ?? '')
  }

  #assign(target: AnyNode | undefined, values: Values, scope: Scope): Values {
    return this.#bind(target, values, ownerOf(nameOf(target), scope))
  }

  /** Adds to what an object stands for. A global keeps its label, which a variable would hide. */
  #extend(object: AnyNode | undefined, values: Values, scope: Scope): Values {
    return values.length === 0 ? [] : this.#assign(object, values, scope)
  }

  #bindMember(target: NodeOf<'MemberExpression'>, values: Values, scope: Scope): void {
    const { object, computed, property } = target
    const name = computed && property.type !== 'Literal' ? '' : nameOf(property)
    if (name !== '') this.#export(name === 'exports' ? 'default' : name, values, scope)
    this.#extend(object, this.#rules.object(new Map([[name, values]])), scope)
    if (computed) this.#extend(object, this.#rules.keyed(this.#read(property, scope)), scope)
  }

  /** Adds the values to the variables or properties that a pattern names, and returns them. */
  #bind(target: AnyNode | null | undefined, values: Values, scope: Scope): Values {
    if (target?.type === 'Identifier')
      this.#add(scope.variables.getOrInsertComputed(target.name, newSet), values)
    else if (target?.type === 'RestElement') this.#bind(target.argument, values, scope)
    else if (target?.type === 'VariableDeclaration') {
      this.#bind(target.declarations[0]?.id, values, scope)
    } else if (target?.type === 'AssignmentPattern') {
      const fallback = this.#read(target.right, scope)
      this.#bind(target.left, this.#rules.operator('??', values, fallback), scope)
    } else if (target?.type === 'MemberExpression') {
      this.#bindMember(target, values, scope)
    } else if (target?.type === 'ArrayPattern') {
      for (const [i, one] of target.elements.entries()) {
        this.#bind(one, this.property(values, String(i)), scope)
      }
    } else if (target?.type === 'ObjectPattern') {
      for (const one of target.properties.filter(one => one.type === 'Property')) {
        this.#bind(one.value, this.property(values, nameOf(one.key)), scope)
      }
    }
    return values
  }

  /** Returns the possible values of a node, and records its assignments and calls. */
  #read(node: AnyNode | null | undefined, scope: Scope): Values {
    if (!node || this.#steps++ > stepsMax) return []
    const read = (one: AnyNode | null | undefined) => this.#read(one, scope)
    switch (node.type) {
      case 'Identifier':
        return [...(ownerOf(node.name, scope).variables.get(node.name) ?? [`global ${node.name}`])]
      case 'Literal':
        return this.#rules.literal(node.value)
      case 'TemplateLiteral': {
        const start = this.#rules.literal(node.quasis[0]?.value.cooked)
        return this.#rules.operator('+', start, node.expressions.flatMap(read))
      }
      case 'UnaryExpression':
        return this.#rules.operator(node.operator, read(node.argument), [])
      case 'BinaryExpression':
      case 'LogicalExpression':
        return this.#rules.operator(node.operator, read(node.left), read(node.right))
      case 'ConditionalExpression':
      case 'IfStatement':
        this.#rules.operator('?', read(node.test), [])
        return [...read(node.consequent), ...read(node.alternate)]
      case 'MemberExpression':
        return this.#member(node, read(node.object), scope)
      case 'CallExpression':
      case 'NewExpression':
        return [...new Set(this.#invoke(node, scope))]
      case 'ImportExpression':
        return this.#import(node.source, scope)
      case 'AssignmentExpression':
        return this.#assign(node.left, read(node.right), scope)
      case 'ArrowFunctionExpression':
      case 'FunctionExpression':
      case 'FunctionDeclaration': {
        const { params, body } = node
        const own = this.#scope(node, () => ({ file: scope.file, outer: scope, params, body }))
        return this.#bind(node.id, [own], scope)
      }
      case 'ClassExpression':
      case 'ClassDeclaration': {
        const classConstructor = this.#fields(node.body.body, scope).get('constructor')
        return this.#bind(node.id, classConstructor ?? read(node.superClass), scope)
      }
      case 'ObjectExpression':
        return this.#rules.object(this.#fields(node.properties, scope))
      default:
        return this.#readStatement(node, scope)
    }
  }

  /** Statements, and expressions that stand for their parts. */
  #readStatement(node: AnyNode, scope: Scope): Values {
    const read = (one: AnyNode | null | undefined) => this.#read(one, scope)
    if (node.type === 'ForOfStatement') this.#bind(node.left, read(node.right), scope)
    if (node.type === 'SwitchStatement') {
      const cases = node.cases.flatMap(one => read(one.test))
      this.#rules.operator('===', read(node.discriminant), cases)
    }
    if (node.type === 'VariableDeclarator') this.#bind(node.id, read(node.init), scope)
    else if (node.type === 'ReturnStatement') this.#add(scope.result, read(node.argument))
    else if (node.type === 'ExportDefaultDeclaration')
      this.#add(scope.result, read(node.declaration))
    else if (node.type === 'ExportAllDeclaration') this.#import(node.source, scope)
    else if (node.type === 'ExportNamedDeclaration') this.#exportNamed(node, scope)
    else if (node.type === 'ImportDeclaration') {
      const module = this.#import(node.source, scope)
      for (const one of node.specifiers) {
        const name = 'imported' in one ? nameOf(one.imported) : 'default'
        this.#bind(one.local, this.property(module, name), scope)
      }
    } else {
      const values = Object.values(node).flat().filter(isNode).flatMap(read)
      if (/(?:Expression|Element)$/.test(node.type)) return values
    }
    return []
  }

  #exportNamed(node: NodeOf<'ExportNamedDeclaration'>, scope: Scope): void {
    const { declaration, specifiers, source } = node
    for (const { local, exported } of specifiers) {
      const values = source
        ? this.property(this.#import(source, scope), nameOf(local))
        : this.#read(local, scope)
      this.#export(nameOf(exported), values, scope)
    }
    if (!declaration) return
    this.#read(declaration, scope)
    for (const { id } of 'id' in declaration ? [declaration] : declaration.declarations) {
      this.#export(nameOf(id), this.#read(id, scope), scope)
    }
  }

  /** Reads the members of an object or a class. What is spread into it has the name `...`. */
  #fields(members: readonly AnyNode[], scope: Scope): ReadonlyMap<string, Values> {
    const fields = new Map<string, Values>()
    for (const member of members) {
      if (member.type === 'SpreadElement')
        fields.set('...', [...(fields.get('...') ?? []), ...this.#read(member, scope)])
      if (!('key' in member)) continue
      const name = nameOf(member.key)
      const value = this.#read(member.value, scope)
      const values = 'kind' in member && member.kind === 'get' ? this.call(value, []) : value
      fields.set(name, this.#add(this.#properties.getOrInsertComputed(name, newSet), values))
    }
    return fields
  }

  #member(node: NodeOf<'MemberExpression'>, self: Values, scope: Scope): Values {
    const { computed, optional, property } = node
    if (optional) this.#rules.operator('?', self, [])
    if (!computed || property.type === 'Literal') return this.property(self, nameOf(property))
    this.#rules.operator('in', this.#read(property, scope), self)
    return this.property(self, '[]')
  }

  #invoke(node: CallExpression | NewExpression, scope: Scope): Values {
    if (nameOf(node.callee) === 'require') return this.#import(node.arguments[0], scope)
    const member = node.callee.type === 'MemberExpression' ? node.callee : undefined
    const self = this.#read(member?.object, scope)
    const method = nameOf(member?.property)
    const args = node.arguments.map(one => this.#read(one, scope))
    if (method === 'push') return this.#extend(member?.object, args.flat(), scope)
    if (/^(?:set|add)$/.test(method))
      this.#extend(member?.object, this.#rules.keyed(args[0] ?? []), scope)
    if (method === 'bind') return self
    if (/^(?:call|apply)$/.test(method) && functionsIn(self).length > 0)
      return this.call(self, args.slice(1))
    const callee = member ? this.#member(member, self, scope) : this.#read(node.callee, scope)
    // Foreign code is taken to call its callbacks as `then`, `find` and `map` do.
    const isOwn = functionsIn(callee).length > 0
    const results = isOwn ? this.call(callee, args) : this.call(args.flat(), [self])
    return [...results, ...this.#rules.call({ callee, method, self, args })]
  }
}

/** Undefined for syntax that Bun knows and the parser does not: such a module is not followed. */
function treeOf(code: string): AnyNode | undefined {
  try {
    return parse(code, { ecmaVersion: 'latest', sourceType: 'module' })
  } catch (cause) {
    if (cause instanceof SyntaxError) return undefined
    throw cause
  }
}

/** The nearest scope that has the variable, or else the given one. */
function ownerOf(name: string, scope: Scope): Scope {
  for (let at: Scope | undefined = scope; at; at = at.outer) if (at.variables.has(name)) return at
  return scope
}

function isNode(value: unknown): value is AnyNode {
  return typeof (value as AnyNode | null)?.type === 'string'
}

export function nameOf(node: AnyNode | undefined): string {
  if (node?.type === 'Literal') return String(node.value)
  return node !== undefined && 'name' in node ? node.name : ''
}
