/** Handles SIGHUP in a server, by rereading the log level and the certificate files. */
import { readFileSync } from 'node:fs'
import type { Logger } from '../../base/log.ts'
import { type ConfigFlags, readConfig } from '../../config/config.ts'
import type { Env } from '../../config/reader.ts'
import { parseSettings, type Settings } from '../../config/service.ts'
import type { FndNode } from '../../node/node.ts'

export type Reload = (node: FndNode, log: Logger) => Promise<void>

/** Call this at startup: a reload applies what has changed in `file` since then. */
export function makeReload(flags: ConfigFlags, env: Env, file: string | undefined): Reload {
  const atStart = settingsIn(file)
  const reloadSettings = (log: Logger): void => {
    const now = settingsIn(file)
    if (now instanceof Error) return log.error(`cannot reload the settings: ${now.message}`)
    const before = atStart instanceof Error ? {} : atStart
    const changed = Object.keys({ ...before, ...now }).filter(name => before[name] !== now[name])
    const edits = Object.fromEntries(changed.map(name => [name, now[name]]))
    const read = readConfig(flags, { ...env, ...edits })
    if (!read.ok) return log.error(`cannot reload the settings: ${read.errors.join('; ')}`)
    log.level = read.config.log.level
    for (const warning of read.config.warnings) log.warn(warning)
    const settings = changed.filter(name => !/LOG_LEVEL(_FILE)?$/.test(name))
    if (settings.length > 0) log.warn({ settings }, 'changed settings apply only after a restart')
  }
  return async (node, log) => {
    reloadSettings(log)
    await node.reloadCertificates()
    log.info({ logLevel: log.level }, 'reloaded')
  }
}

function settingsIn(file: string | undefined): Settings | Error {
  try {
    return file === undefined ? {} : parseSettings(readFileSync(file, 'utf8'))
  } catch (cause) {
    return (cause as NodeJS.ErrnoException).code === 'ENOENT' ? {} : (cause as Error)
  }
}
