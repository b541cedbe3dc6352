/** Which certificates to order, and when. Pure. */
import type { CertificateRow } from '../store/state/kinds/certificates.ts'
import type { Certificate } from './certificate.ts'

/** No public authority certifies single labels, addresses, or these reserved domains. */
const privateName = /^[^.]*$|\.(\d+|localhost|local|internal)$/

/** The operator's names and the public hosts of functions, less those that files cover. */
export function wantedNames(
  given: readonly string[],
  hosts: readonly string[],
  inFiles: readonly string[],
): string[] {
  const names = new Set([...given, ...hosts.filter(host => !privateName.test(host))])
  const isCovered = (name: string) =>
    inFiles.includes(name) || inFiles.includes(name.replace(/^[^.]+/, '*'))
  return [...names].filter(name => !isCovered(name))
}

/** Names that failed less come first, so that a broken one delays no renewal for long. */
export function nextOrder(
  names: readonly string[],
  rows: ReadonlyMap<string, Pick<CertificateRow, 'directory' | 'dueMs' | 'failures'>>,
  directory: string,
  nowMs: number,
): string | undefined {
  const failures = (name: string) => rows.get(name)?.failures ?? 0
  const due = names.filter(name => {
    const row = rows.get(name)
    return row?.directory !== directory || row.dueMs <= nowMs
  })
  return due.sort((a, b) => failures(a) - failures(b))[0]
}

/**
 * After two thirds of what is left of its life. One that seems expired on arrival means a wrong
 * clock, which ordering again at once would not cure.
 */
export function renewalMs({ notAfterMs }: Pick<Certificate, 'notAfterMs'>, nowMs: number): number {
  return nowMs + (notAfterMs > nowMs ? Math.ceil(((notAfterMs - nowMs) * 2) / 3) : delayMsMax)
}

const delayMsMax = 6 * 3_600_000

/** At most five attempts in any hour: authorities limit failed validations. */
export function retryDelayMs(failures: number): number {
  return Math.min(180_000 * 2 ** (failures - 1), delayMsMax)
}
