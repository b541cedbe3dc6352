/**
 * fnd's own settings of apps and functions. They live in `fnd.io/*` annotations, so that Fn's
 * tools carry them along without knowing them. This file knows their names, ranges and
 * defaults; values are compact JSON text, as in `Annotations`.
 */

import { createHash, timingSafeEqual } from 'node:crypto'
import { policyChecks } from '../../queue/policy.ts'
import { scheduleFault, schedulePrefix } from '../../queue/schedule.ts'
import { methodsSetting } from './methods.ts'
import type { Annotations } from './objects.ts'
import { type Pattern, patternFault, wholePattern } from './patterns.ts'

export const settingPrefix = 'fnd.io/'
/** The host name at which a trigger answers besides, and where there. */
export const hostSetting = 'fnd.io/host'
export const invokeKeySetting = 'fnd.io/invoke-key'
/** Which image a function was deployed with, whatever its tag says since. */
export const digestSetting = 'fnd.io/digest'
/** What reads show in place of an invoke key; written back, it leaves the key as it is. */
export const hiddenValue = '***'

const invokeKeyLengthMin = 16

/** What a function's annotations say; an absent setting leaves the default to the runner. */
export interface FnSettings {
  /** Calls that one instance takes at a time. */
  readonly concurrency?: number
  readonly instancesMin?: number
  readonly instancesMax?: number
  /** `none` cuts instances off from every network. */
  readonly network?: 'host' | 'none'
  /** How a container is spoken to. */
  readonly format?: (typeof formats)[number]
  /** Decides where the older formats of Fn and IronFunctions differ. */
  readonly dialect?: (typeof dialects)[number]
  /** When an image is fetched from its registry. */
  readonly pull?: (typeof pulls)[number]
  /** An idle container is paused after this time; Infinity: never. */
  readonly pauseAfterMs?: number
  /** `sha256:<hex>` of the image's manifest; of an image that no registry has, its id. */
  readonly digest?: string
}

/** What a trigger's annotations say. */
export interface TriggerSettings {
  /** Absent: all. */
  readonly methods?: readonly string[]
  readonly host?: { readonly name: string; readonly pattern: Pattern }
}

export type Dialect = (typeof dialects)[number]
export type RouteHeaders = Readonly<Record<string, readonly string[]>>

/** The fields of a route of API v1 that a function of v2 does not have. */
export interface RouteSettings {
  readonly path?: string
  readonly headers?: RouteHeaders
  readonly jwtKey?: string
  readonly milliCpus?: number
  readonly tmpMb?: number
  /** IronFunctions' `max_concurrency`, which does not limit the format `default`. */
  readonly hotInstancesMax?: number
}

export const dialectSetting = 'fnd.io/dialect'
export const routeSetting = 'fnd.io/route'
export const jwtKeySetting = 'fnd.io/jwt-key'
/** These may exceed the 512 bytes of an annotation, as they could in a route. */
export const longSettings: readonly string[] = [routeSetting, jwtKeySetting, 'fnd.io/headers']
export const milliCpusMax = 1_024_000

export const formats = ['http-stream', 'http', 'json', 'cloudevent', 'default'] as const
const dialects = ['fn', 'iron'] as const
const pulls = ['missing', 'always', 'never'] as const

type Check = (value: unknown) => string | undefined

const integerFrom =
  (min: number, max: number): Check =>
  value =>
    typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max
      ? undefined
      : `must be a whole number from ${min} to ${max}`

const oneOf =
  (...words: readonly string[]): Check =>
  value =>
    typeof value === 'string' && words.includes(value)
      ? undefined
      : `must be one of ${words.map(word => `"${word}"`).join(', ')}`

const digestForm: Check = value =>
  typeof value === 'string' && /^sha256:[0-9a-f]{64}$/.test(value)
    ? undefined
    : 'must be "sha256:" and 64 hex digits'

const invokeKey: Check = value =>
  typeof value === 'string' && value.length >= invokeKeyLengthMin
    ? undefined
    : `must be a string of at least ${invokeKeyLengthMin} characters`

