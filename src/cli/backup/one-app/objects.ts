/** Makes the settings, functions, triggers and secrets of a stopped app equal to the saved ones. */

import { isDeepStrictEqual } from 'node:util'
import type { SavedApp, SavedFn, SecretValues } from '../../../backup/one-app/saved-app.ts'
import { layersSetting } from '../../../model/images/stored-image.ts'
import { publishSetting } from '../../../model/network/published-ports.ts'
import type { Fn, Trigger } from '../../../model/objects.ts'
import { hostsOf, shareHostSetting } from '../../../model/routing/hosts.ts'
import { digestSetting } from '../../../model/settings/settings.ts'
import type { WireApp, WireFn, WireTrigger } from '../../../wire/objects.ts'
import { listPendingSecrets, updatePendingSecrets } from '../../apps/secret-owners.ts'
import { changeAndFollow } from '../../changes.ts'
import type { FndClient } from '../../client.ts'
import { httpEndpoint, listSecrets, listTriggers, type Owner } from '../../objects.ts'
import type { Session } from '../../session.ts'
import { appUpdate, fnUpdate, type PresentApp, surplusFns, valuesOf } from './plan.ts'
import { includes, type SecretsPlan } from './secrets.ts'

/** By the id that the function has in the cluster. */
export type RestoredFns = ReadonlyMap<string, SavedFn>

/** Functions are updated in place, so that they keep their queued calls, versions and logs. */
export async function writeObjects(
  session: Session,
  app: WireApp,
  plan: SecretsPlan,
  present: PresentApp,
): Promise<RestoredFns> {
  const { saved } = plan
  const { client } = session
  const app_id = app.id
  for (const { id } of surplusFns(saved, present))
    await client.request('DELETE /v2/fns/:fn_id', { fn_id: id })
  await changeAndFollow(session, 'PUT /v2/apps/:app_id', {
    app_id,
    body: appUpdate(saved.app, app),
  })
  await writeSecrets(session, { app_id }, saved.secrets, isUntouched(plan, ''))
  await writeLogins(client, app_id, plan)
  await writePendingSecrets(client, app_id, plan)
  await releasePorts(session, saved, present)
  const restored = new Map<string, SavedFn>()
  // A shared folder gets the files of the service that is written last.
  for (const one of saved.fns.toSorted((a, b) => b.filesRank - a.filesRank)) {
    const old = present.fns.find(({ name }) => name === one.fn.name)
    if (old !== undefined) await endCanary(session, old.id)
    const isKept = isUntouched(plan, one.fn.name)
    // Secrets that wait for the function have reserved another id for it.
    const hasKept = present.secretTimes.get(one.fn.name)?.keys().some(isKept)
    const id = await writeFn(session, app_id, hasKept ? { ...one.fn, id: '' } : one.fn, old)
    await writeSecrets(session, { fn_id: id }, one.secrets, isKept)
    restored.set(id, one)
  }
  await writeTriggers(client, app_id, restored)
  return restored
}

/** In the backup, a published port may belong to another service of the app. */
async function releasePorts(session: Session, saved: SavedApp, present: PresentApp): Promise<void> {
  for (const { fn } of saved.fns) {
    const old = present.fns.find(({ name }) => name === fn.name)
    const ports = old?.annotations?.[publishSetting]
    if (!old || ports === undefined || JSON.stringify(ports) === fn.annotations[publishSetting])
      continue
    const body = { annotations: { [publishSetting]: '' } }
    await changeAndFollow(session, 'PUT /v2/fns/:fn_id', { fn_id: old.id, body })
  }
}

async function endCanary(session: Session, fn_id: string): Promise<void> {
  const { items } = await session.client.request('GET /fnd/v1/fns/:fn_id/versions', { fn_id })
  const current = items.find(one => one.current)
  if (current === undefined || current.percent === 100) return
  const body = { shares: { [current.version]: 100 } }
  await changeAndFollow(session, 'PUT /fnd/v1/fns/:fn_id/traffic', { fn_id, body })
}

/** Returns the id of the function. */
async function writeFn(
  session: Session,
  app_id: string,
  fn: Fn,
  old: WireFn | undefined,
): Promise<string> {
  const body = fnUpdate(fn, old, Date.now())
  if (old === undefined) {
    // Callers of /invoke know the function by its id.
    const query = { id: fn.id || undefined }
    const input = { query, body: { ...body, app_id, name: fn.name } }
    return (await changeAndFollow(session, 'POST /v2/fns', input)).result.id
  }
  // An update to another image name drops the digest and the layers if it repeats them.
  const pins = [digestSetting, layersSetting]
  const repeatsPin = pins.some(
    key => key in fn.annotations && valuesOf(fn.annotations)[key] === old.annotations?.[key],
  )
  if (fn.image !== old.image && repeatsPin) {
    const annotations = Object.fromEntries(pins.map(key => [key, '']))
    const unpinned = { image: fn.image, annotations }
    await changeAndFollow(session, 'PUT /v2/fns/:fn_id', { fn_id: old.id, body: unpinned })
  }
  await changeAndFollow(session, 'PUT /v2/fns/:fn_id', { fn_id: old.id, body })
  return old.id
}

