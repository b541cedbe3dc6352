/** What the resources of API v1 share: authorization, apps by name, paging, OpenAPI details. */
import { Elysia } from 'elysia'
import { FndError } from '../../errors.ts'
import type { App } from '../../store/state/objects.ts'
import type { Page } from '../../store/state/rows.ts'
import type { Dialect } from '../../store/state/settings.ts'
import type { State } from '../../store/state/state.ts'
import { type AdminParts, adminBodyBytesMax } from '../admin.ts'
import { makeIsAdmin } from '../auth.ts'
import { readJson } from '../body.ts'
import { json, adminSecurity as security } from '../detail.ts'
import type { Fresh } from '../freshness.ts'
import type { EnvironmentParts } from '../objects/environment.ts'
import { pageFrom } from '../objects/page.ts'
import { queryOf } from '../url.ts'
import { dialectOf, type Evidence, isGoClient } from './dialect.ts'
import { jwtFault } from './jwt.ts'

export type V1Parts = AdminParts &
  EnvironmentParts & { readonly token: string; readonly fresh: Fresh }

/**
 * Admits the admin token, or a JWT signed with `JWT_AUTH_KEY` or with the admin token:
 * IronFunctions' command line can send nothing but a JWT.
 */
export function v1Guard({ config, token }: Pick<V1Parts, 'config' | 'token'>) {
  const { jwtKey } = config.legacy
  const isAdmin = config.isAuthOff && jwtKey !== '' ? () => false : makeIsAdmin(config, token)
  const keys = [jwtKey, config.isAuthOff ? '' : token].filter(key => key !== '')
  return new Elysia().onTransform({ as: 'scoped' }, ({ request }) => {
    if (isAdmin(request) || keys.some(key => jwtFault(request.headers, key) === undefined)) return
    if (keys.length === 0) throw new FndError('origin-forbidden')
    throw new FndError('unauthorized', { message: 'Invalid API Authorization token.' })
  })
}

export function bodyOf({ config }: Pick<V1Parts, 'config'>, request: Request) {
  return readJson(request, adminBodyBytesMax(config))
}

export function dialectFor({ config }: V1Parts, evidence: Omit<Evidence, 'configured'>): Dialect {
  return dialectOf({ ...evidence, configured: config.legacy.dialect })
}

export const firstOnly: Page = { after: '', limit: 1 }
export const unpaged: Page = { after: '', limit: 2 ** 31 - 1 }

/** Elysia gives null for a parameter that is not valid percent-encoding. */
export function findApp(state: State, name: string | null): App | undefined {
  return state.apps({ name: name ?? '' }, firstOnly)[0]
}

export function mustApp(state: State, name: string): App {
  const app = findApp(state, name)
  if (app === undefined) throw new FndError('app-not-found')
  return app
}

export function queryIn(request: Request): Record<string, string> {
  return Object.fromEntries(new URLSearchParams(queryOf(request.url)))
}

/** IronFunctions' clients follow no cursor, so a request that may be theirs gets the whole list. */
export function pageOf(request: Request, dialect: Dialect): Page {
  const query = queryIn(request)
  const isAsked = 'cursor' in query || 'per_page' in query
  return isAsked || (dialect === 'fn' && !isGoClient(request)) ? pageFrom(query) : unpaged
}

/** Fn always sends `next_cursor`, empty on the last page. `keys` are those of the page's items. */
export function cursorOf(keys: readonly string[], page: Page, dialect: Dialect): object {
  if (dialect === 'iron' && page === unpaged) return {}
  return { next_cursor: Buffer.from(keys[page.limit - 1] ?? '').toString('base64url') }
}

interface Takes {
  readonly body?: { readonly requestBody: { readonly content: Record<string, object> } }
  readonly query?: readonly string[]
  readonly status?: number
}

/** The options of a route. Handlers read bodies themselves, after the guard. */
export function operation(summary: string, { body, query = [], status = 200 }: Takes = {}) {
  const schema = { type: 'string' } as const
  const responses = {
    [status]: { description: 'Done' },
    401: json('V1Error', 'The admin token or a JWT is required'),
    default: json('V1Error', 'Refused'),
  }
  const parameters = query.map(name => ({ name, in: 'query', schema }))
  const detail = { tags: ['API v1'], security, summary, responses, parameters }
  return {
    parse: 'none' as const,
    detail: body === undefined ? detail : { ...detail, requestBody: body.requestBody },
  }
}
