import { randomFrom } from '../../../random.ts'

/** Seeded choices. */
export class Choices {
  readonly #next: () => number

  constructor(seed: number) {
    this.#next = randomFrom(seed)
  }

  chance(probability: number): boolean {
    return this.#next() < probability
  }

  one<T>(items: readonly T[]): T {
    return items[Math.floor(this.#next() * items.length)] as T
  }

  /** Up to `countMax` items, which may repeat. */
  some<T>(items: readonly T[], countMax: number): T[] {
    return Array.from({ length: Math.floor(this.#next() * (countMax + 1)) }, () => this.one(items))
  }
}
