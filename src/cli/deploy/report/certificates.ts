/** Warns when an `https` address that a deploy printed has no certificate. */
import { CliError } from '../../../base/cli-error.ts'
import type { WireMissingCertificate } from '../../../wire/operations/cluster.ts'
import type { FndClient } from '../../client.ts'
import type { Session } from '../../session.ts'
import type { Deployed } from '../types.ts'

/** `reword` puts the advice into the words of the user's file. */
export async function warnOfCertificates(
  { client, terminal }: Pick<Session, 'client' | 'terminal'>,
  functions: readonly Deployed[],
  reword: (text: string) => string = text => text,
): Promise<void> {
  const secure = functions.filter(({ url, invoke_url, host_urls = [] }) =>
    [url ?? invoke_url, ...host_urls].some(one => one.startsWith('https:')),
  )
  const warnings = await Promise.all(secure.map(one => warningsOf(client, one, reword)))
  for (const text of new Set(warnings.flat())) terminal.note(text)
}

async function warningsOf(
  client: FndClient,
  { fn_id }: Deployed,
  reword: (text: string) => string,
): Promise<string[]> {
  try {
    const { items } = await client.request('POST /fnd/v1/fns/:fn_id/certificates', { fn_id })
    return items.map(one => describe({ ...one, hint: reword(one.hint) }))
  } catch (cause) {
    // The deploy itself has succeeded.
    if (!(cause instanceof CliError)) throw cause
    return [`warning: cannot check the certificates: ${cause.message}`]
  }
}

function describe({ name, reason, hint }: WireMissingCertificate): string {
  return `warning: ${name} has no valid certificate yet: ${reason}\n  ${hint}`
}
