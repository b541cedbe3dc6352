/**
 * Orders and renews certificates, side by side, while this node is the leader. Its changes are
 * never forwarded, so losing leadership aborts an order and the next leader starts it again.
 */

import type { Client } from 'acme-client'
import { AssertionError, FndError } from '../base/errors.ts'
import { contain } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { SingleFlight } from '../base/serial.ts'
import { backoffMs } from '../base/time/backoff.ts'
import type { AcmeConfig } from '../config/tls.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { Command } from '../store/state/commands.ts'
import type { CertificatePatch } from '../store/state/kinds/certificates.ts'
import type { State } from '../store/state/state.ts'
import type { Finalization } from './acme-order.ts'
import {
  dueNames,
  RetryLater,
  renewalInfoDelayMs,
  renewalMs,
  renewalMsWithin,
  retryDelayMs,
} from './acme-plan.ts'
import type { RenewalInfo } from './acme-renewal-info.ts'
import { hasFailedValidation, Retries, type Sign } from './acme-retries.ts'
import type { Certificate } from './certificate.ts'
import { DnsWatch } from './dns-watch.ts'
import { accountKeyOwner, keyOwner, type StoredCertificates } from './stored.ts'

export interface AcmeIssuerDeps {
  readonly config: AcmeConfig
  /** `state.propose` rejects unless this node is the leader. */
  readonly state: Pick<State, 'sealedAcmeKey' | 'propose'>
  readonly stored: StoredCertificates
  readonly secrets: SecretBox
  readonly log: Logger
  readonly names: () => readonly string[]
  readonly isLeader: () => boolean
}

const checkMs = 1000
const backoffMsMax = 60_000
/** A bug that recurs in every order must not use up the limits of the CA. */
const faultPauseMs = 900_000
const infoRetryMs = 3_600_000
/** An order mostly waits for the CA, so many may be open. CAs limit the requests per second. */
const ordersMax = 100
/** An order fetches eight nonces, and Let's Encrypt allows twenty a second. */
const ordersPerCheck = 2

