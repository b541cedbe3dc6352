/** Reads func.yaml and app.yaml into typed values. Every error names its file, line and field. */

import { isAlias, isMap, isScalar, isSeq } from 'yaml'
import { parseExact, stringifyExact } from '../../base/parse/json-text.ts'
import { isApiField } from '../../model/settings/function-settings.ts'
import { placeOf, protectionAskedBy } from '../../model/settings/protective.ts'
import { annotationKeyOf, type Setting, type StoredValue } from '../../model/settings/setting.ts'
import { parseSetting } from '../../model/settings/setting-texts.ts'
import { settingError } from '../../model/settings/settings.ts'
import { readTextFile } from '../env-file.ts'
import { Removal } from './stages.ts'
import { adviceForField } from './unknown-fields.ts'
import { hasForeignVariable, hasVariable } from './variables.ts'
import { YamlFile } from './yaml-file.ts'

/** A YAML node with its file and its field name, for error messages. */
interface YamlValue {
  readonly file: YamlFile
  readonly node: unknown
  readonly field: string
  /** Set where the value is merged over inherited ones, so that `null` removes. */
  readonly isStage?: boolean
  /** The node was reached through an alias. */
  readonly isAlias?: boolean
}

export type Reader<T> = (yaml: YamlValue) => T

export function readDocument<T>(path: string, reader: Reader<T>, warn: (text: string) => void): T {
  const file = new YamlFile(path, readTextFile(path), warn)
  return reader({ file, node: file.root, field: '' })
}

export function fail({ file, node, field }: YamlValue, reason: string): never {
  return file.fail(node, `${field || 'the file'} ${reason}`)
}

function warn({ file, node, field }: YamlValue, text: string): void {
  file.warn(node, `${field} ${text}`)
}

function child(yaml: YamlValue, key: string, node: unknown): YamlValue {
  const field = yaml.field === '' ? key : `${yaml.field}.${key}`
  return { ...yaml, node: yaml.file.resolve(node), field, isAlias: isAlias(node) }
}

function isEmpty({ node }: YamlValue): boolean {
  return node === null || (isScalar(node) && node.value === null)
}

/** `null` or `~`, as opposed to nothing at all. */
function isNull(yaml: YamlValue): boolean {
  return isEmpty(yaml) && verbatim(yaml) !== ''
}

function entries(yaml: YamlValue): [string, YamlValue][] {
  if (isEmpty(yaml)) return []
  if (!isMap(yaml.node)) fail(yaml, 'must be a map of names to values')
  const own = new Map<string, YamlValue>()
  for (const { key, value } of yaml.node.items) {
    const name = verbatim(child(yaml, '', key))
    own.set(name, child(yaml, name, value))
  }
  const merge = own.get('<<')
  own.delete('<<')
  const merged = merge === undefined ? [] : items(merge).map(entries)
  return [...new Map([...merged.reverse().flat(), ...own])]
}

function items(yaml: YamlValue): YamlValue[] {
  return isSeq(yaml.node) ? yaml.node.items.map((node, at) => child(yaml, `${at}`, node)) : [yaml]
}

export function namesOf(yaml: YamlValue): string[] {
  return entries(yaml).map(([name]) => name)
}

/** Returns the scalar as it was written, so that `1.10` and `007` are not changed. */
export function verbatim(yaml: YamlValue): string {
  if (yaml.node === null) return ''
  if (isScalar(yaml.node)) return yaml.node.source ?? ''
  return fail(yaml, 'must be a single value; put text that begins with { or [ in quotes')
}

/** Text in which variables are not replaced. */
export function text(yaml: YamlValue): string {
  const written = verbatim(yaml)
  if (written.includes('${') && hasVariable(written)) {
    const places = "config, annotations, build_args, jwt_key and a schedule's headers"
    warn(yaml, `is used as written; variables are replaced only in the values of ${places}`)
  }
  return written
}

/** Text in which `expandVariables` will replace variables. */
export function template(yaml: YamlValue): string {
  const written = verbatim(yaml)
  if (isNull(yaml)) warn(yaml, `is the text "${written}"; quote that, or write "" for no text`)
  if (hasForeignVariable(written)) {
    warn(yaml, `has a $\{…} that is used as written; fnd replaces $\{NAME} and $\{NAME:-default}`)
  }
  return written
}

export function whole(yaml: YamlValue): number {
  const written = text(yaml)
  return /^-?\d{1,15}$/.test(written) ? Number(written) : fail(yaml, 'must be a whole number')
}

