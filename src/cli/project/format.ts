/** The fields of func.yaml and app.yaml. */
import {
  fieldNameOf,
  flagSettings,
  functionSettings,
  type SettingRow,
  type StoredValue,
} from '../../model/function-settings.ts'
import { overlapPolicies, schedulePlatforms, schedulePrefix } from '../../model/schedule.ts'
import {
  exactJson,
  fields,
  flag,
  json,
  list,
  map,
  oneOf,
  pairs,
  type Reader,
  setting,
  text,
  whole,
} from './document.ts'

const hosts = { host: list(text), share_host: flag, redirect_www: flag }

const trigger = fields(
  {
    name: text,
    type: oneOf('http'),
    source: text,
    methods: list(text),
    ...hosts,
    annotations: map(json),
  },
  'source',
)

const schedule = fields(
  {
    cron: text,
    zone: text,
    body: exactJson,
    method: yaml => text(yaml).toUpperCase(),
    path: text,
    headers: map(text),
    overlap: oneOf(...overlapPolicies),
    platform: oneOf(...schedulePlatforms),
    paused: flag,
  },
  'cron',
)

const fnAnnotation: Reader<unknown> = yaml =>
  yaml.field.includes(schedulePrefix) ? exactJson(yaml) : json(yaml)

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

const func = {
  // Fn.
  schema_version: text,
  name: text,
  version: text,
  entrypoint: text,
  cmd: text,
  build: list(text),
  build_image: text,
  run_image: text,
  config: map(text),
  annotations: map(fnAnnotation),
  triggers: list(trigger),
  expects: fields({ config: list(fields({ name: text, required: flag }, 'name')) }),
  // Routes of IronFunctions and Fn 0.3.
  path: text,
  type: oneOf('sync', 'async', ''),
  headers: map(list(text)),
  cpus: text,
  tmpfs_size: setting(functionSettings.route.tmpMb),
  max_concurrency: whole,
  jwt_key: text,
  // Accepted and ignored: only the old CLIs used these.
  tests: json,
  content_type: text,
  // fnd.
  code: text,
  exec: text,
  start: text,
  mode: oneOf('function', 'service'),
  include: list(text),
  exclude: list(text),
  override: map(json),
  patch: flag,
  image: text,
  pin: flag,
  ...hosts,
  schedules: map(schedule),
  ...settings,
  processes: pairs(settings.processes),
  async_methods: (yaml => list(settings.async_methods)(yaml).join()) as Reader<string>,
  // Fn's language, or the setting of a web service.
  runtime: text,
}

export const funcFile = fields({ ...func, stages: map(fields(func)) })

const app = {
  name: text,
  config: map(text),
  annotations: map(json),
  syslog_url: text,
  shape: text,
  redis: flag,
  functions: map(funcFile),
}

export const appFile = fields({ ...app, stages: map(fields(app)) })

export type FuncFile = ReturnType<typeof funcFile>
export type AppFile = ReturnType<typeof appFile>

/** Matches `${NAME}` anywhere in a value, or `$NAME` as the whole value. `$$` escapes either. */
export const variable = /\$+\{\w+\}|^\$+[A-Z_][A-Z\d_]*$/g
