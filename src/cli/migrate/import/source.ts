/** Reads apps, functions, triggers and routes from a running Fn or IronFunctions server. */

import { CliError } from '../../../base/cli-error.ts'
import { parseExact } from '../../../base/json-text.ts'
import type { AppInput, FnInput, TriggerInput } from '../../../model/inputs.ts'
import type { RouteInput } from '../../../model/v1-route.ts'
import { messageOf } from '../../client.ts'

export interface Source {
  readonly url: string
  readonly token: string | undefined
}

type Named<T> = T & { readonly name: string }

export interface SourceApp extends Named<AppInput> {
  /** Until late 2018 a function of API v2 had a `format`. */
  readonly fns: readonly Named<FnInput & { readonly format?: string }>[]
  readonly triggers: readonly Named<TriggerInput>[]
  readonly routes: readonly (RouteInput & { readonly path: string })[]
}

/** Reads both API versions: Fn served v1, then v1 and v2 with separate objects, then v2. */
export async function readApps(
  source: Source,
  isWanted: (name: string) => boolean,
): Promise<SourceApp[]> {
  const v2 = await listOf<Named<AppInput>>(source, '/v2/apps', 'items')
  const v1 = await listOf<Named<AppInput>>(source, '/v1/apps', 'apps')
  const all = v2 ?? v1
  if (all === undefined) throw notAServer(source, '/v1/apps or /v2/apps')
  const apps: SourceApp[] = []
  for (const app of all.filter(({ name }) => isWanted(name))) {
    const ofApp = `?app_id=${encodeURIComponent(app.id ?? '')}`
    const routes = `/v1/apps/${encodeURIComponent(app.name)}/routes`
    apps.push({
      ...app,
      fns: (v2 && (await listOf(source, `/v2/fns${ofApp}`, 'items'))) ?? [],
      triggers: (v2 && (await listOf(source, `/v2/triggers${ofApp}`, 'items'))) ?? [],
      routes: (v1 && (await listOf(source, routes, 'routes'))) ?? [],
    })
  }
  return apps
}

/** Fetches all pages of a list; undefined if the server has no such path. */
async function listOf<T>(source: Source, path: string, key: string): Promise<T[] | undefined> {
  const identity = key === 'routes' ? 'path' : 'name'
  const items: T[] = []
  const seen = new Set<string>()
  for (let cursor = ''; !seen.has(cursor); ) {
    seen.add(cursor)
    const query = new URLSearchParams({ per_page: '100', cursor })
    const page = await get(source, `${path}${path.includes('?') ? '&' : '?'}${query}`)
    if (page === undefined) return undefined
    // Go writes an empty list or map as null.
    const listed = page[key] === null ? [] : page[key]
    if (!Array.isArray(listed) || listed.some(item => typeof item?.[identity] !== 'string')) {
      throw notAServer(source, path)
    }
    for (const item of listed) {
      items.push(Object.fromEntries(Object.entries(item).filter(([, one]) => one !== null)) as T)
    }
    cursor = String(page.next_cursor ?? '')
  }
  return items
}

const timeoutMs = 30_000

async function get(source: Source, path: string): Promise<Record<string, unknown> | undefined> {
  const { url, token } = source
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
  const signal = AbortSignal.timeout(timeoutMs)
  const response = await fetch(url + path, { headers, signal }).catch(cause => {
    throw new CliError('unreachable', `cannot reach ${url}`, { hint: 'check --from', cause })
  })
  const { status } = response
  if (status === 404 || status === 410) return undefined
  if (response.ok) {
    const parsed = response.text().then(parseExact)
    return Object(await parsed.catch(() => Promise.reject(notAServer(source, path))))
  }
  const message = `${url} responded with status ${status}: ${messageOf(await response.text())}`
  if (status !== 401 && status !== 403) throw new CliError('failed', message)
  throw new CliError('unauthorized', message, { hint: 'pass --from-token, or set JWT_AUTH_KEY' })
}

function notAServer({ url }: Source, path: string): CliError {
  return new CliError('failed', `${url} has no list at ${path}`, {
    hint: 'is --from an Fn or IronFunctions server?',
  })
}
