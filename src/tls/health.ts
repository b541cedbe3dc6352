/** The warnings about certificates. Pure. */

import { shellWord } from '../base/shell-word.ts'
import type { Warning } from '../model/warnings/health.ts'

const dayMs = 86_400_000
/** Clocks differ a little, and a new certificate is no reason for a warning. */
const earlyMsMax = 300_000

export interface CertificateStatus {
  readonly source: 'file' | 'acme'
  readonly names: readonly string[]
  /** The file that holds it. */
  readonly path?: string
  readonly notBeforeMs: number | undefined
  readonly notAfterMs: number | undefined
  readonly dueMs: number | undefined
  readonly error: string
}

/** How long before its expiry a certificate is reported: well after ACME clients renew it. */
export function expiryMarginMs(lifetimeMs: number): number {
  return Math.min(lifetimeMs / 5, 30 * dayMs)
}

export function certificateProblems(certificate: CertificateStatus, nowMs: number): Warning[] {
  const names = certificate.names.join(', ') || (certificate.path ?? '')
  const subject = `the certificate for ${names}`
  const problems = [...validity(certificate, subject, nowMs), ...lastAttempt(certificate, subject)]
  return problems.map(problem => ({ ...problem, subject: names }))
}

function validity(certificate: CertificateStatus, subject: string, nowMs: number): Warning[] {
  const { source, path, names, notBeforeMs, notAfterMs } = certificate
  if (notBeforeMs === undefined || notAfterMs === undefined) return []
  const hint =
    source === 'file'
      ? `replace ${path} and its key; fnd loads them without a restart`
      : `see fnd certs for why it was not renewed, then run: fnd certs renew ${shellWord(names[0] ?? '')}`
  if (nowMs >= notAfterMs) {
    const message = `${subject} expired at ${timeText(notAfterMs)}`
    return [{ code: 'certificate-expired', message, hint }]
  }
  if (nowMs < notBeforeMs - earlyMsMax) {
    const message = `${subject} is not valid before ${timeText(notBeforeMs)}`
    return [{ code: 'certificate-unusable', message, hint: `check the clock, or ${hint}` }]
  }
  if (notAfterMs - nowMs >= expiryMarginMs(notAfterMs - notBeforeMs)) return []
  const message = `${subject} expires soon, at ${timeText(notAfterMs)}`
  return [{ code: 'certificate-expiring', message, hint }]
}

function lastAttempt(certificate: CertificateStatus, subject: string): Warning[] {
  const { source, path, names, notAfterMs, error } = certificate
  if (error === '') {
    if (notAfterMs !== undefined) return []
    const hint = 'wait for the order; if it does not start, give all nodes the same --acme settings'
    return [{ code: 'certificate-not-issued', message: `${subject} is not issued yet`, hint }]
  }
  if (source === 'file') {
    const message = `${path} cannot be loaded, so its previous version stays in use: ${error}`
    const hint = 'repair the certificate and its key; until then fnd cannot restart'
    return [{ code: 'certificate-unusable', message, hint }]
  }
  const verb = notAfterMs === undefined ? 'issued' : 'renewed'
  const hint =
    'check that the DNS record points to fnd and that port 80 is open; fnd retries at the time ' +
    `shown by fnd certs, or at once after: fnd certs renew ${shellWord(names[0] ?? '')}`
  return [
    { code: 'certificate-not-issued', message: `${subject} cannot be ${verb}: ${error}`, hint },
  ]
}

function timeText(ms: number): string {
  return new Date(ms).toISOString()
}
