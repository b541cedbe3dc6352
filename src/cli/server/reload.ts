/** Handles SIGHUP in a server, by rereading the log level and the certificate files. */
import { readFileSync } from 'node:fs'
import type { Logger } from '../../base/log.ts'
import { type Config, type ConfigFlags, readConfig } from '../../config/config.ts'
import type { Env } from '../../config/reader.ts'
import { parseSettings, type Settings } from '../../config/service.ts'
import type { FndNode } from '../../node/node.ts'

export type Reload = (node: FndNode, log: Logger) => Promise<void>

/** The configuration that a new start would get, with the names of the variables that differ. */
export type Reread = () => { readonly config: Config; readonly changed: string[] } | Error

/** Call this at startup: the result applies what has changed in `file` since then. */
export function makeReread(flags: ConfigFlags, env: Env, file: string | undefined): Reread {
  const atStart = settingsIn(file)
  return () => {
    const now = settingsIn(file)
    if (now instanceof Error) return now
    const before = atStart instanceof Error ? {} : atStart
    const changed = Object.keys({ ...before, ...now }).filter(name => before[name] !== now[name])
    const edits = Object.fromEntries(changed.map(name => [name, now[name]]))
    const read = readConfig(flags, { ...env, ...edits })
    return read.ok ? { config: read.config, changed } : new Error(read.errors.join('; '))
  }
}

export function makeReload(reread: Reread): Reload {
  const reloadSettings = (log: Logger): void => {
    const read = reread()
    if (read instanceof Error) return log.error(`cannot reload the settings: ${read.message}`)
    log.level = read.config.log.level
    for (const warning of read.config.warnings) log.warn(warning)
    const settings = read.changed.filter(name => !/LOG_LEVEL(_FILE)?$/.test(name))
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
