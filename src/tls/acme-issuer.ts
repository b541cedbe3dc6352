/**
 * Orders and renews certificates, one at a time, while this node is the leader. Its changes are
 * never forwarded, so losing leadership aborts an order and the next leader starts it again.
 */

import { backoffMs } from '../base/backoff.ts'
import { AssertionError, FndError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { AcmeConfig } from '../config/tls.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { Command } from '../store/state/commands.ts'
import type { CertificatePatch } from '../store/state/kinds/certificates.ts'
import type { State } from '../store/state/state.ts'
import {
  nextOrder,
  type RenewalWindow,
  RetryLater,
  renewalInfoDelayMs,
  renewalMs,
  renewalMsWithin,
  retryDelayMs,
} from './acme-plan.ts'
import type { Certificate } from './certificate.ts'
import { accountKeyOwner, keyOwner, type StoredCertificates } from './stored.ts'

export interface AcmeIssuerDeps {
  readonly config: AcmeConfig
  /** Its `propose` rejects unless this node is the leader. */
  readonly state: Pick<State, 'sealedAcmeKey' | 'propose'>
  readonly stored: StoredCertificates
  readonly secrets: SecretBox
  readonly log: Logger
  readonly names: () => readonly string[]
  readonly isLeader: () => boolean
}

const checkMs = 1000
const backoffMsMax = 60_000
const infoRetryMs = 3_600_000

export class AcmeIssuer {
  readonly #deps: AcmeIssuerDeps
  /** When to poll the renewal information of each certificate next. */
  readonly #infoDueMs = new WeakMap<Certificate, number>()
  readonly #renewedMs = new Map<string, number>()
  #timer = setTimeout(() => void this.#poll(), checkMs)
  #failures = 0
  #isStopped = false

  constructor(deps: AcmeIssuerDeps) {
    this.#deps = deps
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#timer)
  }

  async #poll(): Promise<void> {
    try {
      if (this.#deps.isLeader()) await this.#step()
      this.#failures = 0
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      this.#deps.log.warn(`certificates cannot be stored now: ${cause.message}`)
      this.#failures += 1
    }
    const delayMs = backoffMs(this.#failures + 1, checkMs, backoffMsMax)
    if (!this.#isStopped) this.#timer = setTimeout(() => void this.#poll(), delayMs)
  }

  async #step(): Promise<void> {
    const { config, stored, names } = this.#deps
    const next = () => nextOrder(names(), stored.byName, config.directory, Date.now())
    const name = next()
    if (name === undefined) {
      await this.#removeUnused()
      return this.#followRenewalInfo()
    }
    // A first change proves that the result can be stored, and lets a new leader catch up.
    await this.#set(name, { challenge: '' })
    if (next() !== name) return
    await this.#set(name, {
      ...(await this.#order(name)),
      challenge: '',
      directory: config.directory,
    })
  }

  async #order(name: string): Promise<CertificatePatch> {
    const { config, stored, secrets, log } = this.#deps
    const failures = (stored.byName.get(name)?.failures ?? 0) + 1
    try {
      const { order, makeKey } = await import('./acme-order.ts')
      const accountKey = await this.#accountKey(makeKey)
      const replaces = stored.byName.get(name)?.certificate?.cert
      const publish = (challenge: string) => this.#set(name, { challenge })
      const issued = await order(config, { accountKey, name, replaces, publish })
      if (replaces !== undefined) this.#renewedMs.set(name, Date.now())
      log.info(`obtained a certificate for ${name}`)
      const sealedKey = secrets.seal(issued.key, keyOwner(name))
      const dueMs = renewalMs(issued, Date.now())
      return { chain: issued.cert, sealedKey, dueMs, failures: 0, error: '' }
    } catch (cause) {
      if (cause instanceof FndError || cause instanceof AssertionError) throw cause
      const error = ((cause as Error).message || String(cause)).slice(0, 1000)
      log.warn({ failures }, `cannot obtain a certificate for ${name}: ${error}`)
      const requestedMs = cause instanceof RetryLater ? cause.afterMs : undefined
      return { failures, error, dueMs: Date.now() + retryDelayMs(failures, requestedMs) }
    }
  }

  /** Moves the next order of one certificate into the window that its CA suggests. */
  async #followRenewalInfo(): Promise<void> {
    const { stored, names, log } = this.#deps
    const row = names()
      .map(name => stored.byName.get(name))
      // After a failure the time of the next order is that of a retry, which must stay.
      .filter(one => one?.failures === 0)
      .find(one => one?.certificate && (this.#infoDueMs.get(one.certificate) ?? 0) <= Date.now())
    if (row?.certificate === undefined) return
    const { name, certificate, dueMs } = row
    const window = await this.#renewalWindow(name, certificate)
    // An operator may have requested a renewal meanwhile.
    if (window === undefined || stored.byName.get(name)?.dueMs !== dueMs) return
    const renewedMs = this.#renewedMs.get(name)
    const facts = { ...certificate, dueMs, renewedMs, random: Math.random() }
    const nextMs = renewalMsWithin(window, facts)
    if (nextMs === dueMs) return
    await this.#set(name, { dueMs: nextMs }).catch(cause => {
      this.#infoDueMs.delete(certificate)
      throw cause
    })
    const at = new Date(nextMs).toISOString()
    log.info({ at }, `scheduled the renewal of ${name} as its certificate authority suggests`)
  }

  async #renewalWindow(name: string, certificate: Certificate): Promise<RenewalWindow | undefined> {
    const { config, log } = this.#deps
    const pollAgainIn = (ms: number | undefined) =>
      this.#infoDueMs.set(certificate, Date.now() + renewalInfoDelayMs(ms))
    try {
      const { renewalInfo } = await import('./acme-renewal-info.ts')
      const info = await renewalInfo(config, certificate.cert)
      pollAgainIn(info?.retryAfterMs)
      return info?.window
    } catch (cause) {
      log.warn(`cannot get renewal information for ${name}: ${(cause as Error).message}`)
      pollAgainIn(cause instanceof RetryLater ? cause.afterMs : infoRetryMs)
      return undefined
    }
  }

  async #accountKey(makeKey: () => Promise<string>): Promise<string> {
    const { state, secrets } = this.#deps
    const { directory } = this.#deps.config
    const owner = accountKeyOwner(directory)
    const known = secrets.open(state.sealedAcmeKey(directory), owner)
    if (known !== undefined) return known
    const key = await makeKey()
    await this.#propose({ type: 'acme.account', directory, sealedKey: secrets.seal(key, owner) })
    return key
  }

  /** A certificate stays until it expires: its name may come back. */
  async #removeUnused(): Promise<void> {
    const wanted = new Set(this.#deps.names())
    for (const { name, certificate } of this.#deps.stored.byName.values()) {
      if (wanted.has(name) || (certificate?.notAfterMs ?? 0) > Date.now()) continue
      await this.#propose({ type: 'certificate.delete', name })
      this.#renewedMs.delete(name)
    }
  }

  #set(name: string, patch: CertificatePatch): Promise<void> {
    return this.#propose({ type: 'certificate.set', name, patch })
  }

  async #propose(command: Command): Promise<void> {
    if (this.#isStopped) throw new FndError('shutting-down')
    const outcome = await this.#deps.state.propose(command)
    if (!outcome.ok) throw new FndError(outcome.code)
  }
}