const routePath: Check = value =>
  typeof value === 'string' && /^\/\P{Cc}{0,4095}$/u.test(value)
    ? undefined
    : 'must be a path of at most 4096 characters'

const jwtKey: Check = value =>
  typeof value === 'string' && value.length <= 4096
    ? undefined
    : 'must be a string of at most 4096 characters'

const headerMap: Check = value => {
  const isLine = (text: unknown) => typeof text === 'string' && !/\p{Cc}/u.test(text)
  const isHeader = ([name, values]: [string, unknown]) =>
    /^[\w!#$%&'*+.^`|~-]+$/.test(name) && Array.isArray(values) && values.every(isLine)
  const isMap = typeof value === 'object' && value !== null && !Array.isArray(value)
  return isMap && Object.entries(value).every(isHeader) && JSON.stringify(value).length <= 16_384
    ? undefined
    : 'must map header names to lists of one-line values, in at most 16384 characters'
}

const methodList: Check = value =>
  Array.isArray(value) && value.length > 0 && value.every(one => /^[A-Z]{1,20}$/.test(String(one)))
    ? undefined
    : 'must be a list of methods, as ["GET", "POST"]'

const hostName = /^(?=.{1,253}$)(?:[a-z\d](?:[a-z\d-]{0,61}[a-z\d])?\.)+[a-z](?:[a-z\d-]*[a-z\d])?$/

/** `shop.example`, or a part of it: `shop.example/api/*`. */
const hostAddress: Check = value => {
  const [, name = '', source = '/*'] = /^([^/]*)(\/.*)?$/.exec(String(value)) ?? []
  if (typeof value !== 'string' || !hostName.test(name)) {
    return 'must be a host name in small letters with a dot in it, as "shop.example"'
  }
  return patternFault(source)
}

const checks: Readonly<Record<'app' | 'fn' | 'trigger', ReadonlyMap<string, Check>>> = {
  app: new Map([
    [invokeKeySetting, invokeKey],
    [dialectSetting, oneOf(...dialects)],
  ]),
  fn: new Map([
    ['fnd.io/concurrency', integerFrom(1, 1000)],
    ['fnd.io/min-instances', integerFrom(0, 1000)],
    ['fnd.io/max-instances', integerFrom(1, 1000)],
    ['fnd.io/network', oneOf('host', 'none')],
    ['fnd.io/format', oneOf(...formats)],
    [dialectSetting, oneOf(...dialects)],
    [routeSetting, routePath],
    [jwtKeySetting, jwtKey],
    ['fnd.io/headers', headerMap],
    ['fnd.io/cpus', integerFrom(1, milliCpusMax)],
    ['fnd.io/tmpfs-size', integerFrom(1, 2 ** 20)],
    ['fnd.io/max-concurrency', integerFrom(1, 2 ** 31 - 1)],
    ['fnd.io/pull', oneOf(...pulls)],
    ['fnd.io/pause-after-ms', integerFrom(-1, 3_600_000)],
    [digestSetting, digestForm],
    ...policyChecks,
  ]),
  trigger: new Map([
    [methodsSetting, methodList],
    [hostSetting, hostAddress],
  ]),
}

/** What is wrong with one annotation that someone writes, or undefined. */
export function settingFault(
  kind: 'app' | 'fn' | 'trigger',
  key: string,
  text: string,
): string | undefined {
  if (!key.startsWith(settingPrefix)) return undefined
  if (kind === 'fn' && key.startsWith(schedulePrefix)) return scheduleFault(key, JSON.parse(text))
  const check = checks[kind].get(key)
  if (check === undefined) {
    const known = [...checks[kind].keys()].join(', ')
    return `is not a setting of this kind of object (known: ${known === '' ? 'none' : known})`
  }
  return check(JSON.parse(text))
}

/** What is wrong with the settings of a function taken together, or undefined. */
export function settingsFault(annotations: Annotations): string | undefined {
  const { instancesMin = 0, instancesMax = Infinity } = fnSettings(annotations)
  return instancesMin > instancesMax
    ? `fnd.io/min-instances (${instancesMin}) is above fnd.io/max-instances (${instancesMax})`
    : undefined
}

export function fnSettings(annotations: Annotations): FnSettings {
  const concurrency = annotations['fnd.io/concurrency']
  const min = annotations['fnd.io/min-instances']
  const max = annotations['fnd.io/max-instances']
  const network = annotations['fnd.io/network']
  const pauseText = annotations['fnd.io/pause-after-ms']
  const pause = pauseText === undefined ? undefined : Number(pauseText)
  const digest = annotations[digestSetting]
  return {
    ...(concurrency === undefined ? {} : { concurrency: Number(concurrency) }),
    ...(min === undefined ? {} : { instancesMin: Number(min) }),
    ...(max === undefined ? {} : { instancesMax: Number(max) }),
    ...(network === undefined ? {} : { network: network === '"none"' ? 'none' : 'host' }),
    ...wordSetting(annotations, 'format', formats),
    ...wordSetting(annotations, 'dialect', dialects),
    ...wordSetting(annotations, 'pull', pulls),
    ...(pause === undefined ? {} : { pauseAfterMs: pause < 0 ? Infinity : pause }),
    ...(digest === undefined ? {} : { digest: JSON.parse(digest) as string }),
  }
}

/** Calls read these, so they are parsed once for each version of a function. */
const parsedRoutes = new WeakMap<Annotations, RouteSettings>()

export function routeSettings(annotations: Annotations): RouteSettings {
  const known = parsedRoutes.get(annotations)
  if (known !== undefined) return known
  const read = (key: string) => JSON.parse(annotations[key] ?? 'null') ?? undefined
  const settings = {
    path: read(routeSetting),
    headers: read('fnd.io/headers'),
    jwtKey: read(jwtKeySetting),
    milliCpus: read('fnd.io/cpus'),
    tmpMb: read('fnd.io/tmpfs-size'),
    hotInstancesMax: read('fnd.io/max-concurrency'),
  }
  parsedRoutes.set(annotations, settings)
  return settings
}

const noTriggerSettings: TriggerSettings = {}

export function triggerSettings(annotations: Annotations): TriggerSettings {
  const methods = annotations[methodsSetting]
  const host = annotations[hostSetting]
  if (methods === undefined && host === undefined) return noTriggerSettings
  return {
    ...(methods === undefined ? {} : { methods: JSON.parse(methods) as string[] }),
    ...(host === undefined ? {} : { host: hostFrom(JSON.parse(host) as string) }),
  }
}

function hostFrom(text: string): NonNullable<TriggerSettings['host']> {
  const slash = text.indexOf('/')
  if (slash < 0) return { name: text, pattern: wholePattern('/*') }
  return { name: text.slice(0, slash), pattern: wholePattern(text.slice(slash)) }
}

function wordSetting<N extends string, W extends string>(
  annotations: Annotations,
  name: N,
  words: readonly W[],
): { readonly [K in N]?: W } {
  const text = annotations[`${settingPrefix}${name}`]
  const word = words.find(one => text === JSON.stringify(one))
  return (word === undefined ? {} : { [name]: word }) as { readonly [K in N]?: W }
}

function digest(key: string): Buffer {
  return createHash('sha256').update(key).digest()
}

/** The stored form of an invoke key: its SHA-256, so that a copy of the state opens nothing. */
export function storedInvokeKey(key: string): string {
  return JSON.stringify(`sha256:${digest(key).toString('hex')}`)
}

export function asksForInvokeKey(appAnnotations: Annotations): boolean {
  return Object.hasOwn(appAnnotations, invokeKeySetting)
}

/** Whether `presented` opens the app. True for every caller of an app that asks for no key. */
export function isInvokeKeyRight(appAnnotations: Annotations, presented: string | null): boolean {
  const stored = appAnnotations[invokeKeySetting]
  if (stored === undefined) return true
  if (presented === null) return false
  const expected = Buffer.from(stored.slice('"sha256:'.length, -1), 'hex')
  return expected.length === 32 && timingSafeEqual(expected, digest(presented))
}
