/** Memory of the pool that is set aside for processes that are not instances. */
import type { ActiveCall } from './active-call.ts'
import type { Pool } from './pool/pool.ts'

interface Reservation {
  readonly memoryMb: number
  readonly appId: string | undefined
}

type ChangePool = (change: (nowMs: number) => unknown) => void

export class Reservations {
  readonly #pool: Pool<ActiveCall>
  readonly #changePool: ChangePool
  readonly #all = new Set<Reservation>()

  constructor(pool: Pool<ActiveCall>, changePool: ChangePool) {
    this.#pool = pool
    this.#changePool = changePool
  }

  /** Undefined if it does not fit. */
  add(own: Reservation, nowMs: number): Disposable | undefined {
    if (!this.#pool.reserve(own.memoryMb, nowMs, own.appId)) return undefined
    this.#all.add(own)
    const release = (atMs: number) =>
      this.#all.delete(own) && this.#pool.reserve(-own.memoryMb, atMs, own.appId)
    return { [Symbol.dispose]: () => this.#changePool(release) }
  }

  /** Reserves everything again, in a pool that was reset. */
  restore(nowMs: number): void {
    for (const one of this.#all) {
      if (!this.#pool.reserve(one.memoryMb, nowMs, one.appId)) this.#all.delete(one)
    }
  }
}
