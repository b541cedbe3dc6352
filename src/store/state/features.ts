/**
 * Finds what a command uses that an older fnd would misread, each with the command version from
 * which it is understood. Pure. An unknown setting needs the newest version.
 */

import { bundlesInSettings } from '../../model/images/stored-image.ts'
import type { Annotations, App, Fn, Trigger } from '../../model/objects.ts'
import { hostSetting } from '../../model/routing/hosts.ts'
import { patternOf } from '../../model/routing/patterns.ts'
import {
  enteringSchedulesSince,
  hasEnterField,
  isCommandSchedule,
  isExtendedSchedule,
  isScheduleKey,
  scheduledCommandsSince,
  schedulePrefix,
} from '../../model/schedules/schedule.ts'
import { type ObjectKind, settingPrefix, settingVersions } from '../../model/settings/settings.ts'
import { ownCommandVersion, versionOfKind } from './codec.ts'
import {
  type AppPatch,
  type Command,
  type FnPatch,
  stepsIn,
  type TriggerPatch,
} from './commands.ts'
import { deployedSecretsSince } from './kinds/secrets.ts'
import { tokenHostsSince } from './kinds/tokens.ts'
import type { Reads } from './state.ts'

export interface Feature {
  /** The name shown to users in the error message. */
  readonly name: string
  /** The first command version that understands it. */
  readonly since: number
}

type Field = keyof (App & AppPatch & Fn & FnPatch & Trigger & TriggerPatch)

/** A new field of an object or a patch does not compile until it has a version here. */
const fieldVersions: Readonly<Record<Field, number>> = {
  id: 1,
  name: 1,
  appId: 1,
  fnId: 1,
  type: 1,
  source: 1,
  image: 1,
  memoryMb: 1,
  timeoutS: 1,
  idleTimeoutS: 1,
  config: 1,
  annotations: 1,
  syslogUrl: 1,
  shape: 1,
  createdMs: 1,
  updatedMs: 1,
  emptyConfig: 4,
}

const fieldNames: Partial<Record<Field, string>> = { emptyConfig: 'empty config values' }

const commandNames: Partial<Record<Command['type'], string>> = {
  'token.revoke': 'revoking the tokens that were made with a token (--keep-created keeps them)',
  batch: 'several changes in one step',
  'fn.deploy': 'function versions',
  'fn.traffic': 'function versions',
  'fn.restart': 'restarting a function',
  'secrets.update': 'secrets',
  'secrets.prepare': 'secrets of a service that is not deployed yet',
  'offsite.enable': 'off-site backups',
  'offsite.disable': 'off-site backups',
  'webhook.set': 'the webhook',
  'webhook.delete': 'the webhook',
  'redis.enable': 'Redis',
  'volume.create': 'volumes',
  'backup.saved': 'recording the last backup',
  'token.create': 'access tokens',
  'token.delete': 'access tokens',
  'admin-token.rotate': 'rotating the admin token',
  'secrets-key.rotate': 'rotating the secrets key',
  'join-token.delete': 'revoking join tokens',
  'join-tokens.delete': 'revoking join tokens',
  'certificate.set': 'ACME certificates',
}

/** An app, function or trigger that a command writes: all of it, or a patch and the old object. */
interface Write {
  readonly kind: ObjectKind
  readonly fields: WrittenFields
  readonly old: WrittenFields | undefined
}

type WrittenFields = Partial<
  Pick<App & Fn & Trigger, 'annotations' | 'source' | 'syslogUrl' | 'image'>
>
type Objects = Pick<Reads, ObjectKind>

/** Unchanged values do not count, because Fn's tools send back what they read. */
export function featuresOf(command: Command, objects: Objects): Feature[] {
  const name = commandNames[command.type] ?? `the command ${command.type}`
  const hasHosts = command.type === 'token.create' && command.token.hosts !== undefined
  const hasSecrets =
    command.type === 'batch' && command.commands.some(({ type }) => type === 'secrets.update')
  const writes = stepsIn(command).flatMap(step => writesOf(step, objects))
  return [
    { name, since: versionOfKind(command.type) },
    ...(hasHosts ? [{ name: 'host names of a token', since: tokenHostsSince }] : []),
    ...(hasSecrets ? [{ name: 'secrets in a deploy', since: deployedSecretsSince }] : []),
    ...writes.flatMap(featuresOfWrite),
  ]
}

/**
 * The images that the command gives to functions. The bundles in their settings count too, and
 * those that it gives to synced volumes.
 */
