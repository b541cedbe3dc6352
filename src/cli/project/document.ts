/** Reads func.yaml and app.yaml into checked values. Every fault names its file, line and field. */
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
import { readTextFile } from '../env-file.ts'
import { CliError } from '../failure.ts'
import { nearNames } from '../near.ts'

interface Source {
  readonly path: string
  readonly document: Document
  readonly lines: LineCounter
  readonly warn: (text: string) => void
}

/** A value in a file, and the name of the field that holds it. */
interface Place {
  readonly source: Source
  readonly node: unknown
  readonly field: string
}

export type Reader<T> = (place: Place) => T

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

function where({ source, node, field }: Place): string {
  const { line } = source.lines.linePos((isNode(node) && node.range?.[0]) || 0)
  return `${source.path}:${line}: ${field || 'the file'}`
}

function fail(place: Place, fault: string): never {
  throw new CliError('usage', `${where(place)} ${fault}`, { files: [place.source.path] })
}

function child({ source, field }: Place, key: string, node: unknown): Place {
  const place = { source, node, field: field === '' ? key : `${field}.${key}` }
  if (!isAlias(node)) return place
  return { ...place, node: node.resolve(source.document) ?? fail(place, 'names an unknown anchor') }
}

function isEmpty({ node }: Place): boolean {
  return node === null || (isScalar(node) && node.value === null)
}

const mergesMax = 8

function entries(place: Place, depth = 0): [string, Place][] {
  if (isEmpty(place)) return []
  if (!isMap(place.node)) fail(place, 'must hold names with values')
  if (depth > mergesMax) fail(place, 'merges too deeply')
  const own = new Map<string, Place>()
  for (const { key, value } of place.node.items) {
    const name = text({ ...place, node: key })
    own.set(name, child(place, name, value))
  }
  const merge = own.get('<<')
  own.delete('<<')
  const merged = merge === undefined ? [] : list(one => entries(one, depth + 1))(merge)
  return [...new Map([...merged.reverse().flat(), ...own])]
}

/** The text as it is written: `1.10` and `007` stay what they are. */
export function text(place: Place): string {
  if (place.node === null) return ''
  return isScalar(place.node) ? (place.node.source ?? '') : fail(place, 'must be a single value')
}

export function whole(place: Place): number {
  return /^-?\d{1,15}$/.test(text(place))
    ? Number(text(place))
    : fail(place, 'must be a whole number')
}

export function flag(place: Place): boolean {
  return ['true', 'yes'].includes(oneOf('true', 'false', 'yes', 'no')(place))
}

export function oneOf<const T extends string>(...words: T[]): Reader<T> {
  return place =>
    words.find(word => word === text(place).toLowerCase()) ??
    fail(place, `must be ${words.join(' or ')}`)
}

const durationUnitsS: Readonly<Record<string, number>> = { h: 3600, m: 60, s: 1 }

/** IronFunctions wrote Go's durations: `1m30s`, and in JSON nanoseconds. */
export function seconds(place: Place): number {
  const given = text(place)
  if (/^\d+$/.test(given)) return Number(given.replace(/(?<=.)0{9}$/, ''))
  if (!/^(\d+[hms])+$/.test(given)) fail(place, 'must be whole seconds, or a time such as 1m30s')
  const parts = [...given.matchAll(/(\d+)(\w)/g)]
  return parts.reduce(
    (sum, [, count, unit = '']) => sum + Number(count) * (durationUnitsS[unit] ?? 0),
    0,
  )
}

export function json(place: Place): unknown {
  try {
    return isNode(place.node)
      ? JSON.parse(JSON.stringify(place.node.toJS(place.source.document)))
      : null
  } catch (cause) {
    return fail(place, `is not JSON: ${(cause as Error).message}`)
  }
}

/** A single item counts as a list of one. */
export function list<T>(item: Reader<T>): Reader<T[]> {
  return place =>
    isSeq(place.node)
      ? place.node.items.map((node, at) => item(child(place, String(at), node)))
      : [item(place)]
}

export function map<T>(value: Reader<T>): Reader<Record<string, T>> {
  return place => Object.fromEntries(entries(place).map(([key, one]) => [key, value(one)]))
}

type Readers = Readonly<Record<string, Reader<unknown>>>
type Values<R extends Readers> = { readonly [K in keyof R]: ReturnType<R[K]> }

/**
 * Fn's tools write fields that mean nothing here, so an unknown one gets a warning. With `main`,
 * that field is required, and a single value stands for it.
 */
export function fields<R extends Readers, Main extends keyof R & string = never>(
  readers: R,
  main?: Main,
): Reader<Partial<Values<R>> & Pick<Values<R>, NoInfer<Main>>> {
  return place => {
    const values: Record<string, unknown> = {}
    const given =
      main !== undefined && isScalar(place.node) ? [[main, place] as const] : entries(place)
    for (const [key, one] of given.filter(([, one]) => !isEmpty(one))) {
      if (Object.hasOwn(readers, key)) values[key] = readers[key]?.(one)
      else {
        const [near] = nearNames(key, Object.keys(readers))
        place.source.warn(
          `warning: ${where(one)} is ignored${near ? `; did you mean ${near}?` : ''}`,
        )
      }
    }
    if (main !== undefined && values[main] === undefined) fail(place, `needs ${main}`)
    return values as Values<R>
  }
}
