/** What the files of a project say, in the fields of `POST /fnd/v1/projects`. Pure. */

import type { FnInput } from '../../api/objects/validate.ts'
import { fnChangesOf, fnFieldsOf, nameOf, sourceOf } from '../../api/v1/route-fields.ts'
import { schedulePrefix } from '../../queue/schedule.ts'
import { methodsSetting } from '../../store/state/methods.ts'
import { hostSetting } from '../../store/state/settings.ts'
import { CliError } from '../failure.ts'
import type { Host } from '../session.ts'
import { type AppFile, type FuncFile, settingFields, settingKey, variable } from './format.ts'
import type { Project, ProjectFn } from './load.ts'

type Variables = Host['env']

export function appRequest({ name, file = '', fields, isWhole }: Project, variables: Variables) {
  const { syslog_url, shape } = fields
  const { config, annotations } = expandedMaps(file, fields, variables)
  return {
    name,
    syslog_url,
    shape,
    annotations,
    config,
    empty_config: emptyNames(config),
    is_whole: isWhole,
  }
}

/** Everything but the code. `flags` come from the command line, and win. */
export function fnRequest(fn: ProjectFn, flags: FnInput, variables: Variables) {
  const { file, fields, route } = fn
  const { path, host, expects, jwt_key = '', ...rest } = fields
  const given = { ...rest, jwt_key: expanded(file, jwt_key, variables) }
  const base = route
    ? fnFieldsOf({ ...given, path: route.path }, route.dialect)
    : fnChangesOf(given)
  const { config, annotations } = expandedMaps(file, fields, variables)
  const ofRoute = route && [{ name: fn.name, source: sourceOf(route.path), ...(host && { host }) }]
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
      ...flags.annotations,
    },
    triggers: (fields.triggers ?? ofRoute)?.map(triggerRequest),
    source: path?.replace(/^\/*/, '/'),
    host: host?.toLowerCase(),
    requires: expects?.config?.filter(one => one.required).map(one => one.name),
  }
}

function settingsOf(fields: FuncFile): Record<string, unknown> {
  const settings = settingFields.filter(field => (fields[field] ?? '') !== '')
  const schedules = Object.entries(fields.schedules ?? {}).map(([name, schedule]) => [
    schedulePrefix + name,
    schedule,
  ])
  return Object.fromEntries([
    ...settings.map(field => [settingKey(field), fields[field]]),
    ...schedules,
  ])
}

function triggerRequest({
  name,
  source,
  methods,
  host,
  annotations,
}: NonNullable<FuncFile['triggers']>[number]) {
  return {
    name: name ?? nameOf(source.replace(/\*$/, 'all')),
    source: source.replace(/^\/?/, '/'),
    annotations: {
      ...annotations,
      ...(methods && { [methodsSetting]: methods.map(method => method.toUpperCase()) }),
      ...(host && { [hostSetting]: host.toLowerCase() }),
    },
  }
}

function emptyNames(config: Readonly<Record<string, string>>): string[] {
  return Object.keys(config).filter(name => config[name] === '')
}

function expandedMaps(
  file: string,
  { config, annotations }: AppFile | FuncFile,
  variables: Variables,
) {
  const expand = (text: string) => expanded(file, text, variables)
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

function expanded(file: string, text: string, variables: Variables): string {
  return text.replace(variable, found => {
    if (found.startsWith('$$')) return found.slice(1)
    const value = variables[found.replace(/\W/g, '')]
    if (typeof value === 'string') return value
    throw new CliError('usage', `${file}: ${found} is not set`, {
      hint: `set it in the environment or with --env-file; for the text itself write $${found}`,
    })
  })
}