export function newImagesOf(
  command: Command,
  objects: Objects & Pick<Reads, 'wantedFiles'>,
): string[] {
  const writes = stepsIn(command).flatMap(step => writesOf(step, objects))
  const ofVolumes = stepsIn(command).flatMap(step => {
    if (step.type !== 'files.set') return []
    const known = objects.wantedFiles(step.appId).map(({ bundle }) => bundle)
    return step.sources.flatMap(({ bundle }) => (known.includes(bundle) ? [] : `bundle:${bundle}`))
  })
  const ofFns = writes.flatMap(write => {
    const known = bundlesInSettings(write.old ?? {})
    const added = bundlesInSettings(write.fields).filter(hash => !known.includes(hash))
    const images = [changedValue(write, 'image'), ...added.map(hash => `bundle:${hash}`)]
    return images.filter(image => image !== undefined)
  })
  return [...ofFns, ...ofVolumes]
}

function writesOf(command: Command, objects: Objects): Write[] {
  switch (command.type) {
    case 'app.create':
      return [{ kind: 'app', fields: command.app, old: undefined }]
    case 'fn.create':
      return [{ kind: 'fn', fields: command.fn, old: undefined }]
    case 'trigger.create':
      return [{ kind: 'trigger', fields: command.trigger, old: undefined }]
    case 'app.update':
      return [{ kind: 'app', fields: command.patch, old: objects.app(command.id) }]
    case 'fn.update':
    case 'fn.deploy':
      return [{ kind: 'fn', fields: command.patch, old: objects.fn(command.id) }]
    case 'trigger.update':
      return [{ kind: 'trigger', fields: command.patch, old: objects.trigger(command.id) }]
    default:
      return []
  }
}

function featuresOfWrite(write: Write): Feature[] {
  const { kind, fields, old } = write
  const features = (Object.keys(fields) as Field[]).map(field => ({
    name: fieldNames[field] ?? `the field ${field}`,
    since: fieldVersions[field] ?? ownCommandVersion,
  }))
  const source = changedValue(write, 'source')
  if (source !== undefined && patternOf(source) !== undefined) {
    features.push({ name: `the path pattern ${source}`, since: 5 })
  }
  const hosts = fields.annotations?.[hostSetting] ?? ''
  if (/^(\[|"\*)/.test(hosts) && hosts !== old?.annotations?.[hostSetting]) {
    features.push({ name: 'several host names, or a wildcard', since: 6 })
  }
  if (changedValue(write, 'syslogUrl')?.includes('?format=')) {
    features.push({ name: 'a format in syslog_url', since: 5 })
  }
  if (limitsCpuOfProcess(write)) {
    features.push({ name: 'a CPU limit for a function that is not an image', since: 7 })
  }
  return [...features, ...settingFeatures(kind, fields.annotations ?? {}, old?.annotations ?? {})]
}

/** An older fnd accepts the setting, but limits only containers. */
function limitsCpuOfProcess({ fields, old }: Write): boolean {
  const [now, before] = [fields, old].map(one => one?.annotations?.[`${settingPrefix}cpus`])
  const isBundle = (fields.image ?? old?.image)?.startsWith('bundle:') === true
  return isBundle && Number(now) > 0 && now !== before
}

function changedValue({ fields, old }: Write, field: 'source' | 'syslogUrl' | 'image') {
  return fields[field] === old?.[field] ? undefined : fields[field]
}

function settingFeatures(kind: ObjectKind, written: Annotations, old: Annotations): Feature[] {
  const versions = new Map(Object.entries(settingVersions[kind]))
  const isRemoval = (text: string) => text === '""' || text === 'null'
  return Object.entries(written)
    .filter(([key, text]) => key.startsWith(settingPrefix) && !isRemoval(text) && old[key] !== text)
    .map(([key, text]) => {
      const isSchedule = isScheduleKey(key)
      if (isSchedule && hasEnterField(text))
        return { name: 'schedules with enter', since: enteringSchedulesSince }
      if (isSchedule && isCommandSchedule(text))
        return { name: 'schedules with a command', since: scheduledCommandsSince }
      if (isSchedule && isExtendedSchedule(text)) {
        const name =
          'schedules with more than cron, zone and body, a step like 5/15, or over 512 bytes'
        return { name, since: 6 }
      }
      const setting = (isSchedule ? schedulePrefix : key).slice(settingPrefix.length)
      const valueVersion = versions.get(`${setting}=${text}`)
      if (valueVersion !== undefined)
        return { name: `the setting ${key}=${text}`, since: valueVersion }
      const name = isSchedule ? 'schedules' : `the setting ${key}`
      return { name, since: versions.get(setting) ?? ownCommandVersion }
    })
}
