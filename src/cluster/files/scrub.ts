/** Verifies every referenced file in turn, to find damage while good copies still exist. */

import { FndError } from '../../base/errors.ts'
import { reportFault } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { Effort } from '../../store/bundles/compare.ts'
import { type FileKind, forEachInSlices } from './kind.ts'

export interface ScrubTiming {
  /** The wait before the first full pass, which leaves the disk to the instances that start. */
  readonly delayMs: number
  readonly pauseMsMin: number
  readonly bytesPerS: number
}

const timingDefault: ScrubTiming = { delayMs: 10_000, pauseMsMin: 60_000, bytesPerS: 8 * 2 ** 20 }
/** Limits the rate of small files. */
const pausePerFileMs = 5
/** The pause after a pass is this many times as long as the pass. */
const pauseFactor = 20
const pauseMsMax = 24 * 3_600_000

type ScrubbedKind = Pick<FileKind, 'referenced' | 'verify' | 'isCheckedAtStart'>

export class Scrub implements Disposable {
  readonly #kinds: readonly ScrubbedKind[]
  readonly #timing: ScrubTiming
  #timer: Timer | undefined
  #isClosed = false

  constructor(kinds: readonly ScrubbedKind[], timing = timingDefault) {
    this.#kinds = kinds
    this.#timing = timing
    void this.#run()
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
  }

  async #run(): Promise<void> {
    const { delayMs, pauseMsMin, bytesPerS } = this.#timing
    for (const kind of this.#kinds) if (kind.isCheckedAtStart) await this.#pass(kind, {})
    await this.#sleep(delayMs)
    for (;;) {
      const startedMs = performance.now()
      for (const kind of this.#kinds) await this.#pass(kind, { isFull: true, bytesPerS })
      const pauseMs = Math.min(pauseFactor * (performance.now() - startedMs), pauseMsMax)
      await this.#sleep(Math.max(pauseMsMin, pauseMs))
    }
  }

  async #pass(kind: ScrubbedKind, effort: Effort): Promise<void> {
    const hashes: string[] = []
    await this.#attempt(() =>
      forEachInSlices(systemClock, kind.referenced(), hash => hashes.push(hash)),
    )
    for (const hash of hashes) {
      await this.#attempt(() => kind.verify(hash, effort))
      await this.#sleep(pausePerFileMs)
    }
  }

  /** What cannot be checked now is left to the next pass, or to the check before its use. */
  async #attempt(work: () => Promise<void>): Promise<void> {
    try {
      if (!this.#isClosed) await work()
    } catch (cause) {
      if (cause instanceof FndError || this.#isClosed) return
      reportFault(cause, { operation: 'file scrub' })
    }
  }

  /** Never resolves after disposal, which ends the scrub. */
  #sleep(ms: number): Promise<void> {
    return new Promise(resolve => {
      if (!this.#isClosed) this.#timer = setTimeout(resolve, ms).unref()
    })
  }
}
