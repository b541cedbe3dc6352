/** Chooses the CAs that the client trusts. */

import { CliError } from '../../base/cli-error.ts'
import { trustSystemCas } from '../../base/system-cas.ts'
import type { ClientConfig } from '../../config/config.ts'
import type { LocalServers } from '../machine.ts'

export async function tlsOptions(
  config: ClientConfig,
  target: string,
  servers: LocalServers | undefined,
): Promise<Bun.TLSOptions> {
  if (config.ca !== '') return { ca: config.ca }
  const local = servers?.trust(config, target)
  if (local !== undefined) return { ca: local.ca, serverName: local.serverName }
  await trustSystemCas()
  return {}
}

/** Undefined when `cause` is not about TLS. */
export function tlsFailure(target: string, cause: unknown): CliError | undefined {
  const { code = '' } = cause as NodeJS.ErrnoException
  if (code === 'EPROTO') {
    const { host } = new URL(target)
    return new CliError('unreachable', `the server at ${host} does not respond to HTTPS`, {
      hint: `if it serves plain HTTP, use http://${host}`,
      cause,
    })
  }
  if (!/CERT|UNABLE_TO_VERIFY/.test(code)) return undefined
  const hint = {
    ERR_TLS_CERT_ALTNAME_INVALID: 'use one of the host names of the certificate in --url',
    CERT_HAS_EXPIRED: 'renew it on the server',
  }[code]
  const message = `the certificate of ${new URL(target).origin} is not trusted (${code})`
  return new CliError('unreachable', message, {
    hint: hint ?? 'for a private CA, set FND_CA_FILE to its certificate, or log in with --ca-file',
    cause,
  })
}
