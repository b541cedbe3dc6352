/** The value types of function settings: how each is written, validated and read. Pure. */

import { parseDuration, parseMilliseconds, parseSeconds } from '../../base/parse/duration.ts'
import { mebibyte, parseSize } from '../../base/parse/size.ts'
import { knownMethods } from '../routing/methods.ts'

/** Returns why a value is invalid, as the rest of a sentence ("must be ..."), or undefined. */
export type Check = (value: unknown) => string | undefined

/** `Stored` is the JSON value in the API and in the store; `Value` is what the server uses. */
export interface SettingType<Stored, Value = Stored> {
  /** The name of the flag's argument. Absent for a switch. */
  readonly placeholder?: string
  /** The valid values, for the reference page. */
  readonly range: string
  /** The texts that `parse` accepts, for error messages. */
  readonly syntax: string
  readonly choices?: readonly string[]
  readonly min?: number
  /** Set if the text is a list with commas, so that a repeated flag adds to it. */
  readonly isList?: true
  /** Converts the text of a flag or YAML field. The server checks the range. */
  parse(text: string): Stored | undefined
  readonly check: Check
  read(stored: Stored): Value | undefined
}

export function integer(min: number, max: number): SettingType<number> {
  return {
    placeholder: 'count',
    range: `${min} to ${max}`,
    syntax: 'a whole number',
    min,
    parse: text => (/^-?\d{1,15}$/.test(text) ? Number(text) : undefined),
    check: value =>
      typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max
        ? undefined
        : `must be a whole number from ${min} to ${max}`,
    read: stored => stored,
  }
}

/** A size that is stored as a number of MiB. */
export function mebibytes(min: number, max: number): SettingType<number> {
  return {
    ...integer(min, max),
    placeholder: 'size',
    range: `${min} to ${max} MiB`,
    syntax: 'a whole number of MiB, such as 256 or 1GiB',
    parse: text => parseSize(text, mebibyte),
  }
}

/** `100m` and `0.1` are both 100. NaN if it is neither. */
export function parseMilliCores(text: string): number {
  const millis = /^\s*(\d+)m\s*$/.exec(text)?.[1]
  return millis === undefined ? Math.round(Number(text) * 1000) : Number(millis)
}

/** A number of cores that is stored in thousandths. */
export function milliCores(max: number): SettingType<number> {
  return {
    ...integer(1, max),
    placeholder: 'cores',
    range: `0.001 to ${max / 1000}`,
    syntax: `a number of cores from 0.001 to ${max / 1000}, such as 0.5 or 500m`,
    parse: text => {
      const value = parseMilliCores(text)
      return value >= 1 && value <= max ? value : undefined
    },
  }
}

/** A duration that is stored as a number of seconds. */
export function seconds(min: number, max: number): SettingType<number> {
  return {
    ...integer(min, max),
    placeholder: 'duration',
    range: `${min} to ${max} s`,
    syntax: 'a whole number of seconds, such as 90 or 1m30s',
    parse: parseSeconds,
  }
}

/** A duration that is stored as a number of milliseconds. -1 means never, and reads as Infinity. */
export function millisecondsOrNever(max: number): SettingType<number> {
  return {
    ...integer(-1, max),
    placeholder: 'duration',
    range: `-1 to ${max} ms`,
    syntax: 'a whole number of milliseconds, such as 500 or 1m30s',
    parse: parseMilliseconds,
    read: stored => (stored < 0 ? Number.POSITIVE_INFINITY : stored),
  }
}

/** A duration that is stored as it was written, and read in milliseconds. */
export function duration(min: string, max: string): SettingType<string, number> {
  return {
    placeholder: 'duration',
    range: `\`${min}\` to \`${max}\``,
    syntax: 'a number of seconds, or a duration such as 1h30m',
    parse: text => (parseDuration(text) === undefined ? undefined : text),
    check: value => {
      const [valueMs = -1, minMs = 0, maxMs = 0] = [value, min, max].map(parseDuration)
      return valueMs >= minMs && valueMs <= maxMs
        ? undefined
        : `must be a duration from "${min}" to "${max}"`
    },
    read: parseDuration,
  }
}

