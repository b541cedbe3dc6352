import { FndError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { TlsConfig } from '../config/tls.ts'
import type { Store } from '../store/replica.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { Audit } from '../store/state/kinds/audit.ts'
import type { State } from '../store/state/state.ts'
import { AcmeIssuer } from './acme-issuer.ts'
import { wantedNames } from './acme-plan.ts'
import type { Certificate } from './certificate.ts'
import type { CertificateFile } from './files.ts'
import type { CertificateStatus } from './health.ts'
import { StoredCertificates } from './stored.ts'

interface CertificateCluster {
  readonly store: Store
  readonly state: State
  readonly secrets: SecretBox
  readonly readBarrier: { linearize(): Promise<void> }
}

export class NodeCertificates {
  readonly #tls: TlsConfig
  readonly #files: readonly CertificateFile[]
  readonly #cluster: CertificateCluster
  readonly #stored: StoredCertificates

  constructor(tls: TlsConfig, files: readonly CertificateFile[], cluster: CertificateCluster) {
    this.#tls = tls
    this.#files = files
    this.#cluster = cluster
    this.#stored = new StoredCertificates(cluster.state.certificates, cluster.secrets)
    cluster.store.onTable('certificates', () => this.#stored.invalidate())
  }

  /** `propose` must fail unless this node is the leader. */
  startIssuer(log: Logger, propose: State['propose']): AcmeIssuer | undefined {
    if (this.#tls.acme === undefined) return undefined
    const { store, secrets } = this.#cluster
    return new AcmeIssuer({
      config: this.#tls.acme,
      state: { ...store.state, propose },
      stored: this.#stored,
      secrets,
      log,
      names: () => this.#acmeNames(),
      isLeader: () => store.member.lead === store.identity.nodeId,
    })
  }

  served(): Certificate[] {
    const issued = this.#acmeNames().flatMap(
      name => this.#stored.byName.get(name)?.certificate ?? [],
    )
    return [...this.#files.map(file => file.certificate), ...issued]
  }

  list(): CertificateStatus[] {
    const inFiles = this.#files.map(({ certificate, paths, error }) => ({
      source: 'file' as const,
      path: paths.cert,
      names: certificate.names,
      notBeforeMs: certificate.notBeforeMs,
      notAfterMs: certificate.notAfterMs,
      dueMs: undefined,
      error: error ?? '',
    }))
    const ordered = this.#acmeNames().map(name => {
      const { certificate, dueMs, error = '' } = this.#stored.byName.get(name) ?? {}
      return {
        source: 'acme' as const,
        names: [name],
        notBeforeMs: certificate?.notBeforeMs,
        notAfterMs: certificate?.notAfterMs,
        dueMs: dueMs || Date.now(),
        error,
      }
    })
    return [...inFiles, ...ordered]
  }

  async renew(name: string, audit?: Audit): Promise<void> {
    await this.#cluster.readBarrier.linearize()
    if (!this.#acmeNames().includes(name)) throw new FndError('certificate-not-found')
    const patch = { dueMs: 0, error: '' }
    const outcome = await this.#cluster.state.propose({
      type: 'certificate.set',
      name,
      patch,
      audit,
    })
    if (!outcome.ok) throw new FndError(outcome.code)
  }

  /** The ACME server may request a challenge before this node has applied it. */
  async respondToChallenge(token: string): Promise<Response> {
    try {
      if (this.#stored.challengeFor(token) === undefined)
        await this.#cluster.readBarrier.linearize()
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      return new Response(cause.message, { status: 503, headers: { 'retry-after': '1' } })
    }
    const challenge = this.#stored.challengeFor(token)
    return new Response(challenge ?? 'No such challenge', { status: challenge ? 200 : 404 })
  }

  #acmeNames(): string[] {
    if (this.#tls.acme === undefined) return []
    const inFiles = this.#files.flatMap(file => file.certificate.names)
    return wantedNames(this.#tls.acme.names, this.#cluster.store.routes.hostNames(), inFiles)
  }
}
