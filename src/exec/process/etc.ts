/** The parts of the host's /etc that instances see. */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { phpEtcNames } from './languages/php.ts'

const shared = [
  ...['ssl', 'pki', 'ca-certificates', 'ca-certificates.conf', 'crypto-policies'],
  ...['resolv.conf', 'hosts', 'nsswitch.conf', 'services', 'protocols', 'passwd', 'group'],
  ...['localtime', 'timezone', 'alternatives', 'ld.so.cache', 'ld.so.conf', 'ld.so.conf.d'],
  ...['mime.types', 'fonts', 'java'],
]

/** The shared paths that exist, with the settings without which Java and PHP do not work. */
export function etcPaths(): string[] {
  const within = (dir: string) => (existsSync(dir) ? readdirSync(dir) : [])
  return [
    ...shared,
    ...within('/etc').filter(name => /^java-\d+-openjdk$/.test(name)),
    ...phpEtcNames(),
  ]
    .map(name => `/etc/${name}`)
    .filter(existsSync)
}

/** Changes when a shared path appears, disappears or is replaced, which mounts do not follow. */
export function etcStamp(): string {
  return etcPaths()
    .map(path => {
      const stat = statSync(path, { throwIfNoEntry: false })
      return `${path} ${stat?.ino} ${stat?.ctimeMs}`
    })
    .join()
}
