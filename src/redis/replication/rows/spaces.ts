/**
 * Divides the rows among apps. Each generation of an app's keys is a space, whose rows begin with
 * its number. Flushing, disabling or deleting an app abandons its space at once; the rows are then
 * removed in slices. Rows that begin with a zero byte describe the spaces.
 */

import { assert } from '../../../base/errors.ts'
import { isDamageError } from '../../../store/damage/damage.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { Reader, uint } from '../../../store/redis/codec.ts'
import { decodeTotals, encodeTotals, totalsRow } from '../../data/totals.ts'
import type { KeyCounters, RowCursor, Rows } from '../../types.ts'

/** The generation of each app that has Redis enabled. */
export type Apps = ReadonlyMap<string, string>

/** This row exists while any space does. */
export const hasSpacesKey = '\0h'
const spaceKeys = { start: '\0s', end: '\0t' }
const keyBytesMax = 1900

/** The key of the row with a space's size and number. */
export function spaceKey(appId: string, generation: string): Bytes {
  return `${spaceKeys.start}${appId} ${generation}`
}

export function usedBytesIn(spaceRow: Bytes | undefined): number {
  return spaceRow === undefined ? 0 : new Reader(spaceRow).uint()
}

/** The key under which a row of the space is stored. */
export function keyIn(spaceRow: Bytes, key: Bytes): Bytes {
  const reader = new Reader(spaceRow)
  reader.uint()
  return uint(reader.uint()) + key
}

/** The space that a row describes. */
export function savedSpace(rows: Rows, key: Bytes, spaceRow: Bytes): Space {
  const reader = new Reader(spaceRow)
  const bytes = reader.uint()
  return new Space(rows, key, reader.uint(), bytes)
}

export class Space implements Rows {
  readonly key: Bytes
  readonly number: number
  readonly counters: KeyCounters = { id: '', hits: 0, misses: 0, expired: 0, writes: 0 }
  /** The size of the keys and values of all rows. */
  bytes: number
  /** The size that the space's row has; undefined if there is no such row yet. */
  savedBytes: number | undefined
  readonly #rows: Rows
  /** No encoded number is a prefix of another, and only 0 begins with a zero byte. */
  readonly prefix: Bytes

  constructor(rows: Rows, key: Bytes, number: number, savedBytes: number | undefined) {
    this.#rows = rows
    this.key = key
    this.number = number
    this.prefix = uint(number)
    this.savedBytes = savedBytes
    this.bytes = savedBytes ?? 0
  }

  get(key: Bytes): Bytes | undefined {
    return this.#rows.get(this.prefix + key)
  }

  put(key: Bytes, value: Bytes): void {
    // A key that LMDB refuses would stop every node.
    assert(key.length <= keyBytesMax, 'the key of a row fits LMDB')
    const fullKey = this.prefix + key
    const before = this.#rows.get(fullKey)
    this.bytes += value.length + (before === undefined ? key.length : -before.length)
    this.#rows.put(fullKey, value)
  }

  delete(key: Bytes): void {
    const fullKey = this.prefix + key
    const before = this.#rows.get(fullKey)
    if (before === undefined) return
    this.bytes -= key.length + before.length
    this.#rows.delete(fullKey)
  }

  range(start: Bytes, end: Bytes, isReverse?: boolean, cut = 0): RowCursor {
    const { prefix } = this
    return this.#rows.range(prefix + start, prefix + end, isReverse, prefix.length + cut)
  }

  /** Records the size in the space's row. */
  save(): void {
    if (this.savedBytes === undefined) this.#rows.put(hasSpacesKey, '')
    this.#rows.put(this.key, uint(this.bytes) + uint(this.number))
    this.savedBytes = this.bytes
  }

  /** Deletes up to `limit` rows. Returns whether none is left. */
  clear(limit: number): boolean {
    const keys: Bytes[] = []
    const cursor = this.range('', '\xff'.repeat(keyBytesMax + 1))
    while (keys.length < limit && cursor.next()) keys.push(cursor.key)
    for (const key of keys) this.#rows.delete(this.prefix + key)
    return keys.length < limit
  }
}

function eventFlagsOf(space: Space | undefined): number {
  try {
    return decodeTotals(space?.get(totalsRow)).eventFlags
  } catch (cause) {
    // A flush is a remedy for damaged rows, so it must not depend on them.
    if (isDamageError(cause)) return 0
    throw cause
  }
}

export class Spaces {
  readonly #rows: Rows
  /** By the key of their row. */
  readonly #all = new Map<Bytes, Space>()
  #byApp = new Map<string, Space>()
  #abandoned: Space[] = []
  readonly #resized = new Set<Space>()
  readonly #epoch: number
  #lastNumber = 0

  constructor(rows: Rows, epoch: number) {
    this.#epoch = epoch
    this.#rows = rows
    for (const cursor = rows.range(spaceKeys.start, spaceKeys.end); cursor.next();) {
      const space = savedSpace(rows, cursor.key, cursor.value)
      this.#all.set(space.key, space)
      this.#lastNumber = Math.max(this.#lastNumber, space.number)
    }
  }

  get byApp(): ReadonlyMap<string, Space> {
    return this.#byApp
  }

  /** Returns the apps whose space was abandoned. */
  setApps(apps: Apps): string[] {
    const before = this.#byApp
    this.#byApp = new Map()
    for (const [appId, generation] of apps) {
      const key = spaceKey(appId, generation)
      const space = this.#all.get(key) ?? this.#create(appId, key)
      this.#all.set(key, space)
      space.counters.id = `${this.#epoch}-${generation}`
      this.#byApp.set(appId, space)
    }
    const current = new Set(this.#byApp.values())
    this.#abandoned = [...this.#all.values()].filter(space => !current.has(space))
    return [...before].filter(([, space]) => !current.has(space)).map(([appId]) => appId)
  }

  /** The app's subscribers stay connected during `fnd redis flush`, so their events must go on. */
  #create(appId: string, key: Bytes): Space {
    const space = new Space(this.#rows, key, ++this.#lastNumber, undefined)
    const earlier = [...this.#all.values()].filter(one => one.key.startsWith(spaceKey(appId, '')))
    const eventFlags = eventFlagsOf(earlier.sort((a, b) => b.number - a.number)[0])
    if (eventFlags !== 0) space.put(totalsRow, encodeTotals({ ...decodeTotals(), eventFlags }))
    this.touch(space)
    return space
  }

  /** Notes that a request may have changed the space's size. */
  touch(space: Space): void {
    if (space.bytes !== (space.savedBytes ?? 0)) this.#resized.add(space)
  }

  /** Records a space that may have no size yet, so that its rows are found later. */
  keep(space: Space): void {
    if (space.savedBytes === undefined) this.#resized.add(space)
  }

  /** Records the new sizes, in the entry that changes the rows. */
  save(): void {
    if (this.#resized.size === 0) return
    for (const space of this.#resized) space.save()
    this.#resized.clear()
  }

  /** Removes up to `limit` rows of abandoned spaces. Returns whether more may be left. */
  sweep(limit: number): boolean {
    const [space] = this.#abandoned
    if (space === undefined) return false
    if (!space.clear(limit)) return true
    this.#abandoned.shift()
    this.#all.delete(space.key)
    if (space.savedBytes === undefined) return true
    this.#rows.delete(space.key)
    const hasSpaces = this.#all.values().some(other => other.savedBytes !== undefined)
    if (!hasSpaces) this.#rows.delete(hasSpacesKey)
    return true
  }
}
