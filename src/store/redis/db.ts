/**
 * Redis rows as a third state machine of the log. It only puts and deletes rows, which the leader's
 * executor has computed. Until the first Redis entry it has no records, and only follows the index.
 *
 * A changed row passes through three layers, and a read looks at them in this order:
 *
 * 1. `#active` has the changes since the last write began.
 * 2. `#frozen` has the changes that are being written. It is kept until they are durable.
 * 3. `#records` is the file, with a cache in front of it.
 *
 * `WriteBack` decides when a write begins, and `FileWriter` carries it out. The changes that a
 * crash loses from the first two layers are replayed from the log.
 */

import { assert } from '../../base/errors.ts'
import { notifyAll } from '../../base/faults.ts'
import type { CommittedEntry, LogStore, Scheduler } from '../../raft/ports.ts'
import { splitAt } from '../../raft/split.ts'
import { type FlushCallback, WriteBack, type WriteBackOptions } from '../disk/write-back.ts'
import { type rejected, retryOrReject } from '../rejection.ts'
import type { Bytes } from './codec.ts'
import { detached, positionKey, toBuffer } from './codec.ts'
import {
  decodeRedisEntry,
  encodeEffect,
  forEachEffect,
  isRedisEntry,
  type RedisEntry,
} from './entry.ts'
import { type BeginCopy, FileWriter } from './file-writer.ts'
import { decodePosition, initialPosition, type RedisPosition } from './position.ts'
import type { RedisRecords, RowChanges } from './records.ts'
import { RowCache } from './row-cache.ts'

export interface RedisDbOptions {
  /** Undefined if Redis was never used. */
  readonly records: RedisRecords | undefined
  /** Durably creates empty records. Throws `FndError` `disk-full`. */
  readonly create: () => RedisRecords
  readonly scheduler: Scheduler
  readonly limits?: WriteBackOptions<RedisPosition>['limits']
  /** A write of more rows takes several transactions. */
  readonly rowsPerSlice?: number
}

/** Receives each entry that takes effect, in that turn, and `reset` after a snapshot install. */
export type RedisListener = (event: RedisEntry | { readonly type: 'reset' }) => void

/** The file stays as it is for as long as `changes` is the same object. */
export interface RestingLayers {
  readonly file: RedisRecords
  readonly changes: RowChanges
  /** A key is appended whenever it gains or loses a value in `changes`. */
  readonly toggledKeys: readonly Bytes[]
}

const rowsPerSliceDefault = 1024
/** About what a changed row takes in memory beside its bytes. */
const rowOverheadBytes = 256
const toggleOverheadBytes = 48
/** A few keys that change often take little memory. This multiple of `bytesMax` bounds a replay. */
const replayFactor = 2
/**
 * Changes of this size are written after an interval without further ones, or after the last
 * interval. Until then they take memory here and in the leader's executor.
 */
const lateWrite = { bytesMin: 2 ** 20, intervalMs: 5000, intervalsMax: 6 }

export class RedisDb {
  /** See `Machines.afterApply`. Until it is replaced, listeners are called at once. */
  afterApply = (run: () => void): void => run()
  readonly #create: () => RedisRecords
  readonly #scheduler: Scheduler
  readonly #writer: FileWriter
  readonly #writeBack: WriteBack<RedisPosition>
  #records: RedisRecords | undefined
  #active = new Map<Bytes, Bytes | undefined>()
  #toggledKeys: Bytes[] = []
  /** The memory that `#active` takes, and the size of the entries that a start would replay. */
  #activeBytes = 0
  #entryBytes = 0
  #frozen = new Map<Bytes, Bytes | undefined>()
  /** The cache has none of the rows that are in `#active` or `#frozen`. */
  readonly #cache = new RowCache()
  #durable = initialPosition
  #cancelLateWrite: (() => void) | undefined
  readonly #listeners = new Set<RedisListener>()

