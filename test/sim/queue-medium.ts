/** The queue's records on a simulated disk. */
import { SortedKeys } from '../../src/base/sorted-keys.ts'
import { QueueDb } from '../../src/store/queue/db.ts'
import type { RecordWrite } from '../../src/store/queue/ports.ts'
import type { Prng } from './prng.ts'

export type QueueImage = ReadonlyMap<string, Uint8Array>

/** The contents of the disk, and the transaction in progress. */
export class QueueMedium {
  rows = new Map<string, Uint8Array>()
  sorted = new SortedKeys()
  #pending: RecordWrite | undefined
  /** Entries up to this index survive a crash. */
  durableIndex = 0

  get isWriting(): boolean {
    return this.#pending !== undefined
  }

  begin(change: RecordWrite): void {
    this.#pending = change
  }

  commit(): void {
    const { removed = [], put = [] } = this.#pending ?? {}
    this.#pending = undefined
    for (const key of removed) if (this.rows.delete(key)) this.sorted.remove(key)
    for (const [key, record] of put) {
      if (!this.rows.has(key)) this.sorted.add(key)
      this.rows.set(key, record)
    }
    this.#loadDurableIndex()
  }

  crash(prng: Prng): void {
    if (prng.chance(0.5)) this.commit()
    this.#pending = undefined
  }

  replace(image: QueueImage): void {
    this.#pending = undefined
    this.rows = new Map(image)
    this.sorted = new SortedKeys()
    for (const key of image.keys()) this.sorted.add(key)
    this.#loadDurableIndex()
  }

  #loadDurableIndex(): void {
    const write = () => {
      throw new Error('whoever only looks does not write')
    }
    const records = { get: (key: string) => this.rows.get(key), keys: () => [], write }
    const scheduler = { monotonicMs: () => 0, soon: write, after: write }
    const db = new QueueDb({ records: { ...records, close: async () => undefined }, scheduler })
    this.durableIndex = db.appliedIndex
  }
}
