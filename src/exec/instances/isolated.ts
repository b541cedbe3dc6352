/** Extra instances that take one call at a time, for calls that may harm others. */
import type { FnSpec } from '../driver.ts'
import type { FnLoad } from '../pool/fleet.ts'

interface SpecOwner {
  define(spec: FnSpec): void
  retire(key: string): void
  loadOf(key: string): FnLoad | undefined
}

export function isolatedKey(key: string): string {
  return `${key}-isolated`
}

export class IsolatedSpecs {
  readonly #pool: SpecOwner
  readonly #keys = new Set<string>()

  constructor(pool: SpecOwner) {
    this.#pool = pool
  }

  /** Defines the isolated variant of a spec. It lasts while it has calls. */
  define(shared: FnSpec): FnSpec {
    const key = isolatedKey(shared.key)
    const single = { concurrency: 1, mayOverbook: false, instancesMin: 0, isSpread: false }
    const spec = { ...shared, ...single, key, isIsolated: true }
    this.#keys.add(key)
    this.#pool.define(spec)
    return spec
  }

  sweep(): void {
    for (const key of this.#keys) {
      const load = this.#pool.loadOf(key)
      if (load !== undefined && load.running + load.waiting > 0) continue
      this.#keys.delete(key)
      this.#pool.retire(key)
    }
  }
}
