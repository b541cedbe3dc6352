/** What the resources of API v1 share: apps by name and paging. */
import type { AdminDeps } from '../../api/admin.ts'
import { adminBodyBytesMax, readJson } from '../../api/body.ts'
import type { EnvironmentDeps } from '../../api/objects/environment.ts'
import { pageFrom } from '../../api/objects/page.ts'
import { FndError } from '../../base/errors.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { queryOf } from '../../http/url.ts'
import type { App } from '../../model/objects.ts'
import type { Dialect } from '../../model/settings/settings.ts'
import type { Page } from '../../store/state/rows.ts'
import type { Reads } from '../../store/state/state.ts'
import { dialectOf, type Evidence, isGoClient, storedDialect } from './dialect.ts'

export type V1Deps = AdminDeps & EnvironmentDeps & { readonly readBarrier: ReadBarrier }

export function readV1Body({ config }: Pick<V1Deps, 'config'>, request: Request) {
  return readJson(request, adminBodyBytesMax(config))
}

export function dialectFor({ config }: V1Deps, evidence: Omit<Evidence, 'configured'>): Dialect {
  return dialectOf({ ...evidence, configured: config.legacy.dialect })
}

export const firstOnly: Page = { after: '', limit: 1 }
export const unpaged: Page = { after: '', limit: 2 ** 31 - 1 }

/** Only IronFunctions' apps are marked. One of Fn is known by its routes. */
export function dialectOfApp(state: Reads, app: App | undefined): Dialect | undefined {
  const marked = storedDialect(app)
  if (app === undefined || marked !== undefined) return marked
  const fns = state.fns({ appId: app.id }, { after: '', limit: 100 })
  return fns.some(fn => storedDialect(fn) === 'fn') ? 'fn' : undefined
}

/** Elysia gives null for a parameter that is not valid percent-encoding. */
export function findApp(state: Reads, name: string | null): App | undefined {
  return state.apps({ name: name ?? '' }, firstOnly)[0]
}

export function mustApp(state: Reads, name: string): App {
  const app = findApp(state, name)
  if (app === undefined) throw new FndError('app-not-found')
  return app
}

export function queryIn(request: Request): Record<string, string> {
  return Object.fromEntries(new URLSearchParams(queryOf(request.url)))
}

/** IronFunctions' clients ignore cursors, so a request that may be theirs gets the whole list. */
export function pageOf(request: Request, dialect: Dialect): Page {
  const query = queryIn(request)
  const isPaged = 'cursor' in query || 'per_page' in query
  return isPaged || (dialect === 'fn' && !isGoClient(request)) ? pageFrom(query) : unpaged
}

/** Fn always sends `next_cursor`, empty on the last page. `keys` are those of the page's items. */
export function cursorOf(
  keys: readonly string[],
  page: Page,
  dialect: Dialect,
): { next_cursor?: string } {
  if (dialect === 'iron' && page === unpaged) return {}
  return { next_cursor: Buffer.from(keys[page.limit - 1] ?? '').toString('base64url') }
}
