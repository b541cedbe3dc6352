/** Writes apps as projects: `<app>/app.yaml`, `<app>/<function>/func.yaml`, code in `code/`. */

import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type ScalarTag, stringify } from 'yaml'
import { CliError } from '../../base/cli-error.ts'
import { isExactNumber } from '../../base/parse/json-text.ts'
import { shellWord } from '../../base/shell-word.ts'
import { bundlePathOf, filesSetting } from '../../model/images/mounted-files.ts'
import { bundleSettings, layersSetting } from '../../model/images/stored-image.ts'
import { parseManifest } from '../../model/manifests/manifest.ts'
import { memoryQuotaSetting } from '../../model/memory-quota.ts'
import { allowFromSetting, isolatedSetting } from '../../model/network/app-network.ts'
import { allowHostSetting } from '../../model/network/host-access.ts'
import { pausedSetting } from '../../model/queue/retry-policy.ts'
import {
  isScheduleKey,
  type ScheduleFields,
  schedulePrefix,
} from '../../model/schedules/schedule.ts'
import { runtimeSetting } from '../../model/services/runtime.ts'
import { stoppedSetting } from '../../model/services/stopped.ts'
import { flagSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf, fieldNameOf } from '../../model/settings/setting.ts'
import { parseSetting } from '../../model/settings/setting-texts.ts'
import { invokeKeySetting } from '../../model/settings/settings.ts'
import { imageVolumesSetting, layoutSetting } from '../../model/volumes/volume-settings.ts'
import type { WireRegistry } from '../../wire/images.ts'
import type { WireApp, WireFn, WireTrigger } from '../../wire/objects.ts'
import type { WireSecret } from '../../wire/secrets.ts'
import { listPendingSecrets } from '../apps/secret-owners.ts'
import { digestKey } from '../deploy/plan/conflicts.ts'
import { countByKind } from '../fn-kinds.ts'
import {
  httpEndpoint,
  invokeEndpoint,
  listApps,
  listFns,
  listSecrets,
  listTriggers,
  requireApp,
} from '../objects.ts'
import type { Session } from '../session.ts'
import { mapTexts, structuredSettings } from './request.ts'
import { stageKey } from './stage-rule.ts'
import { unpackBundle } from './unpacked.ts'
import { escapeVariables } from './variables.ts'

export async function exportApps(
  session: Session,
  dir: string,
  only: string | undefined,
): Promise<void> {
  const { client } = session
  if (existsSync(dir) && readdirSync(dir).some(name => !name.startsWith('.'))) {
    throw new CliError('usage', `${dir} is not empty`, { hint: 'name a new directory' })
  }
  const identity = client.accessToken && (await client.request('GET /fnd/v1/whoami'))
  if (identity && identity.role === 'read') {
    throw new CliError('unauthorized', 'an export has config and code, so it needs the role deploy')
  }
  const apps = only === undefined ? await listApps(client) : [await requireApp(client, only)]
  const dirOf = dirNames(dir)
  const written: { app: string; dir: string; functions: number }[] = []
  const lines: string[] = []
  for (const app of apps) {
    const own = dirOf(app.name)
    try {
      const fns = await exportApp(session, app, own)
      written.push({ app: app.name, dir: own, functions: fns.length })
      lines.push(`${own}: ${await countByKind(client, fns)}`)
    } catch (error) {
      rmSync(own, { recursive: true, force: true })
      throw error
    }
  }
  await warnOfVolumes(session, only === undefined ? undefined : apps[0]?.name)
  await session.print(written, () => lines.join('\n') || 'no apps')
}

/** Maps names to directories that `fnd deploy` searches, unique even if case is ignored. */
function dirNames(parent: string): (name: string) => string {
  const taken = new Set(['node_modules'])
  return name => {
    let own = name.replace(/[^\p{L}\p{N}_-]/gu, '_')
    while (taken.has(own.toLowerCase())) own += '_'
    taken.add(own.toLowerCase())
    return join(parent, own)
  }
}

