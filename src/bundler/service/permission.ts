/** Finds out whether a service's commands lead to `node --permission`. */
import { resolve } from 'node:path'
import { passesPermissionFlag } from '../../model/services/permission-flag.ts'
import { textAt } from '../files.ts'
import { commandsReachedFrom } from './commands.ts'

/** Names the first place that has the flag. The arguments are those of `commandsReachedFrom`. */
export function findPermissionFlag(
  dir: string,
  processes: Readonly<Record<string, string>>,
  packages: readonly string[] = [],
): string | undefined {
  for (const { place, text } of commandsReachedFrom(dir, processes, packages)) {
    if (passesPermissionFlag(text)) return place
    const found = /--(?:experimental-)?(?:default-config-file|config-file[= ]["']?([^\s"']+))/.exec(
      text,
    )
    const config = found?.[1] ?? 'node.config.json'
    if (found && /"permission"\s*:\s*(?:true|\{)/.test(textAt(resolve(dir, config)))) return config
  }
  return undefined
}
