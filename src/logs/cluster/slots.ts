/** Limits the searches that run at once. Most are short, so further ones wait for a moment. */
import { FndError } from '../../base/errors.ts'

export const searchesMax = 16
const waitingMax = 1000
const waitMsMax = 10_000

export class SearchSlots {
  readonly #waiting = new Set<() => void>()
  #running = 0

  /** Resolves with an idempotent function that frees the slot. Rejects with `FndError`. */
  async take(signal: AbortSignal | undefined): Promise<() => void> {
    if (this.#running < searchesMax) this.#running += 1
    else await this.#wait(signal)
    let isFreed = false
    return () => {
      if (isFreed) return
      isFreed = true
      const [next] = this.#waiting
      if (next === undefined) this.#running -= 1
      else next()
    }
  }

  #wait(signal: AbortSignal | undefined): Promise<void> {
    const busy = () =>
      new FndError('too-many-searches', { detail: `at most ${searchesMax} at a time` })
    if (this.#waiting.size >= waitingMax) return Promise.reject(busy())
    return new Promise((resolve, reject) => {
      const end = (error?: FndError) => {
        this.#waiting.delete(start)
        clearTimeout(timer)
        signal?.removeEventListener('abort', leave)
        if (error === undefined) resolve()
        else reject(error)
      }
      const start = () => end()
      const leave = () => end(new FndError('client-gone'))
      const timer = setTimeout(() => end(busy()), waitMsMax)
      this.#waiting.add(start)
      signal?.addEventListener('abort', leave)
    })
  }
}
