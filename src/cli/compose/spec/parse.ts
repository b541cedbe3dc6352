/** Turns the text of a Compose file into values, with its anchors and variables resolved. Pure. */
import { isMap, isNode, isScalar, isSeq, type Scalar, type YAMLMap } from 'yaml'
import { YamlFile } from '../../project/yaml-file.ts'
import { interpolate } from './interpolate.ts'
import type { Reading } from './reading.ts'
import { type Origin, type Scope, Value } from './value.ts'

const dialect = {
  tags: ['!reset', '!override'],
  secondDocumentFix: 'save it as a file of its own, and name both files',
}

/** Variables that only give the stack's name and directory, and so are not secrets. */
const publicVariables = ['COMPOSE_PROJECT_NAME', 'PWD']

/** Throws `CliError` for invalid YAML. */
export function parseYaml(path: string, text: string, reading: Reading): YamlFile {
  return new YamlFile(reading.shown(path), text, note => reading.notes.add(note), dialect)
}

/** `only` limits the result to one key of the top level. */
export function valuesOf(file: YamlFile, scope: Scope, only?: string): Value {
  const convert = (given: unknown, key: string, at: unknown): Value => {
    const node = file.resolve(given)
    const tag = (['reset', 'override'] as const).find(one => isNode(node) && node.tag === `!${one}`)
    const origin = { scope, key, tag, place: file.where(at) }
    if (tag === 'reset') return new Value(null, origin)
    if (isScalar(node)) return scalarOf(node, origin)
    if (isSeq(node)) {
      const items = node.items.map(item => convert(item, key, item))
      return new Value(items, origin)
    }
    if (!isMap(node)) return new Value(null, origin)
    const entries = new Map<string, Value>()
    for (const [name, pair] of pairsOf(file, node)) {
      if (key === '' && (only === undefined ? isForeignExtension(name) : name !== only)) continue
      entries.set(name, convert(pair.value, key === '' ? name : `${key}.${name}`, pair.key))
    }
    return new Value(entries, origin)
  }
  return convert(file.root, '', file.root)
}

export function isForeignExtension(key: string): boolean {
  return key.startsWith('x-') && !/^x-fnd$/i.test(key)
}

function pairsOf(file: YamlFile, map: YAMLMap): Map<string, YAMLMap['items'][number]> {
  const own = new Map(map.items.map(one => [(file.resolve(one.key) as Scalar).source ?? '', one]))
  const merge = own.get('<<')
  if (merge === undefined) return own
  own.delete('<<')
  const source = file.resolve(merge.value)
  const merged = (isSeq(source) ? source.items : [source]).toReversed().flatMap(item => {
    const one = file.resolve(item)
    return isMap(one) ? [...pairsOf(file, one)] : file.fail(merge.key, '<< can merge only maps')
  })
  return new Map([...merged, ...own])
}

function scalarOf({ source = '', type, tag }: Scalar, origin: Origin): Value {
  if (type === 'PLAIN' && !tag?.endsWith(':str')) {
    if (/^(?:|~|null|Null|NULL)$/.test(source)) return new Value(null, origin)
    const typed = typedText(source)
    if (typed !== undefined) return new Value(typed, { ...origin, isTyped: true })
  }
  const { text, used, unset, errors } = interpolate(source, origin.scope.lookup)
  const variables = used.filter(name => !publicVariables.includes(name))
  const isTemplate = text !== source.replaceAll('$$', '$')
  const value = new Value(text, { ...origin, variables, isTemplate })
  for (const error of errors) value.refuse(error)
  for (const name of unset)
    origin.scope.reading.notes.add(`warning: ${origin.place}: ${name} is not set, so it is empty`)
  return value
}

/** Compose reads numbers and booleans, and prints them again: a container gets `1.10` as `1.1`. */
function typedText(source: string): string | undefined {
  if (/^(?:true|True|TRUE|false|False|FALSE)$/.test(source)) return source.toLowerCase()
  if (!/^[-+.\d]/.test(source) || source.length > 400) return undefined
  const digits = source.replaceAll('_', '')
  const [, sign, whole] = /^([-+]?)(0x[\da-f]+|0b[01]+|0o?[0-7]+|0|[1-9]\d*)$/i.exec(digits) ?? []
  if (whole !== undefined) {
    const value = BigInt(whole.replace(/^0(?=\d)/, '0o'))
    if (value < 2n ** 64n) return String(sign === '-' ? -value : value)
  }
  const number = Number(digits)
  if (!/^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:e[-+]?\d+)?$/i.test(digits) || !Number.isFinite(number))
    return undefined
  const isPlain = number === 0 || (Math.abs(number) >= 1e-4 && Math.abs(number) < 1e6)
  return isPlain ? String(number) : number.toExponential().replace(/(?<=e[-+])\d$/, '0$&')
}
