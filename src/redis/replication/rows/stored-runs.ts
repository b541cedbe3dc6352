/**
 * Keeps the parts of the file that ranges have read, because a step of LMDB's cursor and the check
 * of a row cost many times as much as a step through an array. Writes need not update them: the
 * changes in memory hide a row of the file until they are forgotten, and then `clear` is called.
 */
import { type KeySlice, SortedKeys, sliceOfSorted } from '../../../base/sorted-keys.ts'
import { type Bytes, detached } from '../../../store/redis/codec.ts'
import type { RedisRecords } from '../../../store/redis/records.ts'

/** The rows on disk, which another thread writes. */
export type StoredRows = Omit<RedisRecords, 'write'>

/** All rows with `start <= key < end`. No two kept runs overlap. */
interface Run {
  readonly start: Bytes
  readonly end: Bytes
  readonly keys: readonly Bytes[]
  /** A value is read when it is first needed, since a deleted row may be large or damaged. */
  readonly values: (Bytes | undefined)[]
}

export interface StoredSlice extends KeySlice {
  readonly values: Run['values']
}

const bytesMax = 8 * 2 ** 20
const valueBytesMax = 4096
/** About what a key or value, and what a run, take in memory beside their bytes. */
const [stringOverhead, runOverhead] = [48, 256]
const runKeysMax = 256
/**
 * A full cache starts again after this many reads of the file. Replacing a run at each miss would
 * make much garbage where the rows in use do not fit.
 */
const missesMax = 20_000

export class StoredRuns {
  readonly #stored: StoredRows
  #starts = new SortedKeys()
  readonly #byStart = new Map<Bytes, Run>()
  #bytes = 0
  #misses = 0

  constructor(stored: StoredRows) {
    this.#stored = stored
  }

  /**
   * Some rows at the start of a range, or in reverse at its end. Undefined if it has none. At most
   * `count` keys are read from the file.
   */
  first(start: Bytes, end: Bytes, isReverse: boolean, count: number): StoredSlice | undefined {
    for (let [from, to] = [start, end]; from < to;) {
      const run = this.#runAt(from, to, isReverse, Math.min(count, runKeysMax))
      const slice = sliceOfSorted(run.keys, from, to)
      if (slice !== undefined)
        return { keys: run.keys, values: run.values, from: slice.from, to: slice.to }
      if (isReverse) to = run.start
      else from = run.end
    }
    return undefined
  }

  readValue({ keys, values }: StoredSlice, at: number): Bytes {
    const value = this.#stored.get(keys[at] as Bytes) as Bytes
    if (value.length <= valueBytesMax && this.#bytes < bytesMax) {
      values[at] = value
      if (value !== '') this.#bytes += value.length + stringOverhead
    }
    return value
  }

  clear(): void {
    if (this.#bytes === 0) return
    this.#starts = new SortedKeys()
    this.#byStart.clear()
    this.#bytes = 0
    this.#misses = 0
  }

  /** Finds or reads the run with which a range begins. */
  #runAt(start: Bytes, end: Bytes, isReverse: boolean, count: number): Run {
    if (isReverse) {
      const before = this.#runBefore(end)
      if (before !== undefined && before.end >= end) return before
      const from = before !== undefined && before.end > start ? before.end : start
      return this.#keep(this.#read(from, end, true, count))
    }
    const before = this.#runBefore(`${start}\0`)
    if (before !== undefined && before.end > start) return before
    const next = this.#starts.next(start)
    const to = next !== undefined && next < end ? next : end
    return this.#keep(this.#read(start, to, false, count))
  }

  /** The last run that starts before `key`. */
  #runBefore(key: Bytes): Run | undefined {
    const start = this.#starts.previous(key)
    return start === undefined ? undefined : this.#byStart.get(start)
  }

  #read(start: Bytes, end: Bytes, isReverse: boolean, count: number): Run {
    const keys: Bytes[] = []
    for (const key of this.#stored.keys(start, end, isReverse)) if (keys.push(key) === count) break
    const last = keys.length === count ? keys.at(-1) : undefined
    const values = new Array<Bytes | undefined>(keys.length).fill(undefined)
    return isReverse
      ? { start: last ?? start, end, keys: keys.reverse(), values }
      : { start, end: last === undefined ? end : `${last}\0`, keys, values }
  }

  /** Joins the run with its neighbours, or a bound that moves with the time would leave a chain. */
  #keep(read: Run): Run {
    if (this.#bytes >= bytesMax) {
      if (++this.#misses >= missesMax) this.clear()
      return read
    }
    // The bounds may be parts of a long message, which they would keep in memory.
    let run: Run = { ...read, start: detached(read.start), end: detached(read.end) }
    for (const key of run.keys) this.#bytes += key.length + stringOverhead
    const [before, after] = [this.#runBefore(run.start), this.#byStart.get(run.end)]
    if (before !== undefined && mayJoin(before, run)) run = join(this.#remove(before), run)
    if (after !== undefined && mayJoin(run, after)) run = join(run, this.#remove(after))
    this.#starts.add(run.start)
    this.#byStart.set(run.start, run)
    this.#bytes += overheadOf(run)
    return run
  }

  #remove(run: Run): Run {
    this.#starts.remove(run.start)
    this.#byStart.delete(run.start)
    this.#bytes -= overheadOf(run)
    return run
  }
}

function overheadOf({ start, end }: Run): number {
  return start.length + end.length + runOverhead
}

function mayJoin(first: Run, second: Run): boolean {
  return first.end === second.start && first.keys.length + second.keys.length <= runKeysMax
}

function join(first: Run, second: Run): Run {
  return {
    start: first.start,
    end: second.end,
    keys: first.keys.concat(second.keys),
    values: first.values.concat(second.values),
  }
}
