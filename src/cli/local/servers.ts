/** Finds a server on this machine, with its token and its CA, without any flags or variables. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ignoreCodes } from '../../base/errors.ts'
import { findServer, findServerOfData, findServers } from '../../config/client/local-servers.ts'
import type { ClientConfig } from '../../config/config.ts'
import { servicePaths } from '../../config/service.ts'
import { isThisHost } from '../../config/this-host.ts'
import { type LocalTrust, readLocalTrust } from '../../tls/local-trust.ts'
import type { LocalServers } from '../machine.ts'
import { hasService } from '../service/find.ts'

export const localServers: LocalServers = {
  locate(given) {
    if (given.dataDir !== undefined && !given.isUrlGiven) return withServerOf(given.dataDir, given)
    const config = withService(given)
    const url = serverUrl(config)
    const adminUrl = given.isUrlGiven ? undefined : findServer(config.stateDir, url)?.adminUrl
    const located = { ...config, url: adminUrl ?? url }
    const isInContext = config.context !== undefined && !config.context.isImplied
    return isInContext ? located : { ...located, token: config.token ?? localToken(located) }
  },
  trust(config, url) {
    // The admin listener has the certificates of the main one.
    const { port } = new URL(findServer(config.stateDir, url)?.url ?? url)
    const local = localNodes(config).find(node => new URL(node.url).port === port)
    return local !== undefined && isThisHost(new URL(url).hostname) ? local : undefined
  },
  tokenHint({ url }) {
    if (!isThisHost(new URL(url).hostname) || !hasService()) return undefined
    return "only root can read the service's token: use sudo, or pass --token or FND_TOKEN"
  },
  unreachableHint({ url, stateDir }, remote) {
    const listed = findServers(stateDir).map(server => server.adminUrl ?? server.url)
    // A server that has just been killed is still listed.
    const others = listed.filter(one => one !== url)
    const local = hasService()
      ? 'the service is found only with sudo, and only while it runs: systemctl status fnd'
      : 'start one with: fnd'
    const start = isThisHost(new URL(url).hostname) ? local : remote
    return others.length === 0
      ? start
      : `${start}; you have a server running at ${others.join(', ')} (use --url)`
  },
}

/** Selects the server of this directory, or none, because any other has other data. */
function withServerOf(dataDir: string, given: ClientConfig): ClientConfig {
  const server = findServerOfData(dataDir, [given.stateDir, servicePaths.stateDir])
  if (server === undefined) return { ...given, hasNoServer: true }
  const url = server.adminUrl ?? server.url
  // The directory that has the record, by which `trust` finds the main listener.
  const stateDir = [given.stateDir, servicePaths.stateDir].find(dir => findServer(dir, url))
  const config = { ...given, url, stateDir: stateDir ?? dataDir, dataDirs: [dataDir] }
  return { ...config, token: config.token ?? localToken(config) }
}

/** Points root's `config` at the running service, unless it already selects another server. */
function withService(config: ClientConfig): ClientConfig {
  const { stateDir } = servicePaths
  if (process.getuid?.() !== 0) return config
  if (config.isUrlGiven) {
    return findServer(stateDir, config.url) === undefined ? config : { ...config, stateDir }
  }
  const [service] = findServers(stateDir)
  if (service === undefined) return config
  const hasOwnServer =
    serverUrl(config) !== config.url || findServer(config.stateDir, config.url) !== undefined
  if (hasOwnServer) return config
  return { ...config, stateDir, url: service.url, isUrlGiven: true }
}

/** Without `--url`, a TLS node on this machine replaces the default address. */
function serverUrl(config: ClientConfig): string {
  if (config.isUrlGiven || findServer(config.stateDir, config.url) !== undefined) return config.url
  return localNodes(config)[0]?.url ?? config.url
}

function localNodes({ dataDirs, stateDir }: ClientConfig): LocalTrust[] {
  return [...dataDirs, ...findServers(stateDir).map(server => server.dataDir)]
    .flatMap(dir => readLocalTrust(dir) ?? [])
    .filter(node => isThisHost(new URL(node.url).hostname))
}

/**
 * Finds the token of a server on this machine. It is only used for addresses of this machine, so
 * that a local token is never sent to another host.
 */
function localToken(config: ClientConfig): string | undefined {
  if (!isThisHost(new URL(config.url).hostname)) return undefined
  const server = findServer(config.stateDir, config.url)
  const dirs = [...(server === undefined ? [] : [server.dataDir]), ...config.dataDirs]
  for (const dir of dirs) {
    const read = () => readFileSync(join(dir, 'admin.token'), 'utf8').trim()
    const token = ignoreCodes(['ENOENT', 'EACCES', 'ENOTDIR'], read)
    if (token) return token
  }
  return undefined
}
