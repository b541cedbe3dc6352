/**
 * Finds the names that already mean something else on this node: in /etc/hosts, in DNS, or on one
 * of Docker's networks. The apps of earlier releases may rely on those.
 *
 * A name must not change its meaning under a running app because DNS has an outage or gets a new
 * record. So each result is stored, and only a deploy can free a name that was taken.
 */
import { join } from 'node:path'
import { replaceFile } from '../base/files/fsync.ts'
import type { Logger } from '../base/log.ts'
import { joinOrRun } from '../base/serial.ts'
import type { TimerClock } from '../base/time/clock.ts'
import { isSystemError } from '../linux/errors.ts'
import { readOrEmpty } from '../linux/own-cgroups.ts'

/** Whether a name is known to a source; undefined if the source does not respond. */
export type NameSource = (name: string) => Promise<boolean | undefined>

export interface TakenNamesDeps {
  readonly dataDir: string
  readonly clock: TimerClock
  readonly log: Pick<Logger, 'warn'>
  readonly sources: readonly NameSource[]
  readonly onChange: () => void
}

export const hostResolver: NameSource = name =>
  Bun.dns.lookup(name, { backend: 'libc' }).then(
    () => true,
    ({ code }) => (['DNS_ENOTFOUND', 'DNS_ENODATA'].includes(code) ? false : undefined),
  )

const retryMs = 60_000

export class TakenNames {
  readonly #deps: TakenNamesDeps
  readonly #path: string
  /** `taken` or `free`, by name. */
  readonly #results: Map<string, string>
  /**
   * When each name was last looked up. A name without a response counts as free for now, since a
   * host may have no DNS at all.
   */
  readonly #askedMs = new Map<string, number>()
  readonly #lookups = new Map<string, Promise<void>>()

  constructor(deps: TakenNamesDeps) {
    this.#deps = deps
    this.#path = join(deps.dataDir, 'service-names')
    const lines = readOrEmpty(this.#path).matchAll(/^(\S+) (taken|free)$/gm)
    this.#results = new Map(lines.map(([, name = '', result = '']) => [name, result]))
  }

  /** Undefined until the first lookup has ended. */
  isTaken(name: string): boolean | undefined {
    const isKnown = this.#results.has(name) || this.#askedMs.has(name)
    return isKnown ? this.#results.get(name) === 'taken' : undefined
  }

  /** Asks the sources, if the occasion can change the result. */
  async check(name: string, occasion: 'start' | 'deploy'): Promise<void> {
    const result = this.#results.get(name)
    const ageMs = this.#deps.clock.monotonicMs() - (this.#askedMs.get(name) ?? -Infinity)
    const isDue = occasion === 'deploy' ? result !== 'free' : !result && ageMs >= retryMs
    if (isDue) await joinOrRun(this.#lookups, name, () => this.#lookUp(name))
  }

  async #lookUp(name: string): Promise<void> {
    const { sources, clock, onChange } = this.#deps
    const responses = await Promise.all(sources.map(source => source(name)))
    const before = this.isTaken(name)
    this.#askedMs.set(name, clock.monotonicMs())
    if (responses.includes(true)) this.#store(name, 'taken')
    else if (!responses.includes(undefined)) this.#store(name, 'free')
    if (this.isTaken(name) !== before) onChange()
  }

  #store(name: string, result: 'taken' | 'free'): void {
    if (this.#results.get(name) === result) return
    this.#results.set(name, result)
    try {
      replaceFile(this.#path, Array.from(this.#results, pair => `${pair.join(' ')}\n`).join(''))
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      this.#deps.log.warn({ detail: cause.message }, `cannot write ${this.#path}`)
    }
  }
}