export function flag(yaml: YamlValue): boolean {
  return ['true', 'yes'].includes(oneOf('true', 'false', 'yes', 'no')(yaml))
}

export function oneOf<const T extends string>(...words: T[]): Reader<T> {
  return yaml =>
    words.find(word => word === verbatim(yaml).toLowerCase()) ??
    fail(yaml, `must be ${words.join(' or ')}`)
}

/** Reads a row of the function settings table. */
export function setting<S extends Setting>(row: S): Reader<StoredValue<S>> {
  const isTimeout = isApiField(row) && row.type.placeholder === 'duration'
  return yaml => {
    // IronFunctions wrote the timeouts in func.json as nanoseconds.
    const given = isTimeout ? text(yaml).replace(/^(\d+)0{9}$/, '$1') : text(yaml)
    const value = parseSetting(row, given) ?? fail(yaml, `must be ${row.type.syntax}`)
    const error = rangeErrorOf(row, value)
    return error === undefined ? (value as StoredValue<S>) : fail(yaml, error)
  }
}

/** An empty value removes a setting, and in Fn's files a limit of 0 stands for the default. */
function rangeErrorOf(row: Setting, value: unknown): string | undefined {
  if (isApiField(row)) return value === 0 ? undefined : row.type.check(value)
  return value === '' ? undefined : settingError('fn', annotationKeyOf(row), JSON.stringify(value))
}

/** Fails with the reason that `errorOf` finds in the value. */
export function checked<T>(
  reader: Reader<T>,
  errorOf: (value: T, yaml: YamlValue) => string | undefined,
): Reader<T> {
  return yaml => {
    const value = reader(yaml)
    const error = errorOf(value, yaml)
    return error === undefined ? value : fail(yaml, error)
  }
}

/** Reads a map as the text `a=1,b=2`, and a single value as `otherwise` does. */
export function pairs(otherwise: Reader<string>): Reader<string> {
  return yaml =>
    isMap(yaml.node) || isSeq(yaml.node)
      ? entries(yaml)
          .map(([key, one]) => `${key}=${whole(one)}`)
          .join()
      : otherwise(yaml)
}

/** Reads any value, and its strings with `string`. Numbers keep their digits. */
export function json(string: Reader<string>): Reader<unknown> {
  const read: Reader<unknown> = given => {
    const yaml = { ...given, isStage: false }
    if (isMap(yaml.node)) return map(read)(yaml)
    if (isSeq(yaml.node)) return list(read)(yaml)
    const value = isScalar(yaml.node) ? yaml.node.value : null
    if (typeof value === 'number') {
      const number = exactNumber(yaml)
      if (/^(?:\+|-?0[\dxo])/.test(verbatim(yaml))) {
        warn(
          yaml,
          `is read as the number ${stringifyExact(number)}; quote it to keep it as written`,
        )
      }
      return number
    }
    return value === null || typeof value === 'boolean' ? value : string(yaml)
  }
  return read
}

/** Variables are replaced in an annotation that is text, and not within one that is a structure. */
export function annotation(yaml: YamlValue): unknown {
  return json(isScalar(yaml.node) ? template : text)(yaml)
}

function exactNumber(yaml: YamlValue): unknown {
  const written = verbatim(yaml)
  // YAML also has hexadecimal and octal numbers, `+1`, `007`, `.5` and `5.`.
  if (/^0[xo]/.test(written)) return parseExact(String(BigInt(written)))
  const digits = written
    .replace(/^\+?(-?)0*(?=\d)/, '$1')
    .replace(/^\+?(-?)\./, '$10.')
    .replace(/\.(?!\d)/, '')
  const isNumber = /^-?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(digits)
  return isNumber ? parseExact(digits) : fail(yaml, 'is no number in JSON; put it in quotes')
}

/** A single item counts as a list of one. */
export function list<T>(item: Reader<T>): Reader<T[]> {
  return yaml => items({ ...yaml, isStage: false }).map(item)
}

/** For a field that other tools write as a map, such as `depends_on`. */
export function textList(item: Reader<string>): Reader<string[]> {
  return yaml => (isMap(yaml.node) ? fail(yaml, 'must be a list, as in [a, b]') : list(item)(yaml))
}

