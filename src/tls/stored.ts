/** The certificates of the replicated state, in memory with their keys decrypted. */
import type { SecretBox } from '../store/secrets.ts'
import type { CertificateRow } from '../store/state/kinds/certificates.ts'
import { type Certificate, parseCertificate } from './certificate.ts'

export interface StoredCertificate extends CertificateRow {
  readonly certificate: Certificate | undefined
}

export class StoredCertificates {
  readonly #read: () => readonly CertificateRow[]
  readonly #secrets: SecretBox
  #byName: ReadonlyMap<string, StoredCertificate> = new Map()
  #isStale = true

  constructor(read: () => readonly CertificateRow[], secrets: SecretBox) {
    this.#read = read
    this.#secrets = secrets
  }

  invalidate(): void {
    this.#isStale = true
  }

  /** A `certificate` keeps its identity until it is replaced. */
  get byName(): ReadonlyMap<string, StoredCertificate> {
    if (this.#isStale) this.#byName = new Map(this.#read().map(row => [row.name, this.#open(row)]))
    this.#isStale = false
    return this.#byName
  }

  challengeFor(token: string): string | undefined {
    return this.byName.values().find(row => row.challenge.startsWith(`${token}.`))?.challenge
  }

  #open(row: CertificateRow): StoredCertificate {
    if (row.chain === '') return { ...row, certificate: undefined }
    const known = this.#byName.get(row.name)?.certificate
    if (known?.cert === row.chain) return { ...row, certificate: known }
    const key = this.#secrets.open(row.sealedKey, keyOwner(row.name))
    if (key !== undefined) return { ...row, certificate: parseCertificate(row.chain, key) }
    const error = row.error || 'its key was encrypted with another secrets.key; renew it'
    return { ...row, certificate: undefined, error }
  }
}

export function keyOwner(name: string): string {
  return `certificate ${name}`
}

export function accountKeyOwner(directory: string): string {
  return `acme account ${directory}`
}
