/**
 * Reads short ranges of the rows that this node has applied. The changed keys are sorted only when
 * a range asks for them, so writes cost no more. Whatever could take long is left to the executor.
 */
import { SortedKeys } from '../../../base/sorted-keys.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import type { RedisDb, RestingLayers } from '../../../store/redis/db.ts'
import type { RowChanges } from '../../../store/redis/records.ts'
import { leaveToExecutor } from '../../data/work.ts'
import type { RowCursor } from '../../types.ts'
import { type Changes, MergedRanges } from './ranges.ts'

/** These limits bound the time for which one range holds the event loop. */
const sortedAtOnceMax = 512
const deletedRowsMax = 1024

/** The rows that have changed since the file was last written. */
class SortedChanges implements Changes {
  readonly liveKeys: SortedKeys = new SortedKeys()
  readonly #layers: RestingLayers
  /** How many of the toggled keys have been looked at, and how many keys are live. */
  #seenCount = 0
  #liveCount = 0
  #deletedCount = 0

  constructor(layers: RestingLayers) {
    this.#layers = layers
  }

  beginRange(): void {
    const { changes, toggledKeys } = this.#layers
    const endCount = Math.min(toggledKeys.length, this.#seenCount + sortedAtOnceMax)
    while (this.#seenCount < endCount) {
      const key = toggledKeys[this.#seenCount++] as Bytes
      const isLive = changes.get(key) !== undefined
      if (isLive === (this.liveKeys.next(key) === key)) continue
      if (isLive) this.liveKeys.add(key)
      else this.liveKeys.remove(key)
      this.#liveCount += isLive ? 1 : -1
    }
    if (endCount < toggledKeys.length) leaveToExecutor()
    this.#deletedCount = 0
  }

  hasDeletions(): boolean {
    return this.#layers.changes.size > this.#liveCount
  }

  isDeleted(key: Bytes): boolean {
    const { changes } = this.#layers
    if (!changes.has(key) || changes.get(key) !== undefined) return false
    return ++this.#deletedCount > deletedRowsMax ? leaveToExecutor() : true
  }

  liveValue(key: Bytes): Bytes {
    return this.#layers.changes.get(key) as Bytes
  }
}

interface View {
  readonly changes: SortedChanges
  readonly ranges: MergedRanges
}

export class AppliedRanges {
  readonly #db: Pick<RedisDb, 'restingLayers'>
  /** By the map of changes, which each write and each snapshot replaces. */
  readonly #views = new WeakMap<RowChanges, View>()

  constructor(db: Pick<RedisDb, 'restingLayers'>) {
    this.#db = db
  }

  /** It and the cursor throw `LongWork`. The cursor is valid until the next entry is applied. */
  range(start: Bytes, end: Bytes, isReverse?: boolean, cut?: number): RowCursor {
    const layers = this.#db.restingLayers ?? leaveToExecutor()
    const view = this.#views.getOrInsertComputed(layers.changes, () => viewOf(layers))
    view.changes.beginRange()
    return view.ranges.range(start, end, isReverse, cut)
  }
}

function viewOf(layers: RestingLayers): View {
  const changes = new SortedChanges(layers)
  layers.file.refresh()
  return { changes, ranges: new MergedRanges(layers.file, changes) }
}