function isUntouched({ untouched }: SecretsPlan, owner: string): (name: string) => boolean {
  return name => includes(untouched, { owner, name })
}

async function writeSecrets(
  session: Session,
  owner: Owner,
  set: SecretValues,
  isKept: (name: string) => boolean,
): Promise<void> {
  const names = (await listSecrets(session.client, owner)).map(({ name }) => name)
  const unset = names.filter(name => !Object.hasOwn(set, name) && !isKept(name))
  if (unset.length + Object.keys(set).length === 0) return
  const body = { set, unset }
  if ('fn_id' in owner)
    await changeAndFollow(session, 'PUT /fnd/v1/fns/:fn_id/secrets', { ...owner, body })
  else await changeAndFollow(session, 'PUT /fnd/v1/apps/:app_id/secrets', { ...owner, body })
}

/** A function that is restored has the id and the secrets of the backup. */
async function writePendingSecrets(
  client: FndClient,
  appId: string,
  plan: SecretsPlan,
): Promise<void> {
  const { fns, pendingSecrets } = plan.saved
  const pending = Map.groupBy(await listPendingSecrets(client, appId), one => one.function)
  const none = fns.map(({ fn }) => [fn.name, {}] as const)
  for (const [fnName, set] of [...none, ...pendingSecrets]) {
    const names = pending.get(fnName)?.map(({ name }) => name) ?? []
    const unset = names.filter(
      name => !Object.hasOwn(set, name) && !isUntouched(plan, fnName)(name),
    )
    if (unset.length + Object.keys(set).length === 0) continue
    await updatePendingSecrets(client, appId, fnName, { set, unset })
  }
}

async function writeLogins(
  client: FndClient,
  app_id: string,
  { saved: { logins }, keptHosts }: SecretsPlan,
): Promise<void> {
  const { items } = await client.request('GET /fnd/v1/apps/:app_id/registries', { app_id })
  for (const { host } of items.filter(one => !keptHosts.includes(one.host)))
    await client.request('DELETE /fnd/v1/apps/:app_id/registries/:host', { app_id, host })
  for (const { host, username, password, identityToken } of logins) {
    const body = { username, password, identity_token: identityToken }
    await client.request('PUT /fnd/v1/apps/:app_id/registries/:host', { app_id, host, body })
  }
}

/** Changed triggers are all deleted first, because two of them may have swapped their paths. */
async function writeTriggers(client: FndClient, app_id: string, fns: RestoredFns): Promise<void> {
  const wanted = [...fns].flatMap(([fnId, { triggers }]) => triggers.map(one => ({ ...one, fnId })))
  const present = await listTriggers(client, app_id)
  for (const old of present) {
    if (wanted.some(one => isSameTrigger(one, old))) continue
    await client.request('DELETE /v2/triggers/:trigger_id', { trigger_id: old.id })
  }
  for (const one of wanted) {
    if (!present.some(old => isSameTrigger(one, old))) await createTrigger(client, app_id, one)
  }
}

/**
 * Other apps may have paths under the trigger's host name. The server would take them for its
 * owners by now, so the trigger asks to share it at first. `checkHostsAreFree` has allowed that.
 */
async function createTrigger(client: FndClient, app_id: string, trigger: Trigger): Promise<void> {
  const { fnId: fn_id, name, type, source } = trigger
  const annotations = valuesOf(trigger.annotations)
  const isOwner = hostsOf(trigger.annotations).length > 0 && annotations[shareHostSetting] !== true
  if (isOwner) annotations[shareHostSetting] = true
  const body = { app_id, fn_id, name, type, source, annotations }
  const { id: trigger_id } = await client.request('POST /v2/triggers', { body })
  if (!isOwner) return
  const unshared = { annotations: { [shareHostSetting]: '' } }
  await client.request('PUT /v2/triggers/:trigger_id', { trigger_id, body: unshared })
}

function isSameTrigger(saved: Trigger, present: WireTrigger): boolean {
  const { [httpEndpoint]: _derived, ...annotations } = present.annotations ?? {}
  return (
    saved.fnId === present.fn_id &&
    saved.name === present.name &&
    saved.source === present.source &&
    isDeepStrictEqual(valuesOf(saved.annotations), annotations)
  )
}
