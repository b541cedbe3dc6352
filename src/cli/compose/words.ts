/** Puts advice into the words of a Compose file. Pure. */

import { flagSettings, functionSettings } from '../../model/settings/function-settings.ts'
import { fieldNameOf } from '../../model/settings/setting.ts'
import { type FieldWriter, inFieldWords, mapAdvice } from '../project/field-words.ts'

/** The fields of app.yaml that a key of Compose sets, and that `x-fnd` therefore lacks. */
const fieldsByKey = {
  environment: 'config expects unset_variables',
  image: 'image',
  build: 'build code dockerfile target build_args build_secrets',
  command: 'start cmd args',
  entrypoint: 'entrypoint service_entrypoint entrypoint_args',
  volumes: 'volumes named_volumes volume_options volume_subfolders files',
  tmpfs: 'tmpfs_options',
  secrets: 'secret_files',
  depends_on: 'depends_on ignore_health_of',
  networks: 'networks',
}

/** The Compose keys that advice prefers, for fields that `x-fnd` can set too. */
const preferredKeys: Readonly<Record<string, string>> = {
  memory: 'mem_limit',
  stop_timeout: 'stop_grace_period',
  instances: 'deploy.replicas',
  restart: 'restart',
  pull: 'pull_policy',
  update_order: 'deploy.update_config.order',
  ...Object.fromEntries(
    'cpus init user working_dir stop_signal tmpfs pids_limit ulimits tty stdin_open read_only cap_drop'
      .split(' ')
      .map(one => [one, one]),
  ),
}

export function composeKeyOf(field: string): string | undefined {
  return Object.entries(fieldsByKey).find(([, all]) => all.split(' ').includes(field))?.[0]
}

const units: Readonly<Record<string, string>> = { memory: 'm', stop_timeout: 's' }

export const writeComposeKey: FieldWriter = (field, value) => {
  const key = composeKeyOf(field) ?? preferredKeys[field] ?? `x-fnd.${field}`
  if (value === undefined) return key
  if (field === 'config') return `${key}: [${value}]`
  if (key === 'entrypoint' && value === 'none') return `${key}: []`
  return `${key}: ${value}${/^\d+$/.test(value) ? (units[field] ?? '') : ''}`
}

const advisedSettings = [...flagSettings, functionSettings.service.healthCommand]

/** Some advice names a field of app.yaml instead of a flag. */
const advisedField = new RegExp(
  String.raw`(?<=\b(?:set|raise) )(?=[a-z]+[_:])(?:${advisedSettings.map(fieldNameOf).join('|')})\b`,
  'g',
)

/** `given` are the arguments of the command. */
export function inComposeWords(text: string, given: readonly string[] = []): string {
  return mapAdvice(inFieldWords(text, given, writeComposeKey), part =>
    part.replace(advisedField, field => writeComposeKey(field)),
  )
}