export function oneOf<const Word extends string>(
  placeholder: string,
  words: readonly Word[],
): SettingType<Word> {
  const find = (value: unknown) => words.find(word => word === value)
  const quoted = words.map(word => `"${word}"`).join(', ')
  return {
    placeholder,
    range: words.map(word => `\`${word}\``).join(', '),
    syntax: `one of ${words.join(', ')}`,
    choices: words,
    parse: text => find(text.toLowerCase()),
    check: value => (find(value) === undefined ? `must be one of ${quoted}` : undefined),
    read: find,
  }
}

export const boolean: SettingType<boolean> = {
  range: '`true`, `false`',
  syntax: 'true or false',
  parse: text =>
    /^(true|yes)$/i.test(text) ? true : /^(false|no)$/i.test(text) ? false : undefined,
  check: value => (typeof value === 'boolean' ? undefined : 'must be true or false'),
  read: stored => stored,
}

/** A string that satisfies `isValid`. `range` completes the sentence "must be ...". */
export function string(
  placeholder: string,
  range: string,
  isValid: (text: string) => boolean,
): SettingType<string> {
  return {
    placeholder,
    range,
    syntax: range,
    parse: text => text,
    check: value => (typeof value === 'string' && isValid(value) ? undefined : `must be ${range}`),
    read: stored => stored,
  }
}

export function isHttpUrl(text: string): boolean {
  return /^https?:\/\/[!-~]+$/.test(text) && URL.canParse(text)
}

/** Where the outcome of a queued call is sent. */
export const destination = string(
  'fn-or-url',
  'a function, as "name" or "app/name", or an http or https URL',
  text => isHttpUrl(text) || /^([\w-]+\/)?[\w.~$&+:=@-]+$/.test(text),
)

const periodsMs: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000 }

export interface Rate {
  readonly count: number
  readonly periodMs: number
}

function parseRate(text: string): Rate | undefined {
  const [, count, unit = ''] = /^([1-9]\d{0,5})\/([smh])$/.exec(text) ?? []
  return count ? { count: Number(count), periodMs: periodsMs[unit] as number } : undefined
}

function intervalMsOf(text: string): number | undefined {
  const parsed = parseRate(text)
  return parsed && parsed.periodMs / parsed.count
}

/** Stored as it is written, `10/s`, and read as the milliseconds between two events. */
export const rate: SettingType<string, number> = {
  ...string(
    'rate',
    'a count from 1 to 999999 per second, minute or hour, as in 10/s, 600/m or 50/h',
    text => intervalMsOf(text) !== undefined,
  ),
  read: intervalMsOf,
}

/** Like `rate`, but it keeps the count, which may be used in one burst. */
export const countPerPeriod: SettingType<string, Rate> = { ...rate, read: parseRate }

/** What tells callers apart. A header's name is in lower case. */
export type CallerKind = 'address' | 'token' | { readonly header: string }

export const callerKind: SettingType<string, CallerKind> = {
  ...string('caller', 'address, token, or a header as in header:X-Api-Key', text =>
    /^(address|token|header:[\w-]{1,64})$/.test(text),
  ),
  read: stored =>
    stored === 'address' || stored === 'token'
      ? stored
      : { header: stored.slice('header:'.length).toLowerCase() },
}

/** Stored as it is written: `POST,PUT`. */
export const methodNames: SettingType<string, readonly string[]> = {
  ...string('methods', 'HTTP methods in upper case, as in POST,PUT', text =>
    text.split(/, ?/).every(name => knownMethods.has(name)),
  ),
  isList: true,
  read: stored => stored.split(/, ?/),
}

export type RouteHeaders = Readonly<Record<string, readonly string[]>>