export class AcmeIssuer {
  readonly #deps: AcmeIssuerDeps
  /** When to poll the renewal information of each certificate next. */
  readonly #infoDueMs = new WeakMap<Certificate, number>()
  readonly #renewedMs = new Map<string, number>()
  readonly #finalizations = new Map<string, Finalization>()
  readonly #ordering = new Set<string>()
  readonly #retries = new Retries()
  readonly #dns = new DnsWatch(
    async name => (await import('./dns-records.ts')).readRecords(name, this.#deps.config.resolver),
    name => this.#retries.noteSign(name, 'dns'),
  )
  /** Orders that start together must not each create an account. */
  readonly #account = new SingleFlight(() => this.#openAccount())
  readonly #upkeep = new SingleFlight(() =>
    this.#removeUnused().then(() => this.#followRenewalInfo()),
  )
  readonly #timer = setInterval(() => this.#run(() => this.#check()), checkMs)
  /** Tasks that failed since an order was last stored, and the end of the pause after them. */
  #failures = 0
  #pausedUntilMs = 0
  #isStopped = false

  constructor(deps: AcmeIssuerDeps) {
    this.#deps = deps
  }

  stop(): void {
    this.#isStopped = true
    clearInterval(this.#timer)
  }

  noteSign(name: string, sign: Sign): void {
    if (hasFailedValidation(this.#deps.stored.byName.get(name))) this.#retries.noteSign(name, sign)
  }

  #run(task: () => Promise<void>): void {
    contain({ operation: 'certificates' }, () =>
      task().catch(cause => {
        const isExpected = cause instanceof FndError
        const nowMs = performance.now()
        // Orders that fail together count once.
        if (nowMs >= this.#pausedUntilMs) this.#failures += 1
        const pauseMs = isExpected ? backoffMs(this.#failures, checkMs, backoffMsMax) : faultPauseMs
        this.#pausedUntilMs = nowMs + pauseMs
        if (!isExpected) throw cause
        this.#deps.log.warn(`certificates cannot be stored now: ${cause.message}`)
      }),
    )
  }

  async #check(): Promise<void> {
    const { stored, names, isLeader } = this.#deps
    if (!isLeader() || performance.now() < this.#pausedUntilMs) return
    const idle = names().filter(name => !this.#ordering.has(name))
    const room = Math.min(ordersPerCheck, ordersMax - this.#ordering.size)
    for (const name of this.#dueAmong(idle).slice(0, room)) {
      this.#ordering.add(name)
      this.#run(() => this.#obtain(name).finally(() => this.#ordering.delete(name)))
    }
    if (!this.#upkeep.isRunning) this.#run(() => this.#upkeep.run())
    const failing = idle.filter(
      name => !this.#ordering.has(name) && hasFailedValidation(stored.byName.get(name)),
    )
    await this.#dns.check(failing, performance.now())
  }

  #dueAmong(names: readonly string[]): string[] {
    const { config, stored } = this.#deps
    const facts = { directory: config.directory, retries: this.#retries }
    return dueNames(names, stored.byName, facts, Date.now())
  }

  async #obtain(name: string): Promise<void> {
    const { config, names } = this.#deps
    // A first change proves that the result can be stored, and lets a new leader catch up.
    await this.#set(name, { challenge: '' })
    if (!this.#dueAmong(names()).includes(name)) return
    this.#retries.noteOrder(name)
    await this.#set(name, {
      ...(await this.#order(name)),
      challenge: '',
      directory: config.directory,
    })
    this.#failures = 0
  }

  async #order(name: string): Promise<CertificatePatch> {
    const { config, stored, secrets, log } = this.#deps
    const failures = (stored.byName.get(name)?.failures ?? 0) + 1
    try {
      const { order } = await import('./acme-order.ts')
      const client = await this.#account.run()
      const replaces = stored.byName.get(name)?.certificate?.cert
      const publish = async (challenge: string) => {
        await this.#dns.remember(name, performance.now())
        return this.#set(name, { challenge })
      }
      const issued = await order(config, {
        client,
        name,
        replaces,
        publish,
        finalizations: this.#finalizations,
      })
      if (replaces !== undefined) this.#renewedMs.set(name, Date.now())
      this.#forgetFailures(name)
      log.info(`obtained a certificate for ${name}`)
      const sealedKey = secrets.seal(issued.key, keyOwner(name))
      const dueMs = renewalMs(issued, Date.now())
      return { chain: issued.cert, sealedKey, dueMs, failures: 0, error: '' }
    } catch (cause) {
      if (cause instanceof FndError || cause instanceof AssertionError) throw cause
      const error = ((cause as Error).message || String(cause)).slice(0, 1000)
      log.warn({ failures }, `cannot obtain a certificate for ${name}: ${error}`)
      const requestedMs = cause instanceof RetryLater ? cause.afterMs : undefined
      const nowMs = Date.now()
      const allowedMs = hasFailedValidation({ error }) ? this.#retries.noteFailure(name, nowMs) : 0
      const dueMs = Math.max(allowedMs, nowMs + retryDelayMs(failures, requestedMs))
      return { failures, error, dueMs }
    }
  }

  /** Moves the next order of one certificate into the window that its CA suggests. */
  async #followRenewalInfo(): Promise<void> {
    const { stored, names, log } = this.#deps
    const row = names()
      .filter(name => !this.#ordering.has(name) && this.#dueAmong([name]).length === 0)
      .map(name => stored.byName.get(name))
      // After a failure the time of the next order is that of a retry, which must stay.
      .filter(one => one?.failures === 0)
      .find(one => one?.certificate && (this.#infoDueMs.get(one.certificate) ?? 0) <= Date.now())
    if (row?.certificate === undefined) return
    const { name, certificate, dueMs } = row
    const info = await this.#renewalInfo(name, certificate)
    if (info === undefined) return
    const { window, explanation } = info
    if (explanation)
      log.info(`the certificate authority explains the renewal of ${name} at ${explanation}`)
    // An order may have been requested or started meanwhile.
    if (this.#ordering.has(name) || stored.byName.get(name)?.dueMs !== dueMs) return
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

  async #renewalInfo(name: string, certificate: Certificate): Promise<RenewalInfo | undefined> {
    const { config, log } = this.#deps
    const pollAgainIn = (ms: number | undefined) =>
      this.#infoDueMs.set(certificate, Date.now() + renewalInfoDelayMs(ms))
    try {
      const { renewalInfo } = await import('./acme-renewal-info.ts')
      const info = await renewalInfo(config, certificate.cert)
      pollAgainIn(info?.retryAfterMs)
      return info
    } catch (cause) {
      log.warn(`cannot get renewal information for ${name}: ${(cause as Error).message}`)
      pollAgainIn(cause instanceof RetryLater ? cause.afterMs : infoRetryMs)
      return undefined
    }
  }

  async #openAccount(): Promise<Client> {
    const { openAccount, makeKey } = await import('./acme-order.ts')
    return openAccount(this.#deps.config, await this.#accountKey(makeKey))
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
    const wanted = new Set([...this.#deps.names(), ...this.#ordering])
    for (const { name, certificate } of this.#deps.stored.byName.values()) {
      if (wanted.has(name) || (certificate?.notAfterMs ?? 0) > Date.now()) continue
      await this.#propose({ type: 'certificate.delete', name })
      this.#renewedMs.delete(name)
      this.#forgetFailures(name)
    }
  }

  #forgetFailures(name: string): void {
    this.#finalizations.delete(name)
    this.#retries.forget(name)
    this.#dns.forget(name)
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
