/**
 * Finds the names that already mean something else on this node: in /etc/hosts, in DNS, or on one
 * of Docker's networks. The apps of earlier releases may rely on those.
 */
import { join } from 'node:path'
import type { TimerClock } from '../base/clock.ts'
import { replaceFile } from '../base/fsync.ts'
import type { Logger } from '../base/log.ts'
import { joinOrRun } from '../base/serial.ts'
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

export class TakenNames {
  readonly #deps: TakenNamesDeps
  readonly #path: string
  /** They are stored, so that a name stays taken if DNS is down when the node starts. */
  readonly #taken: Set<string>
  readonly #checkedMs = new Map<string, number>()
  readonly #checks = new Map<string, Promise<void>>()

  constructor(deps: TakenNamesDeps) {
    this.#deps = deps
    this.#path = join(deps.dataDir, 'taken-names')
    this.#taken = new Set(readOrEmpty(this.#path).split('\n').filter(Boolean))
  }

  /** Undefined while that is not known yet. */
  isTaken(name: string): boolean | undefined {
    return this.#taken.has(name) || (this.#checkedMs.has(name) ? false : undefined)
  }

  /** Asks the sources, unless they were asked within `ageMsMax`. */
  async check(name: string, ageMsMax: number): Promise<void> {
    const ageMs = this.#deps.clock.monotonicMs() - (this.#checkedMs.get(name) ?? -Infinity)
    if (ageMs >= ageMsMax) await joinOrRun(this.#checks, name, () => this.#check(name))
  }

  async #check(name: string): Promise<void> {
    const { sources, clock, onChange } = this.#deps
    const results = await Promise.all(sources.map(source => source(name)))
    const before = this.isTaken(name)
    const isTaken = results.some(result => result ?? before)
    this.#checkedMs.set(name, clock.monotonicMs())
    if (isTaken === before) return
    if (isTaken) this.#taken.add(name)
    else this.#taken.delete(name)
    if (isTaken || before) this.#store()
    onChange()
  }

  #store(): void {
    try {
      replaceFile(this.#path, [...this.#taken, ''].join('\n'))
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      this.#deps.log.warn({ detail: cause.message }, `cannot write ${this.#path}`)
    }
  }
}
