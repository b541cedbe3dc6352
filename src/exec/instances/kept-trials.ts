/**
 * Keeps the container of a function's trial start for the deploy that follows, so that its first
 * call does not wait for a second start. The pool takes it over in place of a start.
 */
import { contain } from '../../base/faults.ts'
import type { FnSpec, Instance } from '../driver.ts'

/** The pool does not count the memory of kept containers, so their time and number are limited. */
const keptMs = 10_000
const keptMax = 4

interface Kept {
  readonly fnId: string
  readonly instance: Instance
  readonly timer: ReturnType<typeof setTimeout>
}

/** Containers that are left at shutdown are removed by the Docker driver, with all its others. */
export class KeptTrials {
  /** By the key of the spec. */
  readonly #all = new Map<string, Kept>()

  /** Stops the instance if it cannot be kept. */
  async keep({ key, fnId }: FnSpec, instance: Instance): Promise<void> {
    if (this.#all.has(key) || this.#all.size >= keptMax) return instance.stop(0)
    const discard = () => {
      if (this.#all.get(key)?.instance === instance) return this.take(key)?.stop(0)
      return undefined
    }
    const unit = { operation: 'stopping a trial start' }
    const timer = setTimeout(() => contain(unit, discard), keptMs).unref()
    this.#all.set(key, { fnId, instance, timer })
    void instance.exited.then(() => contain(unit, discard))
  }

  hasFunction(fnId: string): boolean {
    return this.#all.values().some(one => one.fnId === fnId)
  }

  has(key: string): boolean {
    return this.#all.has(key)
  }

  take(key: string): Instance | undefined {
    const kept = this.#all.get(key)
    this.#all.delete(key)
    clearTimeout(kept?.timer)
    return kept?.instance
  }
}
