/**
 * Deploys with one request per object, for older servers that cannot change a function and its
 * trigger atomically.
 */

import type { BundleContent } from '../../../bundler/bundle.ts'
import type { BodyOf } from '../../../wire/client.ts'
import type { WireApp, WireFn, WireTrigger } from '../../../wire/objects.ts'
import { changeAndWait } from '../../changes.ts'
import type { FndClient } from '../../client.ts'
import {
  endpointOf,
  findApp,
  findFn,
  httpEndpoint,
  invokeEndpoint,
  listTriggers,
} from '../../objects.ts'
import { hasCode } from '../../server-errors.ts'
import type { Session } from '../../session.ts'
import { digestKey, pathConflictError } from '../plan/conflicts.ts'
import type { Deployed } from '../types.ts'
import { checkOldestServerRuns } from './features.ts'

type DeployBody = BodyOf<'POST /fnd/v1/deploys'>

/** Creates or updates the app, the function and its trigger. */
export async function commitInSteps(
  session: Session,
  body: DeployBody,
  content: BundleContent | undefined,
): Promise<Deployed> {
  const { client } = session
  checkOldestServerRuns(client.url, content, body)
  const app = await ensureApp(client, body.app)
  const fn = await putFn(session, app, body)
  const trigger = body.has_trigger ? await putTrigger(client, app, fn, body.source) : undefined
  const source = trigger?.source
  return {
    app: app.name,
    fn: fn.name,
    app_id: app.id,
    fn_id: fn.id,
    url:
      trigger === undefined
        ? null
        : (endpointOf(trigger, httpEndpoint) ?? `${client.url}/t/${app.name}${source}`),
    invoke_url: endpointOf(fn, invokeEndpoint) ?? `${client.url}/invoke/${fn.id}`,
  }
}

async function ensureApp(client: FndClient, name: string): Promise<WireApp> {
  const find = () => findApp(client, name)
  const create = () => createOrFind(client.request('POST /v2/apps', { body: { name } }), find)
  return (await find()) ?? create()
}

/** If a concurrent deploy has created the same object, returns that object instead. */
async function createOrFind<T>(create: Promise<T>, find: () => Promise<T | undefined>): Promise<T> {
  try {
    return await create
  } catch (error) {
    if (!hasCode(error, 'app-exists', 'fn-exists', 'trigger-exists', 'trigger-source-exists'))
      throw error
    const found = await find()
    if (found === undefined) throw error
    return found
  }
}

async function putFn(session: Session, app: WireApp, wanted: DeployBody): Promise<WireFn> {
  const { name = '', image, memory, timeout, idle_timeout, config, empty_config } = wanted
  const { [digestKey]: digest, ...others } = wanted.annotations ?? {}
  const sent = digest ? { ...others, [digestKey]: digest } : others
  const fields = { image, memory, timeout, idle_timeout, config, empty_config, annotations: sent }
  const update = async (): Promise<WireFn | undefined> => {
    const old = await findFn(session.client, app.id, name)
    if (old === undefined) return undefined
    // An empty value removes the digest of the previous image.
    const isStale = !digest && old.annotations?.[digestKey] !== undefined
    const own = isStale ? { annotations: { [digestKey]: '', ...sent } } : {}
    await changeAndWait(session, 'PUT /v2/fns/:fn_id', {
      fn_id: old.id,
      body: { ...fields, ...own },
    })
    // As in Fn, the response to PUT has no derived annotations.
    return old
  }
  const body = { app_id: app.id, name, ...fields }
  return (await update()) ?? createOrFind(changeAndWait(session, 'POST /v2/fns', { body }), update)
}

/** The oldest servers have no path patterns, so the source is never widened to a prefix. */
async function putTrigger(
  client: FndClient,
  app: WireApp,
  fn: WireFn,
  source: string | undefined,
): Promise<WireTrigger> {
  const isWanted = (one: WireTrigger) => source === undefined || one.source === source
  const existing = await listTriggers(client, app.id, fn.id)
  const same = existing.find(isWanted)
  if (same !== undefined) return same
  const named = existing.find(one => one.name === fn.name)
  try {
    if (named === undefined) {
      const fields = { app_id: app.id, fn_id: fn.id, type: 'http', name: fn.name }
      const body = { ...fields, source: source ?? `/${fn.name}` }
      return await createOrFind(client.request('POST /v2/triggers', { body }), async () => {
        return (await listTriggers(client, app.id, fn.id)).find(isWanted)
      })
    }
    await client.request('PUT /v2/triggers/:trigger_id', { trigger_id: named.id, body: { source } })
    return await client.request('GET /v2/triggers/:trigger_id', { trigger_id: named.id })
  } catch (error) {
    if (!hasCode(error, 'trigger-source-exists')) throw error
    throw pathConflictError(app.name, error)
  }
}