  /** Throws `StartError` if the records are corrupt or from a newer version. */
  constructor({ records, create, scheduler, limits, rowsPerSlice }: RedisDbOptions) {
    this.#create = create
    this.#scheduler = scheduler
    this.#writer = new FileWriter(scheduler, rowsPerSlice ?? rowsPerSliceDefault)
    this.#writeBack = new WriteBack({
      scheduler,
      limits,
      initial: initialPosition,
      changes: () => ({
        count: this.#active.size,
        bytes: Math.max(this.#activeBytes, this.#entryBytes / replayFactor),
      }),
      write: (at, isRetry, done) => {
        if (!isRetry) this.#freeze(at)
        this.#writer.write(at, done)
      },
      onDurable: at => {
        this.#frozen = new Map()
        this.#writer.forgetWrite()
        this.#durable = at
      },
    })
    this.attach(records)
  }

  get position(): RedisPosition {
    return this.#writeBack.at
  }

  /** The position of the rows on disk. */
  get durablePosition(): RedisPosition {
    return this.#durable
  }

  get appliedIndex(): number {
    return this.position.index
  }

  /** At a start: the index up to which the log must be replayed to complete the file, or 0. */
  get partialUntil(): number {
    return this.#writer.partialUntil
  }

  get isWriteBehind(): boolean {
    return this.#writeBack.isBehind
  }

  /** False without a file, as while a snapshot replaces it. `get` then misses rows. */
  get isAttached(): boolean {
    return this.#records !== undefined
  }

  get isUsed(): boolean {
    return this.position.epoch > 0
  }

  /** Equal on all nodes at the same index; `''` if Redis was never used. */
  get hash(): string {
    return this.isUsed ? this.position.hash.toString(16).padStart(16, '0') : ''
  }

  get(key: Bytes): Bytes | undefined {
    const cached = this.#cache.get(key)
    if (cached !== undefined) return cached
    if (this.#active.has(key)) return this.#active.get(key)
    if (this.#frozen.has(key)) return this.#frozen.get(key)
    const stored = this.#records?.get(key)
    if (stored !== undefined) this.#cache.offer(key, stored)
    return stored
  }

  /** Undefined while a write is under way. */
  get restingLayers(): RestingLayers | undefined {
    if (this.#records === undefined || this.#frozen.size > 0) return undefined
    return { file: this.#records, changes: this.#active, toggledKeys: this.#toggledKeys }
  }

  /** The applied changes that are not durable yet, as effects. */
  unwrittenEffects(): Bytes {
    let effects = ''
    for (const layer of [this.#frozen, this.#active]) {
      for (const [key, value] of layer) effects += encodeEffect(key, value)
    }
    return effects
  }

  /** The CRC-32 of each row that may differ on disk; undefined if it is deleted, or no data. */
  unwrittenRows(): ReadonlyMap<Bytes, number | undefined> {
    const checksums = new Map<Bytes, number | undefined>()
    for (const [key, value] of [...this.#frozen, ...this.#active]) {
      checksums.set(key, value === undefined ? undefined : Bun.hash.crc32(toBuffer(value)))
    }
    return checksums.set(positionKey, undefined)
  }

  /** Returns an unsubscriber. */
  subscribe(listener: RedisListener): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /**
   * Like `WriteBack.checkCapacity`. It also creates the records before the state can move past the
   * first Redis entry, so that a start without them knows that there is nothing to replay.
   */
  checkCapacity(entries: readonly CommittedEntry[]): void {
    if (this.#records !== undefined) this.#writeBack.checkCapacity()
    else if (entries.some(isOwn)) this.#records = this.#create()
  }

  /** The result of a Redis entry is whether it took effect. Entries already applied are skipped. */
  apply(entries: readonly CommittedEntry[]): readonly (boolean | undefined)[] {
    const [old, fresh] = splitAt(entries, this.appliedIndex)
    const results: (boolean | undefined)[] = old.map(() => undefined)
    for (const entry of fresh) {
      assert(entry.index === this.appliedIndex + 1, 'entries are applied without gaps')
      this.#writeBack.at = { ...this.position, index: entry.index }
      results.push(isOwn(entry) ? this.#applyOne(entry) : undefined)
    }
    if (this.isUsed) this.#writeBack.writeIfDue()
    else this.#writeBack.reset(this.position)
    if (this.#entryBytes >= lateWrite.bytesMin) this.#cancelLateWrite ??= this.#writeWhenQuiet()
    return results
  }

  flush(done: FlushCallback, neededIndex?: number): void {
    this.#writeBack.flush(done, neededIndex)
  }

  whenDurable(done: (error: Error | undefined) => void): void {
    this.#writeBack.whenDurable(done)
  }

  /**
   * Calls `begin` once the file is not half written. No write starts until the copy has its view of
   * the file, and calls `onBegun`.
   */
  whenWhole(begin: BeginCopy): void {
    this.#writer.whenWhole(begin)
    // This also repeats a write that has found the disk full.
    if (this.#writer.hasWaitingCopies) this.whenDurable(ignore)
  }

  /** For a recovery: takes a half-written file as it is, since the log cannot complete it. */
  acceptPartial(): void {
    this.#writer.assumePartialUntil(0)
  }

  /** Sets the applied index: while unused, or when the log is replaced. */
  rebase(index: number): void {
    if (this.isUsed) this.#writeBack.rebase(index)
    else this.#writeBack.reset({ ...initialPosition, index })
  }

  /**
   * Chooses where the replay at a start begins. Records without a position were created for an
   * entry that the log still has, since it is truncated only behind a flush.
   */
  beginReplay(log: Pick<LogStore, 'firstIndex' | 'installing'>, stateIndex: number): void {
    if (this.#records === undefined) this.rebase(stateIndex)
    else if (!this.isUsed && log.installing === '') this.rebase(log.firstIndex - 1)
  }

  /** Releases the records, which are about to be replaced. */
  detach(): void {
    this.#records = undefined
  }

  /** Switches to the records of an installed snapshot. */
  attach(records: RedisRecords | undefined): void {
    this.#records = records
    this.#cache.clear()
    this.#clearActive()
    this.#frozen = new Map()
    const { position, partialUntil } = decodePosition(records?.get(positionKey))
    this.#durable = position
    this.#writer.assumePartialUntil(partialUntil)
    this.#writeBack.reset(position)
    this.#writer.serveCopies()
    this.#notify({ type: 'reset' })
  }

  #writeWhenQuiet(interval = 1): () => void {
    const bytesBefore = this.#entryBytes
    return this.#scheduler.after(lateWrite.intervalMs, () => {
      if (this.#entryBytes === bytesBefore || interval === lateWrite.intervalsMax)
        this.flush(ignore)
      else this.#cancelLateWrite = this.#writeWhenQuiet(interval + 1)
    })
  }

  #notify(event: Parameters<RedisListener>[0]): void {
    this.afterApply(() => notifyAll(this.#listeners, listening, event))
  }

  #applyOne({ index, bytes }: CommittedEntry): boolean {
    const decoded = decodeOrReject(index, bytes)
    if (!('entry' in decoded)) return false
    const { entry, changes } = decoded
    const at = this.position
    const hash = Bun.hash.xxHash64(bytes, at.hash)
    if (entry.type === 'begin') {
      this.#writeBack.at = { ...at, epoch: index, leader: entry.leader, sequence: 0, hash }
    } else {
      // An entry is void if another epoch or a missing pass has made its input rows obsolete.
      if (entry.epoch !== at.epoch || entry.sequence !== at.sequence + 1) return false
      for (const [key, value] of changes) this.#change(key, value)
      this.#entryBytes += bytes.length
      this.#writeBack.at = { ...at, sequence: entry.sequence, nowMs: entry.nowMs, hash }
    }
    this.#notify(entry)
    return true
  }

  #change(key: Bytes, value: Bytes | undefined): void {
    const before = this.#active.get(key)
    const isNew = before === undefined && !this.#active.has(key)
    const isToggled = (before === undefined) !== (value === undefined)
    const kept = isNew || isToggled ? detached(key) : key
    this.#active.set(kept, value && detached(value))
    if (isToggled) this.#toggledKeys.push(kept)
    if (isToggled && !isNew) this.#activeBytes += key.length + toggleOverheadBytes
    this.#activeBytes += (value?.length ?? 0) - (before?.length ?? 0)
    if (!isNew) return
    this.#activeBytes += key.length + rowOverheadBytes
    this.#cache.delete(key)
  }

  #freeze(at: RedisPosition): void {
    assert(this.#records !== undefined, 'the records exist once Redis is used')
    this.#frozen = this.#active
    this.#clearActive()
    this.#writer.prepare(this.#records, this.#frozen, this.#durable, at)
  }

  #clearActive(): void {
    this.#active = new Map()
    this.#toggledKeys = []
    this.#activeBytes = 0
    this.#entryBytes = 0
    this.#cancelLateWrite?.()
    this.#cancelLateWrite = undefined
  }
}

/** A write that fails stops the node at the next entry. */
function ignore(): void {
  return
}

const listening = { operation: 'reacting to a change of Redis keys' }

interface DecodedEntry {
  readonly entry: RedisEntry
  readonly changes: readonly (readonly [Bytes, Bytes | undefined])[]
}

/** Reads all of an entry before any row changes, so that there is nothing to undo. */
function decodeOrReject(index: number, bytes: Uint8Array): DecodedEntry | typeof rejected {
  const apply = (): DecodedEntry => {
    const entry = decodeRedisEntry(bytes)
    const changes: [Bytes, Bytes | undefined][] = []
    if (entry.type === 'pass') forEachEffect(entry.effects, (...change) => changes.push(change))
    return { entry, changes }
  }
  try {
    return apply()
  } catch (cause) {
    return retryOrReject(cause, { index, command: 'redis', apply, undo: () => undefined })
  }
}

function isOwn({ kind, bytes }: CommittedEntry): boolean {
  return kind === 'normal' && isRedisEntry(bytes)
}
