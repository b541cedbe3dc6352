/** The fields of func.yaml and app.yaml. */
import { fields, flag, json, list, map, oneOf, seconds, text, whole } from './document.ts'

const trigger = fields(
  {
    name: text,
    type: oneOf('http'),
    source: text,
    methods: list(text),
    host: text,
    annotations: map(json),
  },
  'source',
)

/** Fields that stand for the annotation `fnd.io/<field, with hyphens>`. */
const settings = {
  concurrency: whole,
  min_instances: whole,
  max_instances: whole,
  network: text,
  dialect: oneOf('fn', 'iron'),
  pull: text,
  pause_after_ms: whole,
  format: text,
  async: flag,
  attempts: whole,
  retry_delay: text,
  max_retry_delay: text,
  max_running: whole,
  max_waiting: whole,
  async_timeout: text,
  keep_results: text,
  keep_failed: text,
  on_success: text,
  on_failure: text,
}

const func = {
  // Fn.
  schema_version: text,
  name: text,
  version: text,
  runtime: text,
  entrypoint: text,
  cmd: text,
  build: list(text),
  build_image: text,
  run_image: text,
  memory: whole,
  timeout: seconds,
  idle_timeout: seconds,
  config: map(text),
  annotations: map(json),
  triggers: list(trigger),
  expects: fields({ config: list(fields({ name: text, required: flag }, 'name')) }),
  // Routes of IronFunctions and Fn 0.3.
  path: text,
  type: oneOf('sync', 'async', ''),
  headers: map(list(text)),
  cpus: text,
  tmpfs_size: whole,
  max_concurrency: whole,
  jwt_key: text,
  // Only the old command lines used these.
  tests: json,
  content_type: text,
  // fnd.
  code: text,
  exec: text,
  include: list(text),
  image: text,
  pin: flag,
  host: text,
  schedules: map(fields({ cron: text, zone: text, body: json }, 'cron')),
  ...settings,
}

export const funcFile = fields({ ...func, stages: map(fields(func)) })

const app = {
  name: text,
  config: map(text),
  annotations: map(json),
  syslog_url: text,
  shape: text,
  functions: map(funcFile),
}

export const appFile = fields({ ...app, stages: map(fields(app)) })

export type FuncFile = ReturnType<typeof funcFile>
export type AppFile = ReturnType<typeof appFile>

export const settingFields = Object.keys(settings) as (keyof typeof settings)[]

export function settingKey(field: string): string {
  return `fnd.io/${field.replaceAll('_', '-')}`
}

/** `${NAME}` anywhere in a value, or `$NAME` as all of it. One more `$` in front escapes either. */
export const variable = /\$+\{\w+\}|^\$+[A-Z_][A-Z\d_]*$/g
