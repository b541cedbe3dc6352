/**
 * Finds what a command uses that an older fnd would misread, each with the command version from
 * which it is understood. Pure. An unknown field or setting needs the newest version.
 */

import { bundlesInSettings } from '../../model/images/stored-image.ts'
import { parseSyslogUrl, usesLineFeeds } from '../../model/logs/syslog-url.ts'
import type { Annotations, App, Fn, Trigger } from '../../model/objects.ts'
import { isScheduleKey, schedulePrefix } from '../../model/schedules/schedule.ts'
import { type ObjectKind, settingPrefix, settingVersions } from '../../model/settings/settings.ts'
import { ownCommandVersion, versionOfKind } from './codec.ts'
import { type Command, stepsIn } from './commands.ts'
import type { Reads } from './state.ts'

export interface Feature {
  /** The name shown to users in the error message. */
  readonly name: string
  /** The first command version that understands it. */
  readonly since: number
}

/** The fields of objects and patches that fnd's previous version knows. */
const releasedFields = [
  'id',
  'name',
  'appId',
  'fnId',
  'type',
  'source',
  'image',
  'memoryMb',
  'timeoutS',
  'idleTimeoutS',
  'config',
  'annotations',
  'syslogUrl',
  'shape',
  'createdMs',
  'updatedMs',
  'emptyConfig',
]

const commandNames: Partial<Record<Command['type'], string>> = {
  'token.revoke': 'revoking the tokens that were made with a token (--keep-created keeps them)',
}

/** An app, function or trigger that a command writes: all of it, or a patch and the old object. */
interface Write {
  readonly kind: ObjectKind
  readonly fields: WrittenFields
  readonly old: WrittenFields | undefined
}

type WrittenFields = Partial<Pick<App & Fn & Trigger, 'annotations' | 'image' | 'syslogUrl'>>
type Objects = Pick<Reads, ObjectKind>

/** Unchanged values do not count, because Fn's tools send back what they read. */
export function featuresOf(command: Command, objects: Objects): Feature[] {
  const name = commandNames[command.type] ?? `the command ${command.type}`
  const writes = stepsIn(command).flatMap(step => writesOf(step, objects))
  return [{ name, since: versionOfKind(command.type) }, ...writes.flatMap(featuresOfWrite)]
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
    const images = [changedImage(write), ...added.map(hash => `bundle:${hash}`)]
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

function featuresOfWrite({ kind, fields, old }: Write): Feature[] {
  const features = Object.keys(fields)
    .filter(field => !releasedFields.includes(field))
    .map(field => ({ name: `the field ${field}`, since: ownCommandVersion }))
  const url =
    fields.syslogUrl === old?.syslogUrl ? undefined : parseSyslogUrl(fields.syslogUrl ?? '')
  if (url?.ok && usesLineFeeds(url.target))
    features.push({ name: 'framing=lf in the syslog URL', since: 13 })
  return [...features, ...settingFeatures(kind, fields.annotations ?? {}, old?.annotations ?? {})]
}

function changedImage({ fields, old }: Write): string | undefined {
  return fields.image === old?.image ? undefined : fields.image
}

function settingFeatures(kind: ObjectKind, written: Annotations, old: Annotations): Feature[] {
  const versions = new Map(Object.entries(settingVersions[kind]))
  const isRemoval = (text: string) => text === '""' || text === 'null'
  return Object.entries(written)
    .filter(([key, text]) => key.startsWith(settingPrefix) && !isRemoval(text) && old[key] !== text)
    .map(([key, text]) => {
      const setting = (isScheduleKey(key) ? schedulePrefix : key).slice(settingPrefix.length)
      const valueVersion = versions.get(`${setting}=${text}`)
      if (valueVersion !== undefined)
        return { name: `the setting ${key}=${text}`, since: valueVersion }
      return { name: `the setting ${key}`, since: versions.get(setting) ?? ownCommandVersion }
    })
}
