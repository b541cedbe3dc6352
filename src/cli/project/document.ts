/** Reads func.yaml and app.yaml into typed values. Every error names its file, line and field. */
import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  parseDocument,
} from 'yaml'
import { CliError } from '../../base/cli-error.ts'
import { parseExact } from '../../base/json-text.ts'
import {
  isApiField,
  parseSetting,
  type Setting,
  type StoredValue,
} from '../../model/function-settings.ts'
import { readTextFile } from '../env-file.ts'
import { nearNames } from '../near.ts'

interface Source {
  readonly path: string
  readonly document: Document
  readonly lines: LineCounter
  readonly warn: (text: string) => void
}

/** A YAML node with its file and its field name, for error messages. */
interface YamlValue {
  readonly source: Source
  readonly node: unknown
  readonly field: string
}

export type Reader<T> = (yaml: YamlValue) => T

export function readDocument<T>(path: string, reader: Reader<T>, warn: Source['warn']): T {
  const lines = new LineCounter()
  const document = parseDocument(readTextFile(path), { lineCounter: lines, prettyErrors: false })
  const [error] = document.errors
  if (error !== undefined) {
    throw new CliError('usage', `${path}:${lines.linePos(error.pos[0]).line}: ${error.message}`, {
      files: [path],
    })
  }
  return reader({ source: { path, document, lines, warn }, node: document.contents, field: '' })
}

function where({ source, node, field }: YamlValue): string {
  const { line } = source.lines.linePos((isNode(node) && node.range?.[0]) || 0)
  return `${source.path}:${line}: ${field || 'the file'}`
}

function fail(yaml: YamlValue, reason: string): never {
  throw new CliError('usage', `${where(yaml)} ${reason}`, { files: [yaml.source.path] })
}

function child({ source, field }: YamlValue, key: string, node: unknown): YamlValue {
  const yaml = { source, node, field: field === '' ? key : `${field}.${key}` }
  if (!isAlias(node)) return yaml
  return { ...yaml, node: node.resolve(source.document) ?? fail(yaml, 'names an unknown anchor') }
}

function isEmpty({ node }: YamlValue): boolean {
  return node === null || (isScalar(node) && node.value === null)
}

const mergesMax = 8

function entries(yaml: YamlValue, depth = 0): [string, YamlValue][] {
  if (isEmpty(yaml)) return []
  if (!isMap(yaml.node)) fail(yaml, 'must be a map of names to values')
  if (depth > mergesMax) fail(yaml, `nests more than ${mergesMax} merges`)
  const own = new Map<string, YamlValue>()
  for (const { key, value } of yaml.node.items) {
    const name = text({ ...yaml, node: key })
    own.set(name, child(yaml, name, value))
  }
  const merge = own.get('<<')
  own.delete('<<')
  const merged = merge === undefined ? [] : list(one => entries(one, depth + 1))(merge)
  return [...new Map([...merged.reverse().flat(), ...own])]
}

/** Returns the scalar as it was written, so that `1.10` and `007` are not changed. */
export function text(yaml: YamlValue): string {
  if (yaml.node === null) return ''
  return isScalar(yaml.node) ? (yaml.node.source ?? '') : fail(yaml, 'must be a single value')
}

export function whole(yaml: YamlValue): number {
  return /^-?\d{1,15}$/.test(text(yaml)) ? Number(text(yaml)) : fail(yaml, 'must be a whole number')
}

export function flag(yaml: YamlValue): boolean {
  return ['true', 'yes'].includes(oneOf('true', 'false', 'yes', 'no')(yaml))
}

export function oneOf<const T extends string>(...words: T[]): Reader<T> {
  return yaml =>
    words.find(word => word === text(yaml).toLowerCase()) ??
    fail(yaml, `must be ${words.join(' or ')}`)
}

/** Reads a row of the function settings table. */
export function setting<S extends Setting>(row: S): Reader<StoredValue<S>> {
  const isTimeout = isApiField(row) && row.type.placeholder === 'duration'
  return yaml => {
    // IronFunctions wrote the timeouts in func.json as nanoseconds.
    const given = isTimeout ? text(yaml).replace(/^(\d+)0{9}$/, '$1') : text(yaml)
    const value = parseSetting(row, given) ?? fail(yaml, `must be ${row.type.syntax}`)
    return value as StoredValue<S>
  }
}

/** Reads a map as the text `a=1,b=2`, and anything else as `otherwise` does. */
export function pairs(otherwise: Reader<string>): Reader<string> {
  return yaml =>
    isMap(yaml.node)
      ? entries(yaml)
          .map(([key, one]) => `${key}=${whole(one)}`)
          .join()
      : otherwise(yaml)
}

export function json(yaml: YamlValue): unknown {
  try {
    return isNode(yaml.node)
      ? JSON.parse(JSON.stringify(yaml.node.toJS(yaml.source.document)))
      : null
  } catch (cause) {
    return fail(yaml, `is not JSON: ${(cause as Error).message}`)
  }
}

/** Like `json`, but numbers keep their digits. */
export function exactJson(yaml: YamlValue): unknown {
  // This refuses cycles of aliases.
  json(yaml)
  return exactValue(yaml)
}

function exactValue(yaml: YamlValue): unknown {
  if (isMap(yaml.node)) return map(exactValue)(yaml)
  if (isSeq(yaml.node)) return list(exactValue)(yaml)
  if (!isScalar(yaml.node) || typeof yaml.node.value !== 'number') return json(yaml)
  const written = text(yaml)
  // YAML also has hexadecimal and octal numbers, `+1`, `007`, `.5` and `5.`.
  if (/^0[xo]/.test(written)) return parseExact(String(BigInt(written)))
  const digits = written
    .replace(/^\+?(-?)0*(?=\d)/, '$1')
    .replace(/^\+?(-?)\./, '$10.')
    .replace(/\.(?!\d)/, '')
  const isNumber = /^-?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(digits)
  return isNumber ? parseExact(digits) : json(yaml)
}

/** A single item counts as a list of one. */
export function list<T>(item: Reader<T>): Reader<T[]> {
  return yaml =>
    isSeq(yaml.node)
      ? yaml.node.items.map((node, at) => item(child(yaml, String(at), node)))
      : [item(yaml)]
}

export function map<T>(value: Reader<T>): Reader<Record<string, T>> {
  return yaml => Object.fromEntries(entries(yaml).map(([key, one]) => [key, value(one)]))
}

type Readers = Readonly<Record<string, Reader<unknown>>>
type Values<R extends Readers> = { readonly [K in keyof R]: ReturnType<R[K]> }

/**
 * Reads a map with known fields. An unknown field is only a warning, because Fn's tools write some
 * that fnd does not use. The field `main` is required, and a scalar is shorthand for it.
 */
export function fields<R extends Readers, Main extends keyof R & string = never>(
  readers: R,
  main?: Main,
): Reader<Partial<Values<R>> & Pick<Values<R>, NoInfer<Main>>> {
  return yaml => {
    const values: Record<string, unknown> = {}
    const given =
      main !== undefined && isScalar(yaml.node) ? [[main, yaml] as const] : entries(yaml)
    for (const [key, one] of given.filter(([, one]) => !isEmpty(one))) {
      if (Object.hasOwn(readers, key)) values[key] = readers[key]?.(one)
      else {
        const [near] = nearNames(key, Object.keys(readers))
        yaml.source.warn(
          `warning: ${where(one)} is ignored${near ? `; did you mean ${near}?` : ''}`,
        )
      }
    }
    if (main !== undefined && values[main] === undefined) fail(yaml, `needs ${main}`)
    return values as Values<R>
  }
}