async function exportApp(session: Session, app: WireApp, dir: string): Promise<WireFn[]> {
  const { client, terminal } = session
  const fns = await listFns(client, app.id)
  const dirOf = dirNames(dir)
  for (const fn of fns) {
    const own = dirOf(fn.name)
    const code = await exportCode(session, fn, own)
    const triggers = await listTriggers(client, app.id, fn.id)
    writeYaml(own, 'func.yaml', funcFileOf(fn, code, triggers, await isModuleAt(join(own, 'code'))))
    warnOfEncrypted(
      session,
      await listSecrets(client, { fn_id: fn.id }),
      `secrets of ${app.name}/${fn.name}`,
    )
  }
  // app.yaml is written last: without it, `--prune` of an interrupted export removes no function.
  const { name, syslog_url, shape } = app
  const {
    [memoryQuotaSetting]: quotaMb,
    [isolatedSetting]: isolated = false,
    [allowFromSetting]: allow_from,
    [allowHostSetting]: allowedHost,
    [stageKey]: _stage,
    ...annotations
  } = app.annotations ?? {}
  // In a file, this permission would undo an admin's later change, and stop a deployer's deploy.
  if (allowedHost !== undefined)
    session.terminal.note(
      `not exported: --allow-host ${allowedHost} of ${name}; an admin sets it with fnd apps create`,
    )
  const maps = {
    isolated,
    allow_from,
    ...(quotaMb !== undefined && { memory_quota: `${quotaMb}MiB` }),
    config: escapeTexts(app.config),
    annotations: escapeTexts(annotations),
  }
  const { enabled: hasRedis } = await client.request('GET /fnd/v1/apps/:app_id/redis', {
    app_id: app.id,
  })
  writeYaml(dir, 'app.yaml', {
    name,
    syslog_url,
    shape,
    ...(hasRedis && { redis: true }),
    ...maps,
    ...(fns.length === 0 && { functions: {} }),
  })
  warnOfEncrypted(session, await listSecrets(client, { app_id: app.id }), `secrets of ${name}`)
  const pending = await listPendingSecrets(client, app.id)
  for (const [fn, items] of Map.groupBy(pending, one => one.function))
    warnOfEncrypted(session, items, `secrets of ${name}/${fn}`)
  const logins = await client.request('GET /fnd/v1/apps/:app_id/registries', { app_id: app.id })
  warnOfEncrypted(session, logins.items, `registry logins of ${name}`)
  if (app.annotations?.[invokeKeySetting]) terminal.note(`not exported: the invoke key of ${name}`)
  if (hasRedis)
    terminal.note(
      `not exported: the Redis keys of ${name}; save them with: fnd redis export ${name} <file>`,
    )
  return fns
}

/** Also names the volumes that have outlived their function. */
async function warnOfVolumes(
  { client, terminal }: Session,
  app: string | undefined,
): Promise<void> {
  const { items } = await client.request('GET /fnd/v1/volumes')
  for (const { function: name, paths } of items) {
    if (app !== undefined && !name.startsWith(`${app}/`)) continue
    for (const { path } of paths) {
      terminal.note(
        `not exported: the volume ${path} of ${name}; save it with: ` +
          `fnd volumes cp ${shellWord(`${name}:${path}`)} <dir>`,
      )
    }
  }
}

function warnOfEncrypted(
  { terminal }: Session,
  items: readonly (WireSecret | WireRegistry)[],
  what: string,
): void {
  const names = items.map(one => ('name' in one ? one.name : one.host))
  if (names.length > 0) terminal.note(`not exported: ${what}: ${names.join(', ')}`)
}

/** Returns the fields of func.yaml that name the code. */
async function exportCode({ client, terminal }: Session, fn: WireFn, dir: string): Promise<object> {
  const hash = /^bundle:(sha256-[0-9a-f]{64})$/.exec(fn.image)?.[1]
  const byName = {
    image: fn.image,
    ...(fn.annotations?.[digestKey] === undefined && { pin: false }),
  }
  if (fn.annotations?.[layersSetting] !== undefined) {
    terminal.note(
      `not exported: the image ${fn.image} of ${fn.name}, which is in no registry; deploy where Docker has it, or use fnd restore --app`,
    )
  }
  if (hash === undefined) return { ...byName, files: await exportMountedFiles(client, fn, dir) }
  const response = await client.open('GET /fnd/v1/bundles/:hash/archive', { hash })
  if (response.status === 404) {
    terminal.note(`not exported: the code of ${fn.name}, because the server has no archive of it`)
    return byName
  }
  if (!response.ok || response.body === null) throw await client.failure(response)
  await unpackBundle(response.body, join(dir, 'code'))
  return { code: 'code' }
}

