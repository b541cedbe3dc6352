/** Finds a local node that serves TLS, and chooses the CAs that the client trusts. */

import { CliError } from '../base/cli-error.ts'
import { rootCertificates } from '../base/root-certificates.ts'
import type { ClientConfig } from '../config/config.ts'
import { findServer, findServers, isThisHost } from '../config/local-servers.ts'
import { type LocalTrust, readLocalTrust } from '../tls/local-trust.ts'

/** Without `--url`, a TLS node on this machine replaces the default address. */
export function serverUrl(config: ClientConfig): string {
  if (config.isUrlGiven || findServer(config.stateDir, config.url) !== undefined) return config.url
  return localNodes(config)[0]?.url ?? config.url
}

export async function tlsOptions(config: ClientConfig, target: string): Promise<Bun.TLSOptions> {
  if (config.ca !== '') return { ca: config.ca }
  const { hostname, port } = new URL(target)
  const local = localNodes(config).find(node => new URL(node.url).port === port)
  if (local === undefined || !isThisHost(hostname)) return { ca: [...(await rootCertificates())] }
  return { ca: local.ca, serverName: local.serverName }
}

/** Undefined when `cause` is not about the server's certificate. */
export function certificateFailure(target: string, cause: unknown): CliError | undefined {
  const { code = '' } = cause as NodeJS.ErrnoException
  if (!/CERT|UNABLE_TO_VERIFY/.test(code)) return undefined
  const hint = {
    ERR_TLS_CERT_ALTNAME_INVALID: 'use one of the host names of the certificate in --url',
    CERT_HAS_EXPIRED: 'renew it on the server',
  }[code]
  const message = `the certificate of ${new URL(target).origin} is not trusted (${code})`
  return new CliError('unreachable', message, {
    hint: hint ?? 'for a private CA, set FND_CA_FILE to its certificate',
    cause,
  })
}

function localNodes({ dataDirs, stateDir }: ClientConfig): LocalTrust[] {
  return [...dataDirs, ...findServers(stateDir).map(server => server.dataDir)]
    .flatMap(dir => readLocalTrust(dir) ?? [])
    .filter(node => isThisHost(new URL(node.url).hostname))
}
