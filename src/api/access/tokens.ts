/**
 * The access tokens in memory. A node accepts them only while it is known to be current: it renews
 * a lease by a linearizable read, and a revocation waits for every node or for its lease to end.
 */

import { randomBytes } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { backgroundClock, type Clock } from '../../base/time/clock.ts'
import { tokenPrefix } from '../../model/access.ts'
import type { StoredToken, Token } from '../../store/state/kinds/access/tokens.ts'
import type { State } from '../../store/state/state.ts'

/** Longer than an election. It must be the same on all nodes. */
export const leaseMs = 5000
const tickMs = 1000
const useEveryMs = 60_000

export interface TokensDeps {
  readonly state: Pick<State, 'tokens' | 'propose'>
  readonly clock: Clock
  readonly log: Logger
  /** A monotonic time before which this node knows all changes. */
  readonly confirmedMs: () => number
  /** Advances `confirmedMs`. Rejects with `FndError`. */
  readonly linearize: () => Promise<void>
  /** The cluster has no other node, so this one is always current. */
  readonly isAlone: () => boolean
  /** Resolves with whether all other nodes have applied what this one has. */
  readonly waitForPeers: () => Promise<boolean>
}

export function newTokenText(): string {
  return tokenPrefix + randomBytes(32).toString('hex')
}

export function hashOfToken(text: string): string {
  return Bun.CryptoHasher.hash('sha256', text, 'hex')
}

export class Tokens implements Disposable {
  readonly #deps: TokensDeps
  #byHash = new Map<string, Token>()
  /** Token id → its last use on this node, since the last tick. */
  readonly #usedMs = new Map<string, number>()
  /** Token id → when this node last stored a use. The stored time is by the leader's clock. */
  readonly #sentMs = new Map<string, number>()
  readonly #watchers = new Set<() => void>()
  /** Runs only while there are tokens. */
  #timer: Disposable | undefined
  #isTicking = false
  #isClosed = false

  constructor(deps: TokensDeps) {
    this.#deps = deps
    this.reload()
  }

  /** Call it when the table of tokens has changed. */
  reload(): void {
    const tokens = this.#isClosed ? [] : this.#deps.state.tokens()
    this.#byHash = new Map(tokens.map(token => [token.sha256, token]))
    for (const watcher of this.#watchers) watcher()
    if (tokens.length > 0)
      this.#timer ??= every(backgroundClock, 'recording the use of tokens', tickMs, () =>
        this.tick(),
      )
    else {
      this.#timer?.[Symbol.dispose]()
      this.#timer = undefined
    }
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#timer?.[Symbol.dispose]()
  }

  /** Finds a presented token, and notes its use. Throws `FndError` unless it is valid. */
  use(text: string): Token {
    return this.useByHash(hashOfToken(text))
  }

  useByHash(hash: string): Token {
    const token = this.#byHash.get(hash)
    const error = this.errorOf(token)
    if (error !== undefined || token === undefined) throw error
    this.#usedMs.set(token.id, this.#deps.clock.nowMs())
    return token
  }

  /** Finds a token that this node knows as valid, but cannot confirm because it is cut off. */
  findUnconfirmed(text: string): Token | undefined {
    const token = this.#byHash.get(hashOfToken(text))
    if (token === undefined || this.errorOf(token)?.code !== 'token-unconfirmed') return undefined
    return token.expiresMs === 0 || token.expiresMs > this.#deps.clock.nowMs() ? token : undefined
  }

  /** Why the token cannot be used now; undefined if it can. */
  errorOf(token: Token | undefined): FndError | undefined {
    const { clock, confirmedMs, isAlone } = this.#deps
    if (clock.monotonicMs() - confirmedMs() >= leaseMs && !isAlone()) {
      return new FndError('token-unconfirmed')
    }
    if (token === undefined || !this.#byHash.has(token.sha256)) return new FndError('token-invalid')
    if (token.expiresMs === 0 || token.expiresMs > clock.nowMs()) return undefined
    const message = `The token ${token.name} expired at ${new Date(token.expiresMs).toISOString()}`
    return new FndError('token-invalid', { message })
  }

  /** Calls `watcher` whenever a token may have become invalid. Returns an unsubscriber. */
  watch(watcher: () => void): () => void {
    this.#watchers.add(watcher)
    return () => void this.#watchers.delete(watcher)
  }

  /** Includes the uses on this node that the state does not have yet. */
  list(): StoredToken[] {
    return this.#deps.state.tokens().map(token => ({
      ...token,
      usedMs: Math.max(token.usedMs, this.#usedMs.get(token.id) ?? 0),
    }))
  }

  /** Resolves when the reachable nodes know the tokens that this one knows. */
  async spreadCreation(): Promise<void> {
    await this.#deps.waitForPeers()
  }

  /** Resolves when no node accepts a token that this one knows to be revoked. */
  async spreadRevocation(): Promise<void> {
    const { clock, waitForPeers } = this.#deps
    const leasesEndMs = clock.monotonicMs() + leaseMs
    if (!(await waitForPeers())) await Bun.sleep(Math.max(0, leasesEndMs - clock.monotonicMs()))
  }

  /** Renews the lease, and stores last uses. */
  async tick(): Promise<void> {
    for (const watcher of this.#watchers) watcher()
    if (this.#isTicking) return
    this.#isTicking = true
    try {
      await this.#deps.linearize()
      if (!this.#isClosed) await this.#storeUses()
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      this.#deps.log.debug({ reason: error.message }, 'cannot confirm or update the access tokens')
    } finally {
      this.#isTicking = false
    }
  }

  /** A use within a minute of the stored one is dropped, so a token costs one entry a minute. */
  async #storeUses(): Promise<void> {
    if (this.#usedMs.size === 0) return
    const { state, clock } = this.#deps
    const stored = new Map(state.tokens().map(({ id, usedMs }) => [id, usedMs]))
    for (const id of this.#sentMs.keys()) if (!stored.has(id)) this.#sentMs.delete(id)
    const ids: string[] = []
    for (const [id, usedMs] of this.#usedMs) {
      const storedMs = stored.get(id)
      const lastMs = Math.max(storedMs ?? Infinity, this.#sentMs.get(id) ?? 0)
      if (usedMs - lastMs >= useEveryMs) ids.push(id)
      else this.#usedMs.delete(id)
    }
    if (ids.length === 0) return
    const atMs = clock.nowMs()
    await state.propose({ type: 'token.use', ids, atMs })
    for (const id of ids) this.#sentMs.set(id, atMs)
  }
}
