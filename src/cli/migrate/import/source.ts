/** Reads apps, functions, triggers and routes from a running Fn or IronFunctions server. */

import { CliError } from '../../../base/cli-error.ts'
import { parseExact } from '../../../base/parse/json-text.ts'
import * as is from '../../../base/shape.ts'
import { messageOf } from '../../connection/server-errors.ts'
import { fetchWithToken, type Transport } from '../../connection/token-fetch.ts'

export interface Source extends Transport {
  readonly url: string
  readonly token: string | undefined
}

const common = { id: is.text, annotations: is.anyObject }
const config = is.record(is.text)
const runnable = {
  ...common,
  config,
  image: is.text,
  memory: is.number,
  timeout: is.number,
  idle_timeout: is.number,
  /** Until late 2018 a function of API v2 had one too. */
  format: is.text,
}

const isApp = identifiedBy('name', { ...common, config, syslog_url: is.text, shape: is.text })
const isFn = identifiedBy('name', runnable)
const isTrigger = identifiedBy('name', { ...common, fn_id: is.text, source: is.text })
const isRoute = identifiedBy('path', {
  ...runnable,
  type: is.text,
  headers: is.record(is.array(is.text)),
  cpus: is.text,
  tmpfs_size: is.number,
  max_concurrency: is.number,
  jwt_key: is.text,
})

/** An object that has a text at `key`, and may have the other fields. */
function identifiedBy<K extends string, S extends is.Shape>(key: K, others: S) {
  const hasOthers = is.partial(others)
  return (value: unknown): value is Record<K, string> & Partial<is.Fields<S>> =>
    is.text(is.fieldsOf(value)[key]) && hasOthers(value)
}

export interface SourceApp extends is.Infer<typeof isApp> {
  readonly fns: readonly is.Infer<typeof isFn>[]
  readonly triggers: readonly is.Infer<typeof isTrigger>[]
  readonly routes: readonly is.Infer<typeof isRoute>[]
}

/** Reads both API versions: Fn served v1, then v1 and v2 with separate objects, then v2. */
export async function readApps(
  source: Source,
  isWanted: (name: string) => boolean,
): Promise<SourceApp[]> {
  const v2 = await listOf(source, '/v2/apps', 'items', isApp)
  const v1 = await listOf(source, '/v1/apps', 'apps', isApp)
  const all = v2 ?? v1
  if (all === undefined) throw notAServer(source, '/v1/apps or /v2/apps')
  const apps: SourceApp[] = []
  for (const app of all.filter(({ name }) => isWanted(name))) {
    const ofApp = `?app_id=${encodeURIComponent(app.id ?? '')}`
    const routes = `/v1/apps/${encodeURIComponent(app.name)}/routes`
    apps.push({
      ...app,
      fns: (v2 && (await listOf(source, `/v2/fns${ofApp}`, 'items', isFn))) ?? [],
      triggers: (v2 && (await listOf(source, `/v2/triggers${ofApp}`, 'items', isTrigger))) ?? [],
      routes: (v1 && (await listOf(source, routes, 'routes', isRoute))) ?? [],
    })
  }
  return apps
}

/** Fetches all pages of a list; undefined if the server has no such path. */
async function listOf<T>(
  source: Source,
  path: string,
  key: string,
  isItem: is.Check<T>,
): Promise<T[] | undefined> {
  const items: T[] = []
  const seen = new Set<string>()
  for (let cursor = ''; !seen.has(cursor);) {
    seen.add(cursor)
    const query = new URLSearchParams({ per_page: '100', cursor })
    const page = await get(source, `${path}${path.includes('?') ? '&' : '?'}${query}`)
    if (page === undefined) return undefined
    // Go writes an empty list or map as null.
    const listed = page[key] === null ? [] : page[key]
    if (!is.array(is.anyObject)(listed)) throw notAServer(source, path)
    for (const sent of listed) {
      const item = Object.fromEntries(Object.entries(sent).filter(([, one]) => one !== null))
      if (!isItem(item)) throw invalidItem(source, path, sent.name ?? sent.path)
      items.push(item)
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
  const response = await fetchWithToken(url + path, { headers, signal }, source).catch(cause => {
    if (cause instanceof CliError) throw cause
    throw new CliError('unreachable', `cannot reach ${url}`, { hint: 'check --from', cause })
  })
  const { status } = response
  if (status === 404 || status === 410) return undefined
  if (response.ok) {
    const parsed = response.text().then(parseExact)
    return is.fieldsOf(await parsed.catch(() => Promise.reject(notAServer(source, path))))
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

function invalidItem(source: Source, path: string, name: unknown): CliError {
  if (!is.text(name)) return notAServer(source, path)
  const message = `a field of ${JSON.stringify(name)} at ${source.url}${path} has the wrong type`
  return new CliError('failed', message, { hint: 'correct it there, and repeat the import' })
}
