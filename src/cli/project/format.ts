/** The fields of func.yaml and app.yaml. */

import { parseQuota, quotaSyntax } from '../../model/memory-quota.ts'
import { appNames, parseAppNames } from '../../model/network/app-network.ts'
import { hostAddress } from '../../model/routing/hosts.ts'
import {
  overlapPolicies,
  scheduleError,
  schedulePlatforms,
  schedulePrefix,
} from '../../model/schedules/schedule.ts'
import {
  flagSettings,
  functionSettings,
  type SettingRow,
} from '../../model/settings/function-settings.ts'
import { fieldNameOf, type StoredValue } from '../../model/settings/setting.ts'
import { parseMilliCores } from '../../model/settings/setting-types.ts'
import { methodList } from '../../model/settings/settings.ts'
import {
  annotation,
  checked,
  fail,
  fields,
  flag,
  json,
  list,
  map,
  namesOf,
  oneOf,
  ownMap,
  pairs,
  type Reader,
  type Readers,
  setting,
  shortOrLong,
  stages,
  template,
  text,
  textList,
  verbatim,
  whole,
} from './document.ts'
import { adviceForMisplaced } from './unknown-fields.ts'

const host = checked(text, name => (name === '' ? undefined : hostAddress(name.toLowerCase())))
const hosts = { host: list(host), share_host: flag, redirect_www: flag }

const trigger = fields(
  {
    name: text,
    type: oneOf('http'),
    source: text,
    methods: checked(list(text), names => methodList(names.map(name => name.toUpperCase()))),
    ...hosts,
    annotations: ownMap(json(text)),
  },
  'source',
)

const scheduleFields = fields(
  {
    cron: text,
    zone: text,
    command: verbatim,
    enter: flag,
    body: json(text),
    method: yaml => text(yaml).toUpperCase(),
    path: text,
    headers: ownMap(template),
    overlap: oneOf(...overlapPolicies),
    platform: oneOf(...schedulePlatforms),
    paused: flag,
  },
  'cron',
)

/** Headers may hold variables, and a stage has only the fields that it changes. */
const schedule = checked(scheduleFields, ({ headers: _, body: __, ...own }, { field, isStage }) => {
  const { cron, zone } = own
  const times = { cron, ...(typeof zone === 'string' && { zone }) }
  return scheduleError(
    schedulePrefix + field.replace(/^.*?\bschedules\./, ''),
    isStage ? times : own,
  )
})

type SnakeCase<Name> = Name extends `${infer Head}-${infer Tail}`
  ? `${Head}_${SnakeCase<Tail>}`
  : Name

type SettingReaders = {
  readonly [S in Exclude<SettingRow, { isAnnotationOnly: true }> as SnakeCase<S['name']>]: Reader<
    StoredValue<S>
  >
}

/** One field for each row of the settings table. An annotation's field may also hold `''`. */
const settings = Object.fromEntries(
  flagSettings.map(row => [fieldNameOf(row), setting(row)]),
) as SettingReaders

/** In Fn's files, 0 means that no limit is given. */
const cpus: Reader<number | undefined> = yaml =>
  text(yaml) !== '' && parseMilliCores(text(yaml)) === 0 ? undefined : settings.cpus(yaml)

/** A list for a setting that is stored with commas. */
function joined(item: Reader<string>): Reader<string> {
  return yaml => textList(item)(yaml).join()
}

/** A file or folder of the project, or a text, that a container sees at `target`. */
export interface FileField {
  /** Relative to the project file. */
  readonly source?: string
  readonly content?: string
  readonly target: string
  readonly read_only?: boolean
}

const mountedFile = shortOrLong<FileField>(
  yaml => {
    const [, source = '', target, mode] = /^(.+):(\/[^:]*)(:ro)?$/.exec(text(yaml)) ?? []
    if (target === undefined) fail(yaml, 'must be like ./site.conf:/etc/site.conf:ro')
    return { source, target, read_only: mode !== undefined }
  },
  fields({ source: text, content: verbatim, target: text, read_only: flag }, 'target'),
)

