/** Finds the apps that a request concerns. */
import { parseQuery } from 'elysia/parse-query'
import type { ErrorCode } from '../../base/errors.ts'
import { idFrom, queryOf } from '../../http/url.ts'
import type { Reads } from '../../store/state/state.ts'

/** What a value identifies: `name` is an app's name, and the others are ids. */
type Kind = 'name' | 'app' | 'fn' | 'trigger' | 'call'

interface Field {
  readonly place: 'params' | 'query' | 'body'
  readonly name: string
  readonly kind: Kind
}

/** A token for one app must own everything that these fields name, where they are given. */
export type Scope = readonly (Field | 'all-apps')[]

export const inPath = (name: string, kind: Kind): Scope => [{ place: 'params', name, kind }]
export const inQuery = (name: string, kind: Kind): Scope => [{ place: 'query', name, kind }]
export const inBody = (name: string, kind: Kind): Scope => [{ place: 'body', name, kind }]

/** The route shows or changes every app, so a token for one app is refused. */
export const allApps: Scope = ['all-apps']
/** The route reveals nothing about any app. */
export const noApp: Scope = []
/** The handler leaves out what does not belong to `AdminRequest.app`. */
export const limitedByHandler: Scope = []
/** The handler reads the body itself. `AdminRequest.propose` checks every change in any case. */
export const namedByChange: Scope = []

export interface RequestParts {
  readonly request: Request
  readonly params?: unknown
  readonly body?: unknown
}

export interface Reference {
  readonly kind: Kind
  readonly value: string
}

export function referencesOf(scope: Scope, parts: RequestParts): Reference[] {
  return scope.flatMap(field =>
    typeof field === 'string'
      ? []
      : valuesOf(field, parts).map(value => ({ kind: field.kind, value })),
  )
}

function valuesOf({ place, name, kind }: Field, parts: RequestParts): string[] {
  const { url } = parts.request
  const query = url.includes('?') ? url.slice(url.indexOf('?') + 1) : ''
  const value: unknown = Object(place === 'query' ? parseQuery(query) : parts[place])[name]
  // Elysia gives null for a parameter that is not valid percent-encoding.
  if (place === 'params') return [typeof value === 'string' ? value : '']
  if (place === 'body') return typeof value === 'string' && value !== '' ? [value] : []
  // Some handlers read the first value of a repeated parameter, and others the last.
  const all = [...new URLSearchParams(queryOf(url)).getAll(name), value ?? []].flat()
  const texts = all.map(String).filter(text => text !== '')
  return [...new Set(kind === 'fn' ? texts.flatMap(text => text.split(',')) : texts)]
}

export interface Owners {
  readonly state: Pick<Reads, 'app' | 'fn' | 'trigger' | 'deletedFn'>
  /** The id of the function that a queued call belongs to. */
  readonly fnOfCall: (callId: string) => string | undefined
}

export interface Target {
  /** The app's name. */
  readonly app: string
  /** The name of something in the app; `''` for the app itself. */
  readonly object: string
}

export const notFoundCodes: Readonly<Record<Kind, ErrorCode>> = {
  name: 'app-not-found',
  app: 'app-not-found',
  fn: 'fn-not-found',
  trigger: 'trigger-not-found',
  call: 'call-not-found',
}

/** Undefined if the object is not known. */
export function targetOf(owners: Owners, { kind, value }: Reference): Target | undefined {
  if (kind === 'name') return { app: value, object: '' }
  const { state, fnOfCall } = owners
  const id = idFrom(value)
  const within = (appId: string, object: string) => {
    const app = state.app(appId)
    return app && { app: app.name, object }
  }
  if (kind === 'app') return within(id, '')
  if (kind === 'call') {
    const fnId = fnOfCall(id.split('.', 1)[0] ?? '')
    return fnId === undefined ? undefined : targetOf(owners, { kind: 'fn', value: fnId })
  }
  const found = kind === 'fn' ? state.fn(id) : state.trigger(id)
  if (found !== undefined) return within(found.appId, found.name)
  // Calls and logs outlive their function.
  const deleted = kind === 'fn' ? state.deletedFn(id) : undefined
  return deleted && { app: deleted.appName, object: deleted.name }
}
