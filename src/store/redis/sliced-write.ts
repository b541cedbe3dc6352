/**
 * Writes many changed rows in several transactions, because LMDB keeps a page of memory for each
 * row of its largest one. The rows go in key order, so that neighbours share their pages.
 */
import type { FndError } from '../../base/errors.ts'
import { SortedKeys } from '../../base/sorted-keys.ts'
import type { Scheduler } from '../../raft/ports.ts'
import { type Bytes, positionKey } from './codec.ts'
import type { RedisRecords, RowChanges } from './records.ts'

type Done = (error: FndError | undefined) => void

export interface SlicedWriteOptions {
  readonly records: RedisRecords
  readonly scheduler: Scheduler
  readonly changes: RowChanges
  readonly rowsPerSlice: number
  /** The position row that marks the file as half written, and the one of the last transaction. */
  readonly during: Bytes
  readonly after: Bytes
}

/** Sorting all keys at once would hold the event loop. */
const slicesSortedPerTurn = 2

export class SlicedWrite {
  readonly #options: SlicedWriteOptions
  readonly #unsorted: Iterator<Bytes>
  readonly #sorted = new SortedKeys()
  /** The lowest key that may not be written yet. */
  #from: Bytes = ''

  constructor(options: SlicedWriteOptions) {
    this.#options = options
    this.#unsorted = options.changes.keys()
  }

  /** After an error, another call continues with the transaction that failed. */
  run(done: Done): void {
    const { rowsPerSlice, scheduler } = this.#options
    for (let left = slicesSortedPerTurn * rowsPerSlice; left > 0; left--) {
      const next = this.#unsorted.next()
      if (next.done) return this.#writeNext(done)
      this.#sorted.add(next.value)
    }
    scheduler.soon(() => this.run(done))
  }

  #writeNext(done: Done): void {
    const { records, changes, rowsPerSlice, during, after } = this.#options
    const keys = this.#sorted.slice(this.#from, rowsPerSlice + 1)
    const nextFrom = keys.length > rowsPerSlice ? keys.pop() : undefined
    const slice = new Map<Bytes, Bytes | undefined>()
    if (nextFrom === undefined) slice.set(positionKey, after)
    else if (this.#from === '') slice.set(positionKey, during)
    for (const key of keys) slice.set(key, changes.get(key))
    records.write(slice, error => {
      if (error !== undefined || nextFrom === undefined) return done(error)
      this.#from = nextFrom
      this.#writeNext(done)
    })
  }
}
