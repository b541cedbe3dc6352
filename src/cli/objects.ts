/** Looks up apps, functions and triggers by name, in the JSON form of the API. */

import { CliError } from '../base/cli-error.ts'
import { nearNames } from '../base/near.ts'
import type { FndClient } from './client.ts'

export interface WireApp {
  readonly id: string
  readonly name: string
  readonly config?: Readonly<Record<string, string>>
  readonly annotations?: Readonly<Record<string, unknown>>
  readonly syslog_url?: string
  readonly created_at?: string
  readonly updated_at?: string
}

export interface WireFn {
  readonly id: string
  readonly name: string
  readonly app_id: string
  readonly image: string
  readonly memory: number
  readonly timeout: number
  readonly idle_timeout: number
  readonly config?: Readonly<Record<string, string>> | null
  readonly annotations?: Readonly<Record<string, unknown>>
  readonly created_at?: string
  readonly updated_at?: string
}

export interface WireTrigger {
  readonly id: string
  readonly name: string
  readonly app_id: string
  readonly fn_id: string
  readonly type: string
  readonly source: string
  readonly annotations?: Readonly<Record<string, unknown>>
  readonly created_at?: string
  readonly updated_at?: string
}

export const invokeEndpoint = 'fnproject.io/fn/invokeEndpoint'
export const httpEndpoint = 'fnproject.io/trigger/httpEndpoint'

const query = encodeURIComponent

export async function collect<T>(items: AsyncIterable<unknown>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item as T)
  return all
}

export function listApps(client: FndClient): Promise<WireApp[]> {
  return collect(client.items('/v2/apps'))
}

/** The functions of one app, or of all, ordered by name. */
export async function listFns(client: FndClient, appId?: string): Promise<WireFn[]> {
  const ofApp = appId === undefined ? '' : `app_id=${query(appId)}&`
  const fns: WireFn[] = []
  for (let after = ''; ; ) {
    const path = `/fnd/v1/fns?${ofApp}after=${query(after)}`
    const page = (await client.json('GET', path)) as { items: WireFn[]; next?: string }
    for (const fn of page.items) fns.push(fn)
    if (page.next === undefined) return fns.sort(byName)
    after = page.next
  }
}

function byName(one: { readonly name: string }, other: { readonly name: string }): number {
  return one.name < other.name ? -1 : one.name > other.name ? 1 : 0
}

export function listTriggers(
  client: FndClient,
  appId: string,
  fnId?: string,
): Promise<WireTrigger[]> {
  const ofFn = fnId === undefined ? '' : `&fn_id=${query(fnId)}`
  return collect(client.items(`/v2/triggers?app_id=${query(appId)}${ofFn}`))
}

export async function findApp(client: FndClient, name: string): Promise<WireApp | undefined> {
  const found = await collect<WireApp>(client.items(`/v2/apps?name=${query(name)}`))
  return found[0]
}

export async function findFn(
  client: FndClient,
  appId: string,
  name: string,
): Promise<WireFn | undefined> {
  const path = `/v2/fns?app_id=${query(appId)}&name=${query(name)}`
  return (await collect<WireFn>(client.items(path)))[0]
}

/** The annotations of a function, or none if it does not exist yet. */
export async function storedAnnotations(client: FndClient, appName: string, name: string) {
  const app = await findApp(client, appName)
  return (app && (await findFn(client, app.id, name))?.annotations) ?? {}
}

export async function requireApp(client: FndClient, name: string): Promise<WireApp> {
  const app = await findApp(client, name)
  if (app !== undefined) return app
  const names = (await listApps(client)).map(one => one.name)
  throw notFoundError('app', name, names, 'create it with: fnd apps create '.concat(name))
}

/** For commands that take an app or `app/function`, where a bare name means an app. */
export async function requireOwnerApp(client: FndClient, name: string): Promise<WireApp> {
  const app = await findApp(client, name)
  if (app !== undefined) return app
  const paths = (await fnsNamed(client, name)).slice(0, 10).map(one => `${one.app.name}/${name}`)
  if (paths.length === 0) return requireApp(client, name)
  throw new CliError('not-found', `there is no app named ${name}`, {
    hint: `for the function, write ${paths.join(' or ')}`,
  })
}

async function fnsNamed(client: FndClient, name: string) {
  const [apps, fns] = await Promise.all([listApps(client), listFns(client)])
  const byApp = new Map(fns.filter(fn => fn.name === name).map(fn => [fn.app_id, fn]))
  return apps.flatMap(app => {
    const fn = byApp.get(app.id)
    return fn === undefined ? [] : [{ app, fn }]
  })
}

/** Resolves a name without an app: the function in the app `default`, or else the only match. */
export async function findBareFn(client: FndClient, name: string) {
  if (name.includes('/')) return undefined
  const all = await fnsNamed(client, name)
  const usual = all.find(({ app }) => app.name === 'default')
  if (usual !== undefined || all.length < 2) return usual ?? all[0]
  const paths = all.slice(0, 10).map(({ app }) => `${app.name}/${name}`)
  throw new CliError('usage', `several apps have a function ${name}: write ${paths.join(' or ')}`)
}

export async function requireFn(
  client: FndClient,
  path: string,
): Promise<{ app: WireApp; fn: WireFn }> {
  const bare = await findBareFn(client, path)
  if (bare !== undefined) return bare
  const { appName, fnName } = fnPathFrom(path)
  const app = await requireApp(client, appName)
  const fn = await findFn(client, app.id, fnName)
  if (fn !== undefined) return { app, fn }
  const names = (await listFns(client, app.id)).map(one => one.name)
  throw notFoundError(
    `function in app ${app.name}`,
    fnName,
    names,
    'deploy it with: fnd deploy <file>',
  )
}

export async function requireTrigger(
  client: FndClient,
  path: string,
): Promise<{ app: WireApp; fn: WireFn; trigger: WireTrigger }> {
  const slash = path.lastIndexOf('/')
  const { app, fn } = await requireFn(client, path.slice(0, Math.max(slash, 0)))
  const triggers = await listTriggers(client, app.id, fn.id)
  const name = path.slice(slash + 1)
  const trigger = triggers.find(one => one.name === name)
  if (trigger !== undefined) return { app, fn, trigger }
  const names = triggers.map(one => one.name)
  throw notFoundError(
    `trigger of ${app.name}/${fn.name}`,
    name,
    names,
    'see: fnd triggers create --help',
  )
}

/** Splits `app/fn`. */
export function fnPathFrom(path: string): { appName: string; fnName: string } {
  const [appName, fnName, ...rest] = path.split('/')
  if (!appName || !fnName || rest.length > 0) {
    throw new CliError('usage', `"${path}" is not a function: write app/function`, {
      hint: 'list them with: fnd fns list <app>',
    })
  }
  return { appName, fnName }
}

function notFoundError(
  kind: string,
  name: string,
  names: readonly string[],
  make: string,
): CliError {
  const near = nearNames(name, names)
  const known = names.slice(0, 10).join(', ') + (names.length > 10 ? ', …' : '')
  const hint =
    near.length > 0
      ? `did you mean ${near.join(' or ')}?`
      : names.length > 0
        ? `there are: ${known}`
        : `there are none yet; ${make}`
  return new CliError('not-found', `there is no ${kind} named ${name}`, { hint })
}

/** Returns a derived annotation, which the server adds to its responses. */
export function endpointOf(
  object: { readonly annotations?: Readonly<Record<string, unknown>> },
  key: string,
): string | undefined {
  const value = object.annotations?.[key]
  return typeof value === 'string' ? value : undefined
}
