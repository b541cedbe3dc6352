/** Reads rows of queue.mdb and redis.mdb, and refuses to return a damaged one or to miss one. */

import type { RootDatabase } from 'lmdb'
import { StartError } from '../../base/errors.ts'
import { type MachineName, machineFiles, refusalOf, rowDamage } from '../damage/damage.ts'
import { hashOfKey, isIntact, keyHashIn } from './checksums.ts'

/** What is known about a file, in memory that the threads which read it share. */
export class FileTrust {
  readonly flags: Int32Array

  constructor(flags: Int32Array = new Int32Array(new SharedArrayBuffer(8))) {
    this.flags = flags
  }

  /** Whether the last scrub found no damage. */
  get isVerified(): boolean {
    return this.flags[0] === 1
  }

  set isVerified(value: boolean) {
    this.flags[0] = value ? 1 : 0
  }

  /** Counts the reads that have met damage. */
  get refusals(): number {
    return Atomics.load(this.flags, 1)
  }

  countRefusal(): void {
    this.isVerified = false
    Atomics.add(this.flags, 1, 1)
  }
}

/** How a state machine's file is read and written. */
export interface RowChecks {
  readonly trust: FileTrust
  readonly mayCoverKeys?: (() => boolean) | undefined
}

export class VerifiedReads {
  readonly #root: RootDatabase<Uint8Array, string>
  readonly #machine: MachineName
  readonly #trust: FileTrust

  constructor(root: RootDatabase<Uint8Array, string>, machine: MachineName, trust: FileTrust) {
    this.#root = root
    this.#machine = machine
    this.#trust = trust
  }

  /** Returns what `read` does. Throws `FndError` `data-damaged`. */
  get<T extends Uint8Array>(key: string, read: (key: string) => T | undefined): T | undefined {
    let record: T | undefined
    let isGood: boolean
    try {
      record = read(key)
      isGood = record === undefined ? this.#isAbsent(key) : isIntact(key, record)
    } catch (cause) {
      throw this.explain(cause)
    }
    if (isGood) return record
    throw this.#refuseRow(key)
  }

  /** Turns an error of LMDB itself, which has a number, into `data-damaged`. */
  explain(cause: unknown): unknown {
    const error = cause instanceof StartError ? cause.cause : cause
    const { code, message } = Object(error)
    const isOfLmdb = typeof code === 'number' || /MDB_/.test(message)
    return isOfLmdb ? this.#refuse(`${machineFiles[this.#machine]} (${message})`) : cause
  }

  #refuse(name: string): Error {
    this.#trust.countRefusal()
    return refusalOf({ name })
  }

  /**
   * Refuses a range of keys from which a damaged key may hide some: the search for its first key
   * may be misled, and the iteration may stop early. `keys` must go on beyond the range.
   */
  *range(
    keys: Iterable<string>,
    from: string,
    isWanted: (key: string) => boolean,
  ): Generator<string> {
    const check = (key: string, record: Uint8Array): void => {
      const original = isIntact(key, record) ? undefined : originalKey(key, record)
      if (original !== undefined && isWanted(original)) throw this.#refuseRow(original)
    }
    const neighbours = this.#neighboursOf(from)
    if (neighbours === undefined) throw this.#refuseRow(from)
    for (const { key, value } of neighbours) check(key, value)
    for (const key of keys) {
      if (isWanted(key)) yield key
      else if (key !== from) {
        const record = this.#root.get(key)
        if (record === undefined) throw this.#refuseRow(key)
        return check(key, record)
      }
    }
  }

  #refuseRow(key: string): Error {
    return this.#refuse(rowDamage(this.#machine, key, '').name)
  }

  #isAbsent(key: string): boolean {
    if (this.#trust.isVerified) return true
    const hash = hashOfKey(key)
    return this.#neighboursOf(key)?.every(({ value }) => keyHashIn(value) !== hash) === true
  }

  /**
   * A binary search that a damaged key misleads ends next to that key. Either it is the wanted one,
   * which its checksum shows, or the keys around it are out of order, and this returns undefined.
   */
  #neighboursOf(key: string): { key: string; value: Uint8Array }[] | undefined {
    // Without `end`, lmdb would pass a default to the key encoder that is not a string.
    const near = (reverse: boolean) => [
      ...this.#root.getRange({
        start: key,
        end: undefined as never,
        exclusiveStart: true,
        limit: 2,
        reverse,
      }),
    ]
    const [before, after] = [near(true), near(false)]
    const keys = [...before.map(row => row.key).reverse(), key, ...after.map(row => row.key)]
    const isOrdered = keys.every((one, at) => at === 0 || (keys[at - 1] as string) < one)
    return isOrdered ? [...before.slice(0, 1), ...after.slice(0, 1)] : undefined
  }
}

/** The key that a record was written for, if one bit of it has changed. */
function originalKey(key: string, record: Uint8Array): string | undefined {
  const hash = keyHashIn(record)
  for (let bit = 0; bit < 8 * key.length; bit++) {
    const at = bit >> 3
    const char = String.fromCharCode(key.charCodeAt(at) ^ (1 << (bit & 7)))
    const candidate = key.slice(0, at) + char + key.slice(at + 1)
    if (hashOfKey(candidate) === hash) return candidate
  }
  return undefined
}
