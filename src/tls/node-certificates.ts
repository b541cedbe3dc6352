/**
 * The certificates that this node serves, from files and from ACME.
 *
 * Files belong to one node. ACME certificates are ordered and renewed by the leader
 * (`acme-issuer.ts`), for the configured names and the hosts of triggers. They are rows of the
 * replicated state, as are the pending challenges, so every node serves the same certificates and
 * can respond to the CA. A deploy or a visit suggests that a name's DNS record has been corrected,
 * so the node tells the leader, which may then retry a failed order early.
 */
import { FndError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { TlsConfig } from '../config/tls.ts'
import { hostsOf, isWildcard } from '../model/routing/hosts.ts'
import type { Store } from '../store/replica.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { Audit } from '../store/state/kinds/access/audit.ts'
import type { State } from '../store/state/state.ts'
import type { WireMissingCertificate } from '../wire/operations/cluster.ts'
import { AcmeIssuer } from './acme-issuer.ts'
import { wantedNames } from './acme-plan.ts'
import { hasFailedValidation, type Sign } from './acme-retries.ts'
import type { Certificate } from './certificate.ts'
import type { CertificateFile } from './files.ts'
import type { CertificateStatus } from './health.ts'
import { orderInProgress, whyMissing } from './missing.ts'
import { type StoredCertificate, StoredCertificates } from './stored.ts'

interface CertificateCluster {
  readonly store: Store
  readonly state: State
  readonly secrets: SecretBox
  readonly readBarrier: { linearize(): Promise<void> }
}

/** Passes a sign to the issuer on the leader. */
export type SignSender = (name: string, sign: Sign) => void

/** How long a deploy waits for the outcome of a first order. */
const orderWaitMs = 5000
const orderPollMs = 200
const visitIntervalMs = 10_000

export class NodeCertificates {
  readonly #tls: TlsConfig
  readonly #files: readonly CertificateFile[]
  readonly #cluster: CertificateCluster
  readonly #stored: StoredCertificates
  readonly #sendSign: SignSender
  /** When a visit was last reported. A row is replaced whenever the table changes. */
  readonly #visitedMs = new WeakMap<StoredCertificate, number>()

  constructor(
    tls: TlsConfig,
    files: readonly CertificateFile[],
    cluster: CertificateCluster,
    sendSign: SignSender,
  ) {
    this.#sendSign = sendSign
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

  /** A client that asks for a name suggests that its DNS record now leads here. */
  noteVisit(name: string): void {
    const row = this.#stored.byName.get(name)
    if (row === undefined || !hasFailedValidation(row)) return
    const nowMs = Date.now()
    // A name that still has a certificate is visited all the time.
    if ((row.certificate?.notAfterMs ?? 0) > nowMs) return
    if (nowMs - (this.#visitedMs.get(row) ?? 0) < visitIntervalMs) return
    this.#visitedMs.set(row, nowMs)
    this.#sendSign(name, 'visit')
  }

  /** Lists the names of a function that have no valid certificate, and retries their orders. */
  async request(fnId: string): Promise<WireMissingCertificate[]> {
    const names = this.#namesOf(fnId)
    for (const name of names) {
      if (hasFailedValidation(this.#stored.byName.get(name))) this.#sendSign(name, 'deploy')
    }
    for (let waitedMs = 0; ; waitedMs += orderPollMs) {
      const all = this.list()
      const missing = names.flatMap(name => whyMissing(name, all, Date.now()) ?? [])
      const isSettled = missing.every(({ reason }) => reason !== orderInProgress)
      if (isSettled || waitedMs >= orderWaitMs) return missing
      await Bun.sleep(orderPollMs)
    }
  }

  /** The function's hosts, and fnd's own name, which is in the URLs of the function's triggers. */
  #namesOf(fnId: string): string[] {
    const { routes, state } = this.#cluster.store
    const appId = routes.fnById(fnId)?.app.id
    if (appId === undefined) throw new FndError('fn-not-found')
    const hosts = state
      .triggers({ appId, fnId }, { after: '', limit: 100 })
      .flatMap(({ annotations }) => hostsOf(annotations))
      .map(host => host.name)
      .filter(name => !isWildcard(name))
    return [...new Set([...hosts, ...(this.#tls.acme?.names.slice(0, 1) ?? [])])]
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
    const hosts = this.#cluster.store.routes.hostNames()
    const wasIssued = (name: string) => Boolean(this.#stored.byName.get(name)?.chain)
    return wantedNames(this.#tls.acme.names, hosts, inFiles, wasIssued)
  }
}
