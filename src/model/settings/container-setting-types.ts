/** The value types of the settings that describe a service's container. Pure. */

import { serviceNameOf } from '../services/names.ts'
import { type SettingType, string } from './setting-types.ts'

export const storedLengthMax = 65_536
const itemsMax = 64

/** A value without a text form, and so without a flag. */
export function structure<T>(range: string, isValid: (value: unknown) => boolean): SettingType<T> {
  return {
    range,
    syntax: range,
    parse: () => undefined,
    check: value =>
      isValid(value) && JSON.stringify(value).length <= storedLengthMax
        ? undefined
        : `must be ${range}, in at most ${storedLengthMax} characters`,
    read: stored => stored,
  }
}

/** A list that is stored with commas. `readItem` returns undefined for an invalid item. */
export function listOf<T>(
  placeholder: string,
  items: string,
  readItem: (text: string) => T | undefined,
): SettingType<string, readonly T[]> {
  const read = (stored: string): T[] | undefined => {
    const all = stored.split(',').map(readItem)
    return all.length <= itemsMax && all.every(one => one !== undefined) ? all : undefined
  }
  return {
    ...string(placeholder, `up to ${itemsMax} ${items}`, stored => read(stored) !== undefined),
    isList: true,
    parse: text => {
      const stored = [...new Set(text.split(',').map(item => item.trim()))].join()
      return read(stored) && stored
    },
    read,
  }
}

/** Whether something can be mounted at this path of a container. */
export function isMountTarget(path: string): boolean {
  return (
    /^\/[^\p{Cc}:,]{1,255}$/u.test(path) &&
    !/\/\.{0,2}(?:\/|$)/.test(path) &&
    !/^\/(?:proc|sys|dev|\.fnd)(?:\/|$)/.test(path)
  )
}

export const argumentList = structure<readonly string[]>(
  'a list of strings',
  value => Array.isArray(value) && value.every(one => typeof one === 'string' && !/\0/.test(one)),
)

export const secretFileMap = structure<Readonly<Record<string, string>>>(
  'a map of absolute paths to the names of secrets',
  value =>
    value instanceof Object &&
    !Array.isArray(value) &&
    Object.keys(value).length <= itemsMax &&
    Object.entries(value).every(
      ([path, name]) => isMountTarget(path) && typeof name === 'string' && name !== '',
    ),
)

export const mountTargets = listOf('path', 'absolute paths', path =>
  isMountTarget(path) ? path : undefined,
)

/** The kernel has further options, but some of them would mount something else than memory. */
export function isTmpfsOption(text: string): boolean {
  return (
    /^(?:r[ow]|defaults|(?:no)?(?:exec|suid|dev|(?:dir|rel|strict)?atime))$/.test(text) ||
    /^(?:(?:size|nr_inodes|nr_blocks)=\d+[kmgt%]?|mode=0?[0-7]{1,4}|[ug]id=\d+)$/i.test(text)
  )
}

export const tmpfsOptionMap = structure<Readonly<Record<string, string>>>(
  'a map of absolute paths to options such as noexec,size=64m',
  value =>
    value instanceof Object &&
    !Array.isArray(value) &&
    Object.entries(value).every(
      ([path, options]) =>
        isMountTarget(path) &&
        typeof options === 'string' &&
        options.split(',').every(isTmpfsOption),
    ),
)

export const serviceNames = listOf('service', 'names of services', name =>
  /^[\w.~$&+:=@-]{1,255}$/.test(name) ? name : undefined,
)

/** Unlike the name of a service, an alias is set explicitly as a host name, so it may have dots. */
export const hostAliases = listOf('name', 'host names', name =>
  /^(?:\w[\w-]{0,62}\.){0,8}[^.]+$/.test(name) && serviceNameOf(name.split('.').at(-1) ?? '')
    ? name.toLowerCase()
    : undefined,
)

export interface NamedMount {
  readonly name: string
  readonly target: string
  readonly isReadOnly: boolean
}

export function mountText({ name, target, isReadOnly }: NamedMount): string {
  return `${name}:${target}${isReadOnly ? ':ro' : ''}`
}

export const namedMounts = listOf(
  'name:path',
  'mounts such as media:/srv/media or media:/srv/media:ro',
  (text): NamedMount | undefined => {
    const [, name, target = '', mode] = /^(\w[\w.-]{0,79}):([^:]+)(:ro)?$/.exec(text) ?? []
    if (name === undefined || !isMountTarget(target)) return undefined
    return { name, target, isReadOnly: mode !== undefined }
  },
)
