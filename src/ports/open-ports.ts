/** Decides, on a client's node, whether a port of a service with `any-port` is open. */
import { joinOrRun } from '../base/serial.ts'
import { backoffMs } from '../base/time/backoff.ts'
import type { TimerClock } from '../base/time/clock.ts'
import { sleep } from '../base/time/wait.ts'
import type { Target } from './peer-streams.ts'

/**
 * `ready`: an instance listens there that is ready, or for which clients have waited long enough.
 * `early`: only an instance that is still starting listens there.
 * `pending`: no instance listens there, but the service is starting, or has just started.
 */
export const portStates = ['ready', 'early', 'pending', 'closed'] as const
export type PortState = (typeof portStates)[number]
export type SettledState = Exclude<PortState, 'pending'>

export interface OpenPortsDeps {
  readonly clock: TimerClock
  /** Asks the node of the service. Undefined if that does not respond. */
  readonly stateOf: (target: Target) => Promise<PortState | undefined>
  /** Calls `expect` on the other nodes, to which a client may move together with its server. */
  readonly share: (target: Target) => void
  /** Whether the service's `tcp` or `publish` setting declares the port. */
  readonly isDeclared: (target: Target) => boolean
  /** How long a client may wait. 0 if the service is stopped or gone, or its home is lost. */
  readonly waitMsOf: (target: Target) => number
}

/** A port that was open counts as open for this long, so that busy clients cause few lookups. */
const freshMs = 1000
/**
 * After this wait, a client may connect to an instance that is still starting, because the members
 * of a database cluster become ready only once they have reached each other.
 */
const earlyWaitMs = 15_000
/** A port in use is shared again after this time, for the nodes that have started since. */
const shareMs = 10_000
/** The port of a server that has crashed is closed before the daemon reports its exit. */
const exitReportMs = 5000
const rememberedMax = 10_000
const retryMsMin = 20
const retryMsMax = 250

interface Found {
  readonly state: SettledState
  readonly atMs: number
  readonly sharedMs?: number
  readonly closedMs?: number
}

const keyOf = ({ fnId, port }: Target): string => `${fnId}:${port}`

export class OpenPorts {
  readonly #deps: OpenPortsDeps
  /** The ports that were open at their last lookup, oldest first. */
  readonly #found = new Map<string, Found>()
  readonly #lookups = new Map<string, Promise<SettledState>>()

  constructor(deps: OpenPortsDeps) {
    this.#deps = deps
  }

  async isOpen(target: Target): Promise<boolean> {
    const { clock, waitMsOf } = this.#deps
    const ageMs = clock.monotonicMs() - (this.#found.get(keyOf(target))?.atMs ?? -Infinity)
    if (ageMs < freshMs && waitMsOf(target) > 0) return true
    return (await this.lookUp(target)) !== 'closed'
  }

  isEarly(target: Target): boolean {
    return this.#found.get(keyOf(target))?.state === 'early'
  }

  /** Waits only for a port that is declared or was open before, whose service is restarting. */
  lookUp(target: Target): Promise<SettledState> {
    const key = keyOf(target)
    return joinOrRun(this.#lookups, key, async () => {
      const state = await this.#settle(target)
      const atMs = this.#deps.clock.monotonicMs()
      const { sharedMs = -Infinity } = this.#found.get(key) ?? {}
      const isDue = state === 'ready' && atMs - sharedMs >= shareMs
      if (state === 'closed') this.#noteClosed(key, atMs)
      else this.#remember(key, { state, atMs, sharedMs: isDue ? atMs : sharedMs })
      if (isDue) this.#deps.share(target)
      return state
    })
  }

  /** Records that another node has found the port open. */
  expect(target: Target): void {
    const key = keyOf(target)
    this.#remember(key, { atMs: -Infinity, ...this.#found.get(key), state: 'ready' })
  }

  /**
   * Forgets a stopped service's ports, so that clients do not wait for them. After `fnd stop`, the
   * service may start long after the clients that try its ports.
   */
  forget(fnId: string): void {
    for (const key of this.#found.keys()) if (key.startsWith(`${fnId}:`)) this.#found.delete(key)
  }

  #noteClosed(key: string, nowMs: number): void {
    const { state, closedMs = nowMs } = this.#found.get(key) ?? {}
    if (state !== 'ready' || nowMs - closedMs > exitReportMs) this.#found.delete(key)
    else this.#found.set(key, { state, closedMs, atMs: -Infinity })
  }

  #remember(key: string, found: Found): void {
    this.#found.delete(key)
    this.#found.set(key, found)
    const [oldest = ''] = this.#found.keys()
    if (this.#found.size > rememberedMax) this.#found.delete(oldest)
  }

  async #settle(target: Target): Promise<SettledState> {
    const { clock, stateOf, isDeclared, waitMsOf } = this.#deps
    const isExpected = isDeclared(target) || this.#found.get(keyOf(target))?.state === 'ready'
    const startMs = clock.monotonicMs()
    let earlySinceMs: number | undefined
    for (let round = 1; clock.monotonicMs() - startMs < waitMsOf(target); round++) {
      const state = await stateOf(target)
      if (state === 'ready' || state === 'closed') return state
      if (state === 'pending' && !isExpected) break
      if (state === 'early' && !isDeclared(target)) {
        earlySinceMs ??= clock.monotonicMs()
        if (!isExpected || clock.monotonicMs() - earlySinceMs >= earlyWaitMs) return state
      }
      await sleep(clock, backoffMs(round, retryMsMin, retryMsMax))
    }
    return 'closed'
  }
}
