/** Which certificates to order, and when. Pure. */

import { backoffMs } from '../base/time/backoff.ts'
import { isWildcard, wildcardOf } from '../model/routing/hosts.ts'
import type { CertificateRow } from '../store/state/kinds/certificates.ts'
import { hasFailedValidation, type Retries } from './acme-retries.ts'
import type { Certificate } from './certificate.ts'
import { expiryMarginMs } from './health.ts'

/** No public CA certifies single labels, addresses, or these reserved domains. */
const privateName = /^[^.]*$|\.(\d+|localhost|local|internal)$/
/** Only a private CA certifies these. */
const siteDomain = /\.(?:svc|arpa|lan|home|corp|localdomain|invalid|alt)$/

export function isPublicName(name: string): boolean {
  return !privateName.test(name) && !siteDomain.test(name)
}

/**
 * The operator's names and the public hosts of functions, less those that files cover. A wildcard
 * would need the DNS-01 challenge. A private CA shows by a name of the operator in such a domain,
 * or by having issued a certificate for the host.
 */
export function wantedNames(
  given: readonly string[],
  hosts: readonly string[],
  inFiles: readonly string[],
  wasIssued: (name: string) => boolean = () => false,
): string[] {
  const mayBeIssued = (host: string): boolean => {
    const domain = siteDomain.exec(host)?.[0]
    return domain === undefined || given.some(name => name.endsWith(domain)) || wasIssued(host)
  }
  const orderable = hosts.filter(host => !privateName.test(host) && !isWildcard(host))
  const names = new Set([...given, ...orderable.filter(mayBeIssued)])
  const isCovered = (name: string) => inFiles.includes(name) || inFiles.includes(wildcardOf(name))
  return [...names].filter(name => !isCovered(name))
}

type OrderRow = Pick<CertificateRow, 'directory' | 'dueMs' | 'failures' | 'error' | 'chain'>

/** The names to order now. Those that failed less come first. */
export function dueNames(
  names: readonly string[],
  rows: ReadonlyMap<string, OrderRow>,
  { directory, retries }: { readonly directory: string; readonly retries: Retries },
  nowMs: number,
): string[] {
  const failures = (name: string) => rows.get(name)?.failures ?? 0
  const due = names.filter(name => {
    const row = rows.get(name)
    if (row?.directory !== directory) return true
    if (!hasFailedValidation(row)) return row.dueMs <= nowMs
    return retries.isDue({ ...row, name, isRenewal: row.chain !== '' }, nowMs)
  })
  return due.sort((a, b) => failures(a) - failures(b))
}

type Validity = Pick<Certificate, 'notBeforeMs' | 'notAfterMs'>

const hourMs = 3_600_000
const delayMsMax = 6 * hourMs
const shortLifetimeMs = 240 * hourMs

/**
 * When to renew: after two thirds of the remaining lifetime, or half for a short-lived certificate.
 * One that seems expired on arrival means a wrong clock, which reordering at once would not fix.
 */
export function renewalMs({ notAfterMs }: Pick<Certificate, 'notAfterMs'>, nowMs: number): number {
  const leftMs = notAfterMs - nowMs
  if (leftMs <= 0) return nowMs + delayMsMax
  return nowMs + Math.ceil(leftMs < shortLifetimeMs ? leftMs / 2 : (leftMs * 2) / 3)
}

export interface RenewalWindow {
  readonly startMs: number
  readonly endMs: number
}

export interface RenewalFacts extends Validity {
  readonly dueMs: number
  /** When this certificate replaced another, if that is known. */
  readonly renewedMs: number | undefined
  /** From 0 to 1. */
  readonly random: number
}

/**
 * A random time in the window that the CA suggests. A bad window neither lets the certificate
 * come close to its expiry nor causes one renewal after another.
 */
export function renewalMsWithin({ startMs, endMs }: RenewalWindow, facts: RenewalFacts): number {
  const { notBeforeMs, notAfterMs, dueMs, renewedMs, random } = facts
  const lifetimeMs = notAfterMs - notBeforeMs
  const isInside = dueMs >= startMs && dueMs <= endMs
  const suggestedMs = isInside ? dueMs : startMs + random * (endMs - startMs)
  const earliestMs = renewedMs === undefined ? 0 : renewedMs + Math.min(hourMs, lifetimeMs / 4)
  const latestMs = notAfterMs - 1.25 * expiryMarginMs(lifetimeMs)
  return Math.floor(Math.max(earliestMs, Math.min(suggestedMs, latestMs)))
}

/** Renewal information is read at least twice a day, and at most once a minute. */
export function renewalInfoDelayMs(retryAfterMs = delayMsMax): number {
  return Math.min(Math.max(retryAfterMs, 60_000), 12 * hourMs)
}

/** A refusal for which the CA specified when to retry. */
export class RetryLater extends Error {
  readonly afterMs: number

  constructor(message: string, afterMs: number) {
    super(message)
    this.afterMs = afterMs
  }
}

/** Parses `Retry-After`: seconds or a date. A wait beyond a week is taken for a mistake. */
export function retryAfterMs(header: unknown, nowMs: number): number | undefined {
  if (typeof header !== 'string') return undefined
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - nowMs
  return Number.isNaN(ms) ? undefined : Math.min(Math.max(ms, 0), 168 * hourMs)
}

/**
 * The delay that the CA requested, or else a backoff that allows at most five attempts in any hour,
 * because CAs rate-limit failed validations.
 */
export function retryDelayMs(failures: number, requestedMs?: number): number {
  if (requestedMs === undefined) return backoffMs(failures, 180_000, delayMsMax)
  return Math.max(requestedMs, backoffMs(failures, 5000, delayMsMax))
}