export const headerMap: SettingType<RouteHeaders> = {
  range: 'a map such as `{"X-Frame-Options": ["deny"]}`, at most 16384 characters',
  syntax: 'a map of header names to lists of values',
  // A map has no text form.
  parse: () => undefined,
  check: value => {
    const isLine = (text: unknown) => typeof text === 'string' && !/\p{Cc}/u.test(text)
    const isHeader = ([name, values]: [string, unknown]) =>
      /^[\w!#$%&'*+.^`|~-]+$/.test(name) && Array.isArray(values) && values.every(isLine)
    const isMap = typeof value === 'object' && value !== null && !Array.isArray(value)
    return isMap && Object.entries(value).every(isHeader) && JSON.stringify(value).length <= 16_384
      ? undefined
      : 'must map header names to lists of one-line values, in at most 16384 characters'
  },
  read: stored => stored,
}

export const commandMap: SettingType<Readonly<Record<string, string>>> = {
  range: 'a map such as `{"web": "", "worker": "node jobs.js"}`, at most 16384 characters',
  syntax: 'a map of process types to commands',
  parse: () => undefined,
  check: value => {
    const isCommand = ([type, line]: [string, unknown]) =>
      /^[\w-]{1,64}$/.test(type) && typeof line === 'string' && !line.includes('\0')
    const entries = value instanceof Object && !Array.isArray(value) ? Object.entries(value) : []
    return entries.length > 0 && entries.every(isCommand) && JSON.stringify(value).length <= 16_384
      ? undefined
      : 'must map at least one process type to a command, in at most 16384 characters'
  },
  read: stored => stored,
}

export type ProcessCounts = ReadonlyMap<string, number>

/** `web` scales with its requests, and `release` runs once in each deploy. */
export function isKeptRunning(type: string): boolean {
  return type !== 'web' && type !== 'release'
}

const processesMax = 1000

function parseProcessCounts(text: unknown): ProcessCounts | undefined {
  if (typeof text !== 'string') return undefined
  const counts = new Map<string, number>()
  for (const pair of text.split(',')) {
    const [, type, count] = /^\s*([\w-]{1,64})=(\d+)\s*$/.exec(pair) ?? []
    if (type === undefined || !isKeptRunning(type) || Number(count) > processesMax) return undefined
    counts.set(type, Number(count))
  }
  return counts
}

/** Stored as it is written: `worker=3,clock=0`. */
export const processCounts: SettingType<string, ProcessCounts> = {
  ...string(
    'counts',
    `counts from 0 to ${processesMax} of types other than web and release, as in worker=3,clock=0`,
    text => parseProcessCounts(text) !== undefined,
  ),
  isList: true,
  read: parseProcessCounts,
}

const volumesMax = 8

function areVolumePaths(text: string): boolean {
  const paths = text.split(',')
  const isValid = (path: string, at: number) =>
    /^\/?[\w.@+-]+(\/[\w.@+-]+)*$/.test(path) &&
    path.length <= 80 &&
    !/(^|\/)\.\.?(\/|$)|^\/(proc|sys|dev|\.fnd|tmp\/iofs)(\/|$)|^\/tmp$/.test(path) &&
    !paths.some((other, index) => index !== at && `${path}/`.startsWith(`${other}/`))
  return paths.length <= volumesMax && paths.every(isValid)
}

/** Stored as `data,/var/lib/app`. */
export const volumePaths: SettingType<string, readonly string[]> = {
  ...string(
    'path',
    `up to ${volumesMax} volumes such as data or /data, none inside another, without .. or spaces`,
    areVolumePaths,
  ),
  isList: true,
  parse: text => {
    const paths = text.split(',').map(path => path.trim().replace(/^\.\/|\/+$/g, ''))
    const stored = [...new Set(paths)].join()
    return areVolumePaths(stored) ? stored : undefined
  },
  read: stored => (areVolumePaths(stored) ? stored.split(',') : undefined),
}

const tcpPortsMax = 16

function areTcpPorts(stored: string): boolean {
  const ports = stored.split(',')
  const isPort = (text: string) => /^[1-9]\d*$/.test(text) && Number(text) < 2 ** 16
  return ports.length <= tcpPortsMax && ports.every(isPort) && new Set(ports).size === ports.length
}

/** Stored as `5432,6432`. */
export const tcpPorts: SettingType<string, readonly number[]> = {
  ...string('port', `up to ${tcpPortsMax} ports from 1 to 65535`, areTcpPorts),
  isList: true,
  parse: text => {
    const stored = [...new Set(text.split(',').map(port => port.trim()))].join()
    return areTcpPorts(stored) ? stored : undefined
  },
  read: stored => (areTcpPorts(stored) ? stored.split(',').map(Number) : undefined),
}

export const bundleHash = string('hash', '"sha256-" and 64 hex digits', text =>
  /^sha256-[0-9a-f]{64}$/.test(text),
)
