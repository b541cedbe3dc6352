/**
 * A value of a Compose file that remembers where it was written, through merges too. Reading it as
 * the wrong type records a refusal and gives an empty result, so that one run finds all mistakes.
 */
import { resolve } from 'node:path'
import type { Lookup } from './interpolate.ts'
import type { Reading } from './reading.ts'

/** The context in which a file is read. An included or extended file has its own scope. */
export interface Scope {
  readonly reading: Reading
  /** The base of relative paths. */
  readonly dir: string
  readonly lookup: Lookup
}

export interface Origin {
  /** Whether the value's text refers to variables, set or not. */
  readonly isTemplate?: boolean
  readonly scope: Scope
  /** `file:line` */
  readonly place: string
  /** The full key, such as `services.web.ports`. */
  readonly key: string
  readonly tag?: 'reset' | 'override' | undefined
  /** The variables whose values are in the text. */
  readonly variables?: readonly string[]
  /** Whether YAML reads the value as a number or a boolean. */
  readonly isTyped?: boolean
}

export type Content = string | null | Value[] | Map<string, Value>

export class Value {
  readonly content: Content
  readonly origin: Origin

  constructor(content: Content, origin: Origin) {
    this.content = content
    this.origin = origin
  }

  get where(): string {
    return `${this.origin.place}: ${this.origin.key || 'the file'}`
  }

  get variables(): readonly string[] {
    const { content, origin } = this
    if (content === null || typeof content === 'string') return origin.variables ?? []
    return [...new Set([...content.values()].flatMap(one => one.variables))]
  }

  with(content: Content): Value {
    return new Value(content, this.origin)
  }

  /** Creates a value within the long form of this one, with the same origin but no tag. */
  part(content: Content): Value {
    return new Value(content, { ...this.origin, tag: undefined })
  }

  /** The map that a short form stands for. */
  withFields(fields: Readonly<Record<string, string | undefined>>): Value {
    const given = Object.entries(fields).filter(([, text]) => text !== undefined)
    return this.with(new Map(given.map(([key, text]) => [key, this.part(text ?? null)])))
  }

  refuse(reason: string): undefined {
    this.origin.scope.reading.refusals.add(`${this.where} ${reason}`)
  }

  warn(text: string): undefined {
    this.origin.scope.reading.notes.add(`warning: ${this.where} ${text}`)
  }

  entries(): ReadonlyMap<string, Value> {
    if (this.content instanceof Map) return this.content
    if (this.content !== null) this.refuse('must be a map of names to values')
    return new Map()
  }

  /** Undefined also for a key without a value. */
  get(key: string, ...deeper: string[]): Value | undefined {
    const value = this.entries().get(key)
    const [next, ...rest] = deeper
    if (value === undefined || value.content === null) return undefined
    return next === undefined ? value : value.get(next, ...rest)
  }

  items(): readonly Value[] {
    if (Array.isArray(this.content)) return this.content
    if (this.content !== null) this.refuse('must be a list')
    return []
  }

  itemsOf(key: string): readonly Value[] {
    return this.get(key)?.items() ?? []
  }

  text(): string {
    if (typeof this.content === 'string') return this.content
    if (this.content !== null) this.refuse('must be a single value; put text with ": " in quotes')
    return ''
  }

  /** Undefined also for an empty text, which is what an unset variable leaves. */
  textOf(key: string, ...deeper: string[]): string | undefined {
    return this.get(key, ...deeper)?.text() || undefined
  }

  flag(): boolean {
    if (/^(?:true|yes|y|on)$/i.test(this.text())) return true
    if (!/^(?:false|no|n|off)$/i.test(this.text())) this.refuse('must be true or false')
    return false
  }

  count(): number | undefined {
    const text = this.text()
    return /^\d{1,9}$/.test(text) ? Number(text) : this.refuse('must be a whole number')
  }

  /** Returns an absolute path. */
  path(): string {
    const { dir, lookup } = this.origin.scope
    const expanded = this.text().replace(/^~(?=\/|$)/, () => lookup('HOME') ?? '/~')
    return resolve(dir, expanded)
  }
}
