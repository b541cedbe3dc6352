/** Maps a route of API v1 to a function and an HTTP trigger. Pure. */

import { FndError } from '../../base/errors.ts'
import type { AppInput, FnInput } from '../inputs.ts'
import { milliCpusMax } from '../settings/sections/instance.ts'
import { parseMilliCores } from '../settings/setting-types.ts'
import type { Dialect, RouteHeaders } from '../settings/settings.ts'

/** A route as clients write it. Zero and `''` mean "not given", as in Go. */
export interface RouteInput {
  readonly path?: string
  readonly image?: string
  readonly memory?: number
  readonly type?: string
  readonly format?: string
  readonly timeout?: number
  readonly idle_timeout?: number
  readonly headers?: RouteHeaders
  readonly config?: Readonly<Record<string, string>>
  readonly cpus?: string
  readonly tmpfs_size?: number
  readonly max_concurrency?: number
  readonly jwt_key?: string
  /** Stored on the trigger, where fnd's own settings use none of the 100 keys allowed. */
  readonly annotations?: Readonly<Record<string, unknown>>
}

/** An app in the fields of API v2. `dialect` is given for a new app. */
export function appFieldsOf(app: AppInput, dialect?: Dialect): AppInput {
  const { annotations, syslog_url: url } = app
  return {
    ...app,
    ...(url && { syslog_url: url.replace(/^tls:/, 'tcp+tls:') }),
    ...(dialect === 'iron' && { annotations: { ...annotations, 'fnd.io/dialect': dialect } }),
  }
}

/** The function behind a new route, in the fields of API v2. */
export function fnFieldsOf(route: RouteInput, dialect: Dialect): FnInput {
  const format = route.format || (route.image?.startsWith('bundle:') ? 'http-stream' : 'default')
  const max_concurrency = route.max_concurrency || (dialect === 'iron' ? 1 : 0)
  const fields = fnChangesOf({ ...route, format, max_concurrency })
  return {
    ...fields,
    annotations: withoutEmpty({ ...fields.annotations, 'fnd.io/dialect': dialect }),
  }
}

/** The given fields of a route as an update of its function; `''` deletes an annotation. */
export function fnChangesOf(route: RouteInput): FnInput {
  const { image, memory, timeout, idle_timeout, config, type, headers } = route
  const annotations = withoutEmpty<Record<string, unknown>>({
    'fnd.io/route': route.path,
    'fnd.io/format': route.format,
    'fnd.io/cpus': milliCpusOf(route.cpus ?? ''),
    'fnd.io/tmpfs-size': route.tmpfs_size,
    'fnd.io/max-concurrency': route.max_concurrency,
    'fnd.io/jwt-key': route.jwt_key,
  })
  if (type) annotations['fnd.io/async'] = type === 'async' ? true : ''
  if (headers) annotations['fnd.io/headers'] = Object.keys(headers).length > 0 ? headers : ''
  return { ...withoutEmpty({ image, memory, timeout, idle_timeout, config }), annotations }
}

function withoutEmpty<T extends object>(fields: T) {
  const entries = Object.entries(fields).filter(([, value]) => value)
  return Object.fromEntries(entries) as { [K in keyof T]?: NonNullable<T[K]> }
}

function milliCpusOf(text: string): number {
  const value = parseMilliCores(text)
  if (value >= 0 && value <= milliCpusMax) return value
  throw new FndError('invalid-field', {
    field: 'cpus',
    message:
      'Cpus is invalid. Value should be either between [0.000 and 1024.000] or [0m and 1024000m] milliCPU units',
  })
}

const namedWildcard = /(?<=\/\*)[A-Za-z_]\w*$/

/** The trigger's source for a route's path: triggers do not name their wildcard. */
export function sourceOf(path: string): string {
  return path.replace(namedWildcard, '')
}

/** `rest` for `/files/*rest`. */
export function wildcardOf(path: string): string | undefined {
  return namedWildcard.exec(path)?.[0]
}

/** Derives a valid function or trigger name from a path, with a number if it is taken. */
export function nameOf(path: string, isTaken?: (name: string) => boolean): string {
  const words = path.match(/[\w-]+/g) ?? ['root']
  const stem = words.join('-').slice(0, 200)
  let name = stem
  for (let count = 2; isTaken?.(name); count++) name = `${stem}-${count}`
  return name
}

/** A path without empty segments or a trailing slash, as both old servers looked routes up. */
export function cleanPath(path: string): string {
  return `/${path}`.replace(/\/{2,}/g, '/').replace(/(?<=.)\/$/, '')
}
