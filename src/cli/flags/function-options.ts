/** The flags for function settings, shared by `fnd deploy`, `diff`, `run` and `fns update`. */
import { type Command, InvalidArgumentError, Option } from 'commander'
import { flagSettings, functionSettings } from '../../model/settings/function-settings.ts'
import type { Setting } from '../../model/settings/setting.ts'
import { describeDefault, parseSetting, toApiSettings } from '../../model/settings/setting-texts.ts'
import type { FnFields } from '../../wire/objects.ts'
import { lazyEnvFile } from '../env-file.ts'
import { overriddenKeys, spacedNameWarnings, unprotectedWarnings } from './input-warnings.ts'
import { type FnOptions, joinValues, keyJson, keyValue } from './options.ts'

const settingsHeading = 'Service and function settings:'
const queueHeading = 'Settings for queued calls:'

export function addFnOptions<C extends Command>(command: C): C {
  const others = [
    new Option('--config <KEY=VALUE>', 'set an environment variable; repeatable').argParser(
      keyValue,
    ),
    new Option('--env-file <file>', 'set the variables of a .env file; repeatable').argParser(
      lazyEnvFile,
    ),
    new Option('--annotation <KEY=JSON>', 'set an annotation; repeatable').argParser(keyJson),
  ]
  for (const option of others) command.addOption(option.helpGroup(settingsHeading))
  for (const setting of flagSettings) {
    // The `--port` of `fnd run` and `fnd dev` is that of their server.
    if (command.options.some(({ long }) => long === `--${setting.name}`)) continue
    const isQueue = Object.values<Setting>(functionSettings.queue).includes(setting)
    for (const option of optionsOf(setting)) {
      command.addOption(option.helpGroup(isQueue ? queueHeading : settingsHeading))
    }
  }
  return command
}

/** The default is only displayed: an update must not reset a setting that it does not mention. */
function optionsOf(setting: Setting): Option[] {
  const { flag: name = setting.name, type, help } = setting
  const shown = describeDefault(setting, value =>
    typeof value === 'boolean' ? (value ? 'on' : 'off') : String(value),
  )
  if (type.placeholder === undefined) {
    return [
      new Option(`--${name}`, `${help} (default: ${shown})`),
      new Option(`--no-${name}`, `turn --${name} off`),
    ]
  }
  const text = type.isList ? `${help}; repeatable` : help
  const description = shown === undefined ? text : `${text} (default: ${shown})`
  const option = new Option(`--${name} <${type.placeholder}>`, description)
  if (type.choices !== undefined) option.choices(type.choices)
  const parse = (value: string, before: unknown) =>
    parseFlag(setting, type.isList ? joinValues(value, before as string | undefined) : value)
  return [option.argParser(parse)]
}

/** Checks the minimum here because the API would take `--memory 0` to mean the default. */
function parseFlag(setting: Setting, text: string): unknown {
  const { min } = setting.type
  const value = parseSetting(setting, text)
  if (value === undefined) throw new InvalidArgumentError(`Expected ${setting.type.syntax}.`)
  if (typeof value === 'number' && min !== undefined && value < min) {
    throw new InvalidArgumentError(`The minimum is ${min}.`)
  }
  return value
}

function settingsOf(options: FnOptions) {
  return toApiSettings(({ name, flag = name }) =>
    Reflect.get(options, new Option(`--${flag}`).attributeName()),
  )
}

/** Warns of what `--env-file`, `--config` and `--annotation` accept, but is likely a mistake. */
export function flagWarnings(options: FnOptions): string[] {
  const { envFile, config = {}, annotation } = options
  const overridden = annotation ? overriddenKeys(annotation, settingsOf(options).annotations) : []
  return [
    ...(envFile?.warnings ?? []),
    ...spacedNameWarnings(Object.keys(config)),
    ...unprotectedWarnings(annotation, config).map(text => `warning: ${text}`),
    ...overridden.map(key => `warning: --annotation ${key} is ignored, because a flag sets it too`),
  ]
}

/**
 * Converts the given flags to the fields of a function in API v2. `--config KEY=` sets an empty
 * variable, or with `emptyRemoves` removes it.
 */
export function fnFieldsFrom(options: FnOptions, { emptyRemoves = false } = {}): FnFields {
  const settings = settingsOf(options)
  const annotations = { ...options.annotation, ...settings.annotations }
  const config = options.envFile ? { ...options.envFile.values, ...options.config } : options.config
  const empty = Object.keys(config ?? {}).filter(
    name => config?.[name] === '' && !(emptyRemoves && options.config?.[name] === ''),
  )
  const fields = {
    ...settings.fields,
    config,
    empty_config: empty.length === 0 ? undefined : empty,
    annotations: Object.keys(annotations).length === 0 ? undefined : annotations,
  }
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined))
}
