/** Says why a host name has no valid certificate. Pure. */

import { shellWord } from '../base/shell-word.ts'
import { wildcardOf } from '../model/routing/hosts.ts'
import type { WireMissingCertificate } from '../wire/operations/cluster.ts'
import { isPublicName } from './acme-plan.ts'
import { hasFailedValidation } from './acme-retries.ts'
import type { CertificateStatus } from './health.ts'

export const orderInProgress = 'its order is in progress'

/** Undefined if it has one. */
export function whyMissing(
  name: string,
  all: readonly CertificateStatus[],
  nowMs: number,
): WireMissingCertificate | undefined {
  const covering = (wanted: string) => all.find(({ names }) => names.includes(wanted))
  const status = covering(name) ?? covering(wildcardOf(name))
  if (status === undefined && !isPublicName(name)) {
    const reason = 'no certificate file covers it, and no public CA certifies such a name'
    return {
      name,
      reason,
      hint: 'set --host to a public name, or add a file to --tls-cert on the server',
    }
  }
  if (status === undefined) {
    const reason = 'no certificate file covers it, and fnd orders none for it'
    return { name, reason, hint: 'on the server, add one to --tls-cert, or the name to --acme' }
  }
  const { source, notAfterMs = 0, dueMs = nowMs, error } = status
  if (notAfterMs > nowMs) return undefined
  if (source === 'file') {
    return { name, reason: 'the one in its file has expired', hint: 'replace it on the server' }
  }
  const advice = 'its DNS record must point to fnd, and port 80 must be open'
  if (error === '') return { name, reason: orderInProgress, hint: `${advice}; see: fnd certs` }
  const hint = hasFailedValidation(status)
    ? `${advice}; fnd orders again after a deploy and when the record changes; see: fnd certs`
    : `fnd orders again at ${new Date(dueMs).toISOString()}, or now with: fnd certs renew ${shellWord(name)}`
  return { name, reason: error, hint }
}