const func = {
  // Fn.
  schema_version: text,
  name: text,
  version: text,
  entrypoint: verbatim,
  cmd: verbatim,
  build: list(verbatim),
  build_image: text,
  run_image: text,
  config: ownMap(template),
  annotations: ownMap(annotation),
  triggers: list(trigger),
  expects: fields({ config: list(fields({ name: text, required: flag }, 'name')) }),
  // Routes of IronFunctions and Fn 0.3.
  path: text,
  type: oneOf('sync', 'async', ''),
  headers: ownMap(list(text)),
  tmpfs_size: setting(functionSettings.route.tmpMb),
  max_concurrency: whole,
  jwt_key: template,
  // Accepted and ignored: only the old CLIs used these.
  tests: () => undefined,
  content_type: text,
  // fnd.
  code: text,
  exec: text,
  start: verbatim,
  commands: ownMap(verbatim),
  mode: oneOf('function', 'service', 'static'),
  include: list(text),
  exclude: list(text),
  override: ownMap(json(verbatim)),
  patch: flag,
  image: text,
  dockerfile: text,
  target: text,
  build_args: ownMap(template),
  build_secrets: list(verbatim),
  pin: flag,
  ...hosts,
  schedules: map(schedule),
  ...settings,
  cpus,
  processes: pairs(settings.processes),
  tcp: joined(settings.tcp),
  publish: joined(settings.publish),
  proxy_protocol: joined(settings.proxy_protocol),
  volumes: joined(settings.volumes),
  named_volumes: joined(settings.named_volumes),
  tmpfs: joined(settings.tmpfs),
  tmpfs_options: map(text),
  cap_drop: joined(settings.cap_drop),
  aliases: joined(settings.aliases),
  depends_on: joined(settings.depends_on),
  networks: joined(settings.networks),
  ignore_health_of: joined(settings.ignore_health_of),
  instances: settings.instances,
  async_methods: joined(settings.async_methods),
  args: textList(verbatim),
  entrypoint_args: list(verbatim),
  unset_variables: list(verbatim),
  ulimits: joined(settings.ulimits),
  pids_limit: settings.pids_limit,
  restart: settings.restart,
  health_command: shortOrLong(yaml => ['/bin/sh', '-c', verbatim(yaml)], list(verbatim)),
  files: list(mountedFile),
  secret_files: map(text),
  file_modes: map(fields({ mode: text, owner: text, default_owner: text, exact: flag })),
  volume_subfolders: map(map(fields({ mode: text, owner: text }))),
  volume_options: map(fields({ subpath: text, sync: flag, ignore: list(text) })),
  // Fn's language, or the setting of a web service.
  runtime: text,
}

const funcFields = fields({ ...func, stages: stages(fields(func)) })

export const funcFile: typeof funcFields = yaml => {
  const names = namesOf(yaml)
  const has = (...some: string[]) => some.some(name => names.includes(name))
  // Knative's files have had `specVersion` since 2022.
  const isKnative = has('specVersion') || (has('created') && has('builder', 'buildpacks'))
  if (isKnative && !has('schema_version', 'code', 'exec', 'start')) {
    const fix = "name the function's source file, or deploy its image with --image"
    fail(yaml, `is Knative's func.yaml, which has only its name in common with Fn's; ${fix}`)
  }
  return funcFields(yaml)
}

const allowFrom: Reader<string[]> = yaml => {
  const names = parseAppNames(list(text)(yaml).join())
  const error = appNames(names)
  return error === undefined ? names : fail(yaml, error)
}

const app = {
  name: text,
  config: ownMap(template),
  annotations: ownMap(annotation),
  syslog_url: text,
  shape: text,
  redis: flag,
  isolated: flag,
  allow_from: allowFrom,
  memory_quota: (yaml => parseQuota(text(yaml)) ?? fail(yaml, `must be ${quotaSyntax}`)) as Reader<
    number | ''
  >,
  services: map(funcFields),
  functions: map(funcFields),
}

/** The two fields that list what an app runs. Each takes any kind of entry. */
export const sections = ['services', 'functions'] as const

const appFields = <R extends Readers>(readers: R) =>
  fields<R, never>(readers, undefined, key =>
    /^allow[-_]hosts?$/.test(key)
      ? 'only an admin sets it, with fnd apps update APP --allow-host'
      : adviceForMisplaced(key, Object.keys(func)),
  )

export const appFile = appFields({ ...app, stages: stages(appFields(app)) })

export type FuncFile = ReturnType<typeof funcFile>
export type AppFile = ReturnType<typeof appFile>
