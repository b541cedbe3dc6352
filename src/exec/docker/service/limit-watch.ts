/** Notes in a container's output, once for each limit, that the container has reached it. */

import type { HostConfig } from 'dockerode'
import { contain } from '../../../base/faults.ts'
import {
  hasSymptomOf,
  type ReachableLimit,
  reachedLimitNote,
} from '../../../model/services/reached-limits.ts'
import type { Container } from '../container/container.ts'
import { refusedForksCounter } from '../resources/usage.ts'

export type AppliedLimits = Pick<HostConfig, 'PidsLimit' | 'Ulimits'>

/** The kernel's counter is deleted with the container, so it is read often during a start. */
const startMs = 15_000
const pollMs = 200
const unit = { operation: 'checking the limits of a container' }
const decoder = new TextDecoder()

export class LimitWatch {
  readonly #container: Container
  readonly #note: (text: string) => void
  readonly #refusedForks: () => number | undefined
  readonly #unreported = new Map<ReachableLimit, number>()
  #timer: ReturnType<typeof setTimeout> | undefined

  constructor(container: Container, limits: AppliedLimits, note: (text: string) => void) {
    this.#container = container
    this.#note = note
    this.#refusedForks = refusedForksCounter(container.pid)
    if (limits.PidsLimit) this.#unreported.set('pids', limits.PidsLimit)
    for (const name of ['nofile', 'memlock'] as const) {
      // podman reports names such as RLIMIT_NOFILE.
      const { Soft = -1 } =
        limits.Ulimits?.find(one => one.Name?.toLowerCase().endsWith(name)) ?? {}
      if (Soft >= 0) this.#unreported.set(name, Soft)
    }
    this.#pollSoon()
  }

  /** After the start, only output causes a check, so that an idle service costs nothing. */
  onOutput(chunk: Uint8Array): void {
    if (this.#isStarting || this.#timer === undefined) this.#checkCounter()
    this.#pollSoon()
    const text = decoder.decode(chunk)
    for (const limit of this.#unreported.keys()) {
      if (!hasSymptomOf(limit, text)) continue
      const count = limit === 'pids' ? this.#refusedForks() : undefined
      if (count !== 0) this.#report(limit, count !== undefined)
    }
  }

  get #isStarting(): boolean {
    return Date.now() - this.#container.createdMs < startMs
  }

  #pollSoon(): void {
    const poll = (): void => {
      this.#timer = undefined
      if (this.#container.exit !== undefined) return
      this.#checkCounter()
      if (this.#isStarting) this.#pollSoon()
    }
    this.#timer ??= setTimeout(() => contain(unit, poll), pollMs).unref()
  }

  #checkCounter(): void {
    if (this.#unreported.has('pids') && this.#refusedForks()) this.#report('pids', true)
  }

  #report(limit: ReachableLimit, isCounted: boolean): void {
    const value = this.#unreported.get(limit) ?? 0
    this.#note(reachedLimitNote({ subject: 'container', limit, value, isCounted }))
    this.#unreported.delete(limit)
  }
}