/** Reads a single value with `short`, and a list or a map with `long`. */
export function shortOrLong<T>(short: Reader<T>, long: Reader<T>): Reader<T> {
  return yaml => (isScalar(yaml.node) ? short : long)(yaml)
}

export function map<T>(value: Reader<T>): Reader<Record<string, T>> {
  return yaml =>
    Object.fromEntries(
      entries(yaml).map(([key, one]) => [key, (removalOf(one) as T | undefined) ?? value(one)]),
    )
}

/** Reads a map of stages, in which `null` removes what would be inherited. */
export function stages<T>(stage: Reader<T>): Reader<Record<string, T>> {
  return yaml =>
    Object.fromEntries(entries(yaml).map(([name, one]) => [name, stage({ ...one, isStage: true })]))
}

function removalOf(yaml: YamlValue, key?: string): Removal | undefined {
  if (!yaml.isStage) return undefined
  const removal = (rest?: object) =>
    new Removal(rest, () => warn(yaml, 'removes nothing; check its name'))
  // `schedules: {}` means none everywhere. Without these fields, a deploy would add its defaults.
  if (key === 'schedules' && entries(yaml).length === 0) return removal({})
  if (!isNull(yaml)) return undefined
  return removal(key === 'triggers' ? [] : undefined)
}

/** Fails if an unknown field, or one within it, is meant to protect something. */
function refuseProtective(key: string, yaml: YamlValue, isNested = false): void {
  // An anchor's value is read where its aliases are.
  if (!yaml.isAlias && yaml.file.isAliased(yaml.node)) return
  const value = isScalar(yaml.node) || isEmpty(yaml) ? verbatim(yaml) : 'a structure'
  const name = protectionAskedBy(key, value, isNested ? 0 : undefined)
  // The sections of other tools use these words too.
  const isForeign = isNested && ['network', 'exclude', 'methods'].includes(name ?? '')
  if (name !== undefined && !isForeign) {
    const example = name === 'private' ? 'private: true' : name
    fail(yaml, `would be ignored, and protect nothing; write ${example} ${placeOf(name)}`)
  }
  if (isMap(yaml.node)) for (const [inner, one] of entries(yaml)) refuseProtective(inner, one, true)
  if (isSeq(yaml.node)) for (const one of items(yaml)) refuseProtective('', one, true)
}

/** Reads a map whose keys are the user's. `private: true` in it is probably indented too far. */
export function ownMap<T>(value: Reader<T>): Reader<Record<string, T>> {
  return yaml => {
    const [, stray] = entries(yaml).find(([key]) => key === 'private') ?? []
    if (stray !== undefined && isScalar(stray.node) && stray.node.value === true) {
      const fix = 'write private: true directly in the function, or quote "true" to keep it here'
      fail(stray, `does not make a function private; ${fix}`)
    }
    return map(value)(yaml)
  }
}

function ignore(key: string, yaml: YamlValue, advice: string | undefined): void {
  refuseProtective(key, yaml)
  warn(yaml, advice === undefined ? 'is ignored' : `is ignored; ${advice}`)
}

export type Readers = Readonly<Record<string, Reader<unknown>>>
type Values<R extends Readers> = { readonly [K in keyof R]: ReturnType<R[K]> }

/**
 * Reads a map with known fields. An unknown field is only a warning, because Fn's tools write some
 * that fnd does not use, unless it is meant to protect something. The field `main` is required,
 * and a scalar is shorthand for it.
 */
export function fields<R extends Readers, Main extends keyof R & string = never>(
  readers: R,
  main?: Main,
  adviceForOther?: (key: string) => string | undefined,
): Reader<Partial<Values<R>> & Pick<Values<R>, NoInfer<Main>>> {
  return yaml => {
    const values: Record<string, unknown> = {}
    const given =
      main !== undefined && isScalar(yaml.node) ? [[main, yaml] as const] : entries(yaml)
    for (const [key, one] of given) {
      const removal = key === main ? undefined : removalOf(one, key)
      if (removal === undefined && isEmpty(one)) {
        if (key === 'private' || key === 'jwt_key')
          fail(one, 'has no value, and would protect nothing; give it one, or remove it')
        continue
      }
      if (Object.hasOwn(readers, key)) values[key] = removal ?? readers[key]?.(one)
      else ignore(key, one, adviceForField(key, Object.keys(readers)) ?? adviceForOther?.(key))
    }
    if (main !== undefined && values[main] === undefined) fail(yaml, `needs ${main}`)
    return values as Values<R>
  }
}
