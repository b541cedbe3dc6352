/** Turns the options and variables of `fnd service install` into lines of the settings file. */
import { resolve } from 'node:path'
import { Command, type Option } from 'commander'
import type { Env } from '../../config/reader.ts'
import type { Settings } from '../../config/service.ts'

export const settingsHead = `# Settings of the fnd service, one NAME=value per line.
# docs/reference/configuration.md lists them. Apply changes with: fnd service install
`

/** The help text of each option of `fnd serve` names its variable. */
export function variableOf(option: Option): string | undefined {
  return /\bFND_[A-Z0-9_]+/.exec(option.description)?.[0]
}

/** Returns the options given to `command`, keyed by their environment variables. */
export function settingsOfOptions(command: Command): Settings {
  const settings: Record<string, string> = {}
  for (const option of command.options) {
    const [name, key] = [variableOf(option), option.attributeName()]
    if (name === undefined || command.getOptionValueSource(key) !== 'cli') continue
    const value: unknown = command.getOptionValue(key)
    settings[name] = typeof value === 'boolean' ? '1' : String(value)
  }
  return settings
}

/** Like `settingsOfOptions`, for the arguments of a unit's `ExecStart`. */
export function settingsOfArgs(args: readonly string[], options: readonly Option[]): Settings {
  const command = new Command().exitOverride()
  for (const option of options) command.addOption(option)
  command.parseOptions([...args])
  return settingsOfOptions(command)
}

/** Returns the server's variables in `env`, without those of the client and of the unit. */
export function settingsOfEnv(env: Env): Settings {
  const isSetting = (name: string): boolean =>
    name.startsWith('FND_') && !/^FND_(URL|TOKEN|CA|CONTEXT|RELOAD_ENV)(_FILE)?$/.test(name)
  return Object.fromEntries(
    Object.entries(env).flatMap(([name, value]) =>
      isSetting(name) && value !== undefined ? [[name, value]] : [],
    ),
  )
}

/** Replaces every path in a setting. Commands are searched for words that look like paths. */
function mapPaths(name: string, value: string, map: (path: string) => string): string {
  if (value === '') return value
  if (/^FND_TLS_\w+_FILE$/.test(name)) return value.replace(/[^,]+/g, path => map(path.trim()))
  if (/^FND_DATA$|^FND?_\w+_FILE$|^DOCKER_(CONFIG|CERT_PATH)$/.test(name)) return map(value)
  return name.endsWith('_COMMAND') ? value.replace(/(?<=^|\s)\.{0,2}\/\S+/g, map) : value
}

export function withAbsolutePaths(settings: Settings, dir: string): Settings {
  return Object.fromEntries(
    Object.entries(settings).map(([name, value]) => [
      name,
      mapPaths(name, value, path => resolve(dir, path)),
    ]),
  )
}

export function pathsIn(settings: Settings): { name: string; path: string }[] {
  const found: { name: string; path: string }[] = []
  for (const [name, value] of Object.entries(settings)) {
    mapPaths(name, value, path => {
      found.push({ name, path })
      return path
    })
  }
  return found
}
