/** Gives PHP the settings and extensions that it has on the host. */
import { existsSync, readdirSync } from 'node:fs'
import { ignoreCodes } from '../../../base/errors.ts'
import type { Env } from '../specs/environment.ts'

/** A distribution's php.ini leaves `$_ENV` empty, where apps look for their config. */
export const phpSettings = 'variables_order = "EGPCS"\n'

/** `settingsDir` holds `phpSettings`. The empty first entry stands for PHP's own directory. */
export function phpEnv(settingsDir: string): Env {
  const hasHostSettings = ['/etc/php', '/etc/php.ini'].some(existsSync)
  return hasHostSettings ? { PHP_INI_SCAN_DIR: `:${settingsDir}` } : {}
}

/**
 * The possible paths below /etc, in the layouts of Fedora, Arch and Debian. The configuration of
 * PHP-FPM's pools is left out, because it may hold the secrets of the host's own sites.
 */
export function phpEtcNames(): string[] {
  const entries = ignoreCodes(['ENOENT', 'ENOTDIR'], () => readdirSync('/etc/php')) ?? []
  const versions = entries.filter(name => /^\d/.test(name)).map(name => `php/${name}`)
  const serverDirs = versions.flatMap(dir => [
    `${dir}/cli`,
    `${dir}/fpm`,
    `${dir}/cgi`,
    `${dir}/apache2`,
    `${dir}/embed`,
  ])
  return [
    'php.ini',
    'php.d',
    ...['php', ...serverDirs].flatMap(dir => [`${dir}/php.ini`, `${dir}/conf.d`]),
    ...versions.map(dir => `${dir}/mods-available`),
  ]
}