/** Returns the field `files`. */
async function exportMountedFiles(
  client: Session['client'],
  fn: WireFn,
  dir: string,
): Promise<string[] | undefined> {
  const hash = fn.annotations?.[filesSetting]
  if (typeof hash !== 'string') return undefined
  const response = await client.open('GET /fnd/v1/bundles/:hash/archive', { hash })
  if (!response.ok || response.body === null) throw await client.failure(response)
  await unpackBundle(response.body, join(dir, 'files'), 'all')
  const manifest = parseManifest(await Bun.file(join(dir, 'files/fnd.json')).text())
  return (manifest.kind === 'files' ? manifest.mounts : []).map(
    (one, index) => `files/${bundlePathOf(one, index)}:${one.target}${one.isReadOnly ? ':ro' : ''}`,
  )
}

async function isModuleAt(dir: string): Promise<boolean> {
  const file = Bun.file(join(dir, 'fnd.json'))
  return (await file.exists()) && parseManifest(await file.text()).kind === 'module'
}

function funcFileOf(
  fn: WireFn,
  code: object,
  triggers: readonly WireTrigger[],
  isModule: boolean,
): object {
  const settings: Record<string, unknown> = {}
  const schedules: Record<string, unknown> = {}
  const annotations: Record<string, unknown> = {}
  for (const [key, value] of Object.entries(fn.annotations ?? {})) {
    const setting = flagSettings.find(one => annotationKeyOf(one) === key)
    // A field is parsed as text, so a duration that the API stored as a number stays an annotation.
    const isField = setting !== undefined && parseSetting(setting, String(value)) === value
    const field = isField ? setting : structuredSettings.find(one => annotationKeyOf(one) === key)
    // For a function, the field `runtime` would name Fn's language.
    if (field && !(isModule && key === runtimeSetting)) settings[fieldNameOf(field)] = value
    else if (isScheduleKey(key))
      schedules[key.slice(schedulePrefix.length)] = scheduleFieldsOf(value as ScheduleFields)
    else if (
      ![invokeEndpoint, ...bundleSettings, pausedSetting, stoppedSetting].includes(key) &&
      ![layoutSetting, imageVolumesSetting].includes(key) &&
      !key.startsWith('fnd-deploy/')
    )
      annotations[key] = value
  }
  return {
    schema_version: 20180708,
    name: fn.name,
    ...code,
    memory: fn.memory,
    timeout: fn.timeout,
    idle_timeout: fn.idle_timeout,
    ...settings,
    config: escapeTexts(fn.config),
    annotations: escapeTexts(annotations),
    schedules: unlessEmpty(schedules),
    triggers: triggers.map(({ name, type, source, annotations = {} }) => {
      const { [httpEndpoint]: _, ...own } = annotations
      return { name, type, source, annotations: unlessEmpty(own) }
    }),
  }
}

function scheduleFieldsOf(fields: ScheduleFields): object {
  return { ...fields, ...(fields.headers && { headers: escapeTexts(fields.headers) ?? {} }) }
}

function escapeTexts(
  map: Readonly<Record<string, unknown>> | null | undefined,
): object | undefined {
  return unlessEmpty(mapTexts(map, escapeVariables))
}

function unlessEmpty(map: object): object | undefined {
  return Object.keys(map).length === 0 ? undefined : map
}

/** Writes a number with the digits that the server has. */
const exactNumber: ScalarTag = {
  tag: 'tag:yaml.org,2002:float',
  default: true,
  identify: isExactNumber,
  resolve: Number,
  stringify: ({ value }) => JSON.stringify(value),
}

/** Only the owner may read the file, since config often holds passwords. */
function writeYaml(dir: string, name: string, value: object): void {
  mkdirSync(dir, { recursive: true })
  writeFileSync(
    join(dir, name),
    stringify(value, {
      lineWidth: 0,
      blockQuote: false,
      doubleQuotedAsJSON: true,
      customTags: [exactNumber],
    }),
    { mode: 0o600 },
  )
}
