/** What a process counts against the node's memory, and what the next one will need. Pure. */
import { backoffMs } from '../../base/time/backoff.ts'

export const marginShare = 0.1
/** Assumed for a process of which nothing has been measured: about a small Node server. */
const unknownMb = 64
/** How long the size of a process that did not fit is assumed. The time doubles at each misfit. */
const misfitMsMin = 30_000
const misfitMsMax = 900_000
const recordsMax = 10_000

/** The measured use with its margin. */
export function chargeOf(usedMb: number, limitMb: number): number {
  return Math.min(limitMb, Math.max(1, Math.ceil(usedMb + usedMb * marginShare)))
}

export function guessOf(limitMb: number): number {
  return Math.min(limitMb, unknownMb)
}

interface Sizes {
  startedMb: number | undefined
  misfitMb: number
  misfitUntilMs: number
  misfits: number
}

/** Charges that were measured earlier. A key names one process type of one version. */
export class Estimates {
  readonly #all = new Map<string, Sizes>()

  of(key: string, nowMs: number): number | undefined {
    const sizes = this.#all.get(key)
    if (sizes === undefined) return undefined
    return nowMs < sizes.misfitUntilMs ? sizes.misfitMb : sizes.startedMb
  }

  recordStart(key: string, chargeMb: number): void {
    this.#sizesOf(key).startedMb = chargeMb
  }

  /**
   * Records that a process was ended at this size for lack of memory, so that its successor waits
   * until as much is free. The first `excused` misfits have no such effect.
   */
  recordMisfit(key: string, chargeMb: number, excused: number, nowMs: number): void {
    const sizes = this.#sizesOf(key)
    const isHeld = nowMs < sizes.misfitUntilMs
    sizes.misfitMb = Math.max(chargeMb, isHeld ? sizes.misfitMb : 0)
    // Processes that are ended together count as one misfit.
    if (isHeld) return
    sizes.misfits = nowMs - sizes.misfitUntilMs > misfitMsMax ? 1 : sizes.misfits + 1
    const counted = sizes.misfits - excused
    sizes.misfitUntilMs = nowMs + (counted > 0 ? backoffMs(counted, misfitMsMin, misfitMsMax) : 0)
  }

  #sizesOf(key: string): Sizes {
    const blank = { startedMb: undefined, misfitMb: 0, misfitUntilMs: 0, misfits: 0 }
    const sizes = this.#all.get(key) ?? blank
    this.#all.delete(key)
    this.#all.set(key, sizes)
    const [oldest = ''] = this.#all.keys()
    if (this.#all.size > recordsMax) this.#all.delete(oldest)
    return sizes
  }
}
