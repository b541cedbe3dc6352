/** One order at an ACME directory (RFC 8555), validated by HTTP-01. Loaded for the first order. */
import { Agent } from 'node:https'
import acme from 'acme-client'
import type { AcmeConfig } from '../config-tls.ts'
import { rootCertificates } from '../exec/certificates.ts'
import { type Certificate, parseCertificate } from './certificate.ts'

export async function makeKey(): Promise<string> {
  return String(await acme.crypto.createPrivateEcdsaKey())
}

/** `publish` resolves when every node would answer the challenge. */
export async function order(
  config: AcmeConfig,
  accountKey: string,
  name: string,
  publish: (challenge: string) => Promise<void>,
): Promise<Certificate> {
  await configureHttp(config)
  const client = new acme.Client({
    directoryUrl: config.directory,
    accountKey,
    ...(config.binding === undefined ? {} : { externalAccountBinding: config.binding }),
    ...{ backoffMin: 500, backoffMax: 10_000, backoffAttempts: 16 },
  })
  // For a known key the library sends this again as an update, which must name the contacts.
  const contact = config.email === '' ? [] : [`mailto:${config.email}`]
  await client.createAccount({ termsOfServiceAgreed: true, contact })
  const key = await makeKey()
  const [, csr] = await acme.crypto.createCsr({ altNames: [name] }, key)
  const chain = await client.auto({
    csr,
    challengePriority: ['http-01'],
    // Behind NAT a node often cannot reach its own public address.
    skipChallengeVerification: true,
    challengeCreateFn: (_, __, challenge) => publish(challenge),
    // The change that records how the order ended removes it.
    challengeRemoveFn: async () => undefined,
  })
  return parseCertificate(chain, key)
}

/**
 * Removes the library's retries: they sleep for as long as a rate limit says, which would hold up
 * all other names, and they lose the cause of a network error.
 */
async function configureHttp({ ca }: AcmeConfig): Promise<void> {
  acme.axios.interceptors.request.clear()
  acme.axios.interceptors.response.clear()
  Object.assign(acme.axios.defaults, {
    timeout: 30_000,
    maxContentLength: 1024 * 1024,
    httpsAgent: new Agent({ ca: ca === '' ? [...(await rootCertificates())] : ca }),
  })
}
