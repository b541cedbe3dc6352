/** Converts a project's files to the fields of `POST /fnd/v1/projects`. Pure. */

import type { FnInput } from '../../model/inputs.ts'
import { memoryQuotaSetting } from '../../model/memory-quota.ts'
import { networkAnnotations } from '../../model/network/app-network.ts'
import { hostAnnotations, hostField } from '../../model/routing/hosts.ts'
import { methodsSetting } from '../../model/routing/methods.ts'
import { fnChangesOf, fnFieldsOf, nameOf, sourceOf } from '../../model/routing/v1-route.ts'
import { isScheduleKey, schedulePrefix } from '../../model/schedules/schedule.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf, fieldNameOf } from '../../model/settings/setting.ts'
import { toApiSettings } from '../../model/settings/setting-texts.ts'
import type { AppFile, FuncFile } from './format.ts'
import type { Project, ProjectFn } from './load.ts'
import { expandVariables, type Variables } from './variables.ts'

const { args, entrypointArgs, healthCommand, secretFiles, unsetVariables } =
  functionSettings.service
/** Settings that have a field in a project file, but no flag. */
export const structuredSettings = [
  functionSettings.service.fileModes,
  functionSettings.volume.mountOptions,
  functionSettings.volume.subfolders,
  functionSettings.service.tmpfsOptions,
  args,
  entrypointArgs,
  healthCommand,
  secretFiles,
  unsetVariables,
]

export function appRequest({ name, file = '', fields, isWhole }: Project, variables: Variables) {
  const { syslog_url, shape, redis, memory_quota: quota, isolated, allow_from } = fields
  const { config, annotations } = expandMaps(file, fields, variables)
  return {
    name,
    syslog_url,
    shape,
    redis,
    annotations: {
      ...annotations,
      ...(quota !== undefined && { [memoryQuotaSetting]: quota }),
      ...networkAnnotations(isolated, allow_from),
    },
    config,
    empty_config: emptyNames(config),
    is_whole: isWhole,
  }
}

/** Builds a function's fields, except its code. `flags` override the file. */
export function fnRequest(fn: ProjectFn, flags: FnInput, variables: Variables) {
  const { file, fields, route } = fn
  const { path, host, share_host, redirect_www, expects, cpus, jwt_key = '', ...rest } = fields
  const given = { ...rest, jwt_key: expandVariables(file, jwt_key, variables) }
  const base = route
    ? fnFieldsOf({ ...given, path: route.path }, route.dialect)
    : fnChangesOf(given)
  const { config, annotations } = expandMaps(file, fields, variables)
  const ofRoute = route && [
    {
      name: fn.name,
      source: sourceOf(route.path),
      ...(host && { host }),
      ...(redirect_www !== undefined && { redirect_www }),
    },
  ]
  const empty = emptyNames(config).filter(name => flags.config?.[name] === undefined)
  return {
    ...base,
    ...flags,
    name: fn.name,
    config: { ...config, ...flags.config },
    empty_config: [...empty, ...(flags.empty_config ?? [])],
    annotations: {
      ...annotations,
      ...base.annotations,
      ...settingsOf(fields),
      ...schedulesOf(fn, variables),
      ...flags.annotations,
    },
    triggers: (fields.triggers ?? ofRoute)?.map(one => triggerRequest(one, share_host)),
    source: path?.replace(/^\/*/, '/'),
    host: hostField(host),
    redirect_www,
    share_host,
    ...(fn.secrets && { secrets: fn.secrets }),
    requires: expects?.config?.filter(one => one.required).map(one => one.name),
  }
}

/** What the file itself says. `flagged` is the function with the deploy's flags applied. */
export function declarationsOf({ fields }: ProjectFn, flagged: ProjectFn) {
  const ofAnnotations = Object.keys(fields.annotations ?? {})
    .filter(isScheduleKey)
    .map(key => key.slice(schedulePrefix.length))
  return {
    declared_schedules: [...Object.keys(fields.schedules ?? {}), ...ofAnnotations],
    declares_triggers: flagged.fields.triggers === fields.triggers,
  }
}

export function settingsOf(fields: FuncFile): Record<string, unknown> {
  const { annotations } = toApiSettings(setting => {
    const value: unknown = Reflect.get(fields, fieldNameOf(setting))
    if (setting.name === 'runtime' && value !== '' && setting.type.check(value)) return undefined
    // Fn's CLI writes an empty format for the default. Any other empty field resets its setting.
    return value === '' && setting.name === 'format' ? undefined : value
  })
  const structured = structuredSettings
    .map(setting => [annotationKeyOf(setting), Reflect.get(fields, fieldNameOf(setting))])
    .filter(([, value]) => value !== undefined)
  return { ...annotations, ...Object.fromEntries(structured) }
}

function schedulesOf({ file, fields }: ProjectFn, variables: Variables): Record<string, unknown> {
  const expand = (text: string) => expandVariables(file, text, variables)
  return Object.fromEntries(
    Object.entries(fields.schedules ?? {}).map(([name, schedule]) => [
      schedulePrefix + name,
      { ...schedule, ...(schedule.headers && { headers: mapTexts(schedule.headers, expand) }) },
    ]),
  )
}

function triggerRequest(trigger: NonNullable<FuncFile['triggers']>[number], isShared?: boolean) {
  const { name, source, methods, host, share_host = isShared, redirect_www, annotations } = trigger
  return {
    name: name ?? nameOf(source.replace(/\*$/, 'all')),
    source: source.replace(/^\/?/, '/'),
    annotations: {
      ...annotations,
      ...(methods && { [methodsSetting]: methods.map(method => method.toUpperCase()) }),
      ...hostAnnotations({ host: hostField(host), share_host, redirect_www }),
    },
  }
}

function emptyNames(config: Readonly<Record<string, string>>): string[] {
  return Object.keys(config).filter(name => config[name] === '')
}

function expandMaps(
  file: string,
  { config, annotations }: AppFile | FuncFile,
  variables: Variables,
) {
  const expand = (text: string) => expandVariables(file, text, variables)
  return { config: mapTexts(config, expand), annotations: mapTexts(annotations, expand) }
}

export function mapTexts<T>(
  map: Readonly<Record<string, T>> | null | undefined,
  change: (text: string) => string,
): Record<string, T | string> {
  const entries = Object.entries(map ?? {})
  return Object.fromEntries(
    entries.map(([key, value]) => [key, typeof value === 'string' ? change(value) : value]),
  )
}
