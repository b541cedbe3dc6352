/** Looks up apps, functions and triggers by name, in the JSON form of the API. */

import { CliError } from '../base/cli-error.ts'
import type { ErrorCode } from '../base/errors.ts'
import { nearNames } from '../base/near.ts'
import { tcpSetting } from '../model/network/private-ports.ts'
import { isLikelyDatabase } from '../model/services/order.ts'
import { groupMembersOf } from '../model/services/replica-groups.ts'
import { volumesSetting } from '../model/volumes/volume-settings.ts'
import type { RunningFn } from '../wire/functions.ts'
import type { WireApp, WireFn, WireTrigger } from '../wire/objects.ts'
import type { WireSecret } from '../wire/secrets.ts'
import type { FndClient } from './client.ts'

export const invokeEndpoint = 'fnproject.io/fn/invokeEndpoint'
export const httpEndpoint = 'fnproject.io/trigger/httpEndpoint'

export function listApps(client: FndClient): Promise<WireApp[]> {
  return Array.fromAsync(client.items('GET /v2/apps'))
}

/** The functions of one app, or of all, ordered by name. */
export async function listFns(client: FndClient, appId?: string): Promise<WireFn[]> {
  const fns: WireFn[] = []
  for (let after = ''; ;) {
    const page = await client.request('GET /fnd/v1/fns', { query: { app_id: appId, after } })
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
  return Array.fromAsync(client.items('GET /v2/triggers', { app_id: appId, fn_id: fnId }))
}

export async function findApp(client: FndClient, name: string): Promise<WireApp | undefined> {
  // The API takes an empty name as no filter, so an unset variable would find the first app.
  if (name === '') return undefined
  return (await Array.fromAsync(client.items('GET /v2/apps', { name })))[0]
}

export async function findFn(
  client: FndClient,
  appId: string,
  name: string,
): Promise<WireFn | undefined> {
  if (name === '') return undefined
  return (await Array.fromAsync(client.items('GET /v2/fns', { app_id: appId, name })))[0]
}

export async function fetchRunningFn(client: FndClient, { id, name }: WireFn): Promise<RunningFn> {
  const fn = await client.request('GET /fnd/v1/fns/:fn_id', { fn_id: id })
  if ('instances' in fn) return fn
  throw new CliError('not-found', `${name} was just deleted`)
}

/** The app or function that secrets belong to. */
export type Owner = { readonly app_id: string } | { readonly fn_id: string }

export async function listSecrets(client: FndClient, owner: Owner): Promise<readonly WireSecret[]> {
  const { items } =
    'fn_id' in owner
      ? await client.request('GET /fnd/v1/fns/:fn_id/secrets', owner)
      : await client.request('GET /fnd/v1/apps/:app_id/secrets', owner)
  return items
}

/** A function and its app, as far as they exist. */
export interface Existing {
  readonly app: WireApp | undefined
  readonly fn: WireFn | undefined
}

export async function findExisting(
  client: FndClient,
  names: Readonly<Record<'app' | 'name', string>>,
): Promise<Existing> {
  const app = await findApp(client, names.app)
  return { app, fn: app && (await findFn(client, app.id, names.name)) }
}

export async function requireApp(client: FndClient, name: string): Promise<WireApp> {
  const app = await findApp(client, name)
  if (app !== undefined) return app
  const names = (await listApps(client)).map(one => one.name)
  throw notFoundError(
    'app-not-found',
    'app',
    name,
    names,
    'create it with: fnd apps create '.concat(name),
  )
}

/** For commands that take an app or `app/function`, where a bare name means an app. */
export async function requireOwnerApp(client: FndClient, name: string): Promise<WireApp> {
  const app = await findApp(client, name)
  if (app !== undefined) return app
  const paths = (await fnsNamed(client, name)).slice(0, 10).map(one => `${one.app.name}/${name}`)
  if (paths.length === 0) return requireApp(client, name).catch(explainGroup(client, name))
  throw new CliError('not-found', `there is no app named ${name}`, {
    code: 'app-not-found',
    hint: `for the service or function, write ${paths.join(' or ')}`,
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
  throw new CliError('usage', `several apps use the name ${name}: write ${paths.join(' or ')}`)
}

/** The user has named a replica group, where a command needs one of its members. */
export class GroupNameError extends CliError {}

/**
 * Returns a handler for the failure to find `path`. If that names a replica group, with or without
 * its app, the handler says so, and keeps the failure's exit code and error code.
 */
export function explainGroup(client: FndClient, path: string): (cause: unknown) => Promise<never> {
  return async cause => {
    if (!(cause instanceof CliError) || !['not-found', 'usage'].includes(cause.reason)) throw cause
    // A token may lack the right to list services, which must not hide the failure.
    const members = await memberPathsOf(client, path).catch(error => {
      throw error instanceof CliError ? cause : error
    })
    if (members.length === 0) throw cause
    throw new GroupNameError(cause.reason, `${path} is a replica group, and not a service`, {
      cause,
      hint: `name one of its members: ${members.join(', ')}`,
    })
  }
}

async function memberPathsOf(client: FndClient, path: string): Promise<string[]> {
  const group = path.slice(path.indexOf('/') + 1)
  const apps = (await listApps(client)).filter(app =>
    [group, `${app.name}/${group}`].includes(path),
  )
  if (apps.length === 0) return []
  const members = groupMembersOf(
    group,
    await listFns(client, path === group ? undefined : apps[0]?.id),
  )
  return apps.flatMap(app =>
    members.filter(fn => fn.app_id === app.id).map(fn => `${app.name}/${fn.name}`),
  )
}

export async function requireFn(
  client: FndClient,
  path: string,
): Promise<{ app: WireApp; fn: WireFn }> {
  const bare = await findBareFn(client, path)
  return bare ?? requireFnAt(client, path).catch(explainGroup(client, path))
}

async function requireFnAt(client: FndClient, path: string): Promise<{ app: WireApp; fn: WireFn }> {
  const { appName, fnName } = fnPathFrom(path)
  const app = await requireApp(client, appName)
  const fn = await findFn(client, app.id, fnName)
  if (fn !== undefined) return { app, fn }
  const all = await listFns(client, app.id)
  const names = all.map(one => one.name)
  throw notFoundError(
    'fn-not-found',
    `service or function in app ${app.name}`,
    fnName,
    names,
    'deploy it with: fnd deploy <file-or-dir>',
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
    'trigger-not-found',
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
    throw new CliError('usage', `"${path}" is not a service or function: write app/name`, {
      hint: 'list them with: fnd fns list <app>',
    })
  }
  return { appName, fnName }
}

function notFoundError(
  code: ErrorCode,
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
  return new CliError('not-found', `there is no ${kind} named ${name}`, { code, hint })
}

/** To messages, any service with a private port is one. With `any-port`, it needs a volume too. */
export function isDatabase(fn: WireFn): boolean {
  return Boolean(fn.annotations?.[tcpSetting]) || isLikelyDatabase(fn)
}

export function volumePathsOf(annotations: WireFn['annotations']): string[] {
  return String(annotations?.[volumesSetting] ?? '')
    .split(',')
    .filter(Boolean)
}

/** Returns a derived annotation, which the server adds to its responses. */
export function endpointOf(object: Pick<WireFn, 'annotations'>, key: string): string | undefined {
  const value = object.annotations?.[key]
  return typeof value === 'string' ? value : undefined
}
