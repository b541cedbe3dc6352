/** Lets root's command line find the systemd service without any variables. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { ClientConfig } from '../../config/config.ts'
import { findServer, findServers } from '../../config/local-servers.ts'
import { servicePaths } from '../../config/service.ts'
import { serverUrl } from '../trust.ts'

export function hasService(): boolean {
  const { unitDir, packagedUnitDir } = servicePaths
  return [unitDir, packagedUnitDir].some(dir => existsSync(join(dir, 'fnd.service')))
}

/** Points `config` at the running service, unless it already selects another server. */
export function withService(config: ClientConfig): ClientConfig {
  const { stateDir } = servicePaths
  if (process.getuid?.() !== 0) return config
  if (config.isUrlGiven) {
    return findServer(stateDir, config.url) === undefined ? config : { ...config, stateDir }
  }
  const [service] = findServers(stateDir)
  if (service === undefined) return config
  // The last directory is the default one; FND_DATA comes before it.
  const isOtherData = config.dataDirs.slice(0, -1).some(dir => dir !== service.dataDir)
  const hasOwnServer =
    serverUrl(config) !== config.url || findServer(config.stateDir, config.url) !== undefined
  if (isOtherData || hasOwnServer) return config
  return { ...config, stateDir, url: service.url, isUrlGiven: true }
}
