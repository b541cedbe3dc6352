/**
 * Orders and renews certificates, one at a time, while this node leads. Its changes are proposed
 * here and never forwarded, so an order ends with the leadership and the next leader begins anew.
 */
import type { AcmeConfig } from '../config-tls.ts'
import { AssertionError, FndError } from '../errors.ts'
import type { Logger } from '../log.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { Command } from '../store/state/commands.ts'
import type { CertificatePatch } from '../store/state/kinds/certificates.ts'
import type { LocalState } from '../store/state/state.ts'
import { nextOrder, renewalMs, retryDelayMs } from './acme-plan.ts'
import { keyOwner, type StoredCertificates } from './stored.ts'

export interface IssuerParts {
  readonly config: AcmeConfig
  readonly state: LocalState
  readonly stored: StoredCertificates
  readonly secrets: SecretBox
  readonly log: Logger
  readonly names: () => readonly string[]
  readonly isLeader: () => boolean
}

const checkMs = 1000
const pauseMsMax = 60_000

export class AcmeIssuer {
  readonly #parts: IssuerParts
  #timer = setTimeout(() => void this.#turn(), checkMs)
  #delayMs = checkMs
  #isStopped = false

  constructor(parts: IssuerParts) {
    this.#parts = parts
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#timer)
  }

  async #turn(): Promise<void> {
    try {
      if (this.#parts.isLeader()) await this.#step()
      this.#delayMs = checkMs
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      this.#parts.log.warn(`certificates cannot be stored now: ${cause.message}`)
      this.#delayMs = Math.min(2 * this.#delayMs, pauseMsMax)
    }
    if (!this.#isStopped) this.#timer = setTimeout(() => void this.#turn(), this.#delayMs)
  }

  async #step(): Promise<void> {
    const { config, stored, names } = this.#parts
    const next = () => nextOrder(names(), stored.byName, config.directory, Date.now())
    const name = next()
    if (name === undefined) return this.#removeUnused()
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
    const { config, stored, secrets, log } = this.#parts
    const failures = (stored.byName.get(name)?.failures ?? 0) + 1
    try {
      const { order, makeKey } = await import('./acme-order.ts')
      const accountKey = await this.#accountKey(makeKey)
      const issued = await order(config, accountKey, name, challenge =>
        this.#set(name, { challenge }),
      )
      log.info(`obtained a certificate for ${name}`)
      const sealedKey = secrets.seal(issued.key, keyOwner(name))
      const dueMs = renewalMs(issued, Date.now())
      return { chain: issued.cert, sealedKey, dueMs, failures: 0, error: '' }
    } catch (cause) {
      if (cause instanceof FndError || cause instanceof AssertionError) throw cause
      const error = ((cause as Error).message || String(cause)).slice(0, 1000)
      log.warn({ failures }, `cannot obtain a certificate for ${name}: ${error}`)
      return { failures, error, dueMs: Date.now() + retryDelayMs(failures) }
    }
  }

  async #accountKey(makeKey: () => Promise<string>): Promise<string> {
    const { state, secrets } = this.#parts
    const { directory } = this.#parts.config
    const owner = `acme account ${directory}`
    const known = secrets.open(state.sealedAcmeKey(directory), owner)
    if (known !== undefined) return known
    const key = await makeKey()
    await this.#propose({ type: 'acme.account', directory, sealedKey: secrets.seal(key, owner) })
    return key
  }

  /** A certificate stays until it expires: its name may come back. */
  async #removeUnused(): Promise<void> {
    const wanted = new Set(this.#parts.names())
    for (const { name, certificate } of this.#parts.stored.byName.values()) {
      if (wanted.has(name) || (certificate?.notAfterMs ?? 0) > Date.now()) continue
      await this.#propose({ type: 'certificate.delete', name })
    }
  }

  #set(name: string, patch: CertificatePatch): Promise<void> {
    return this.#propose({ type: 'certificate.set', name, patch })
  }

  async #propose(command: Command): Promise<void> {
    if (this.#isStopped) throw new FndError('shutting-down')
    const { outcome } = await this.#parts.state.proposeHere(command)
    if (!outcome.ok) throw new FndError(outcome.code)
  }
}
