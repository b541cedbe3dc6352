/** The queue as a second state machine of the log. Changes are written in the background. */

import { assert, FndError, StartError } from '../../base/errors.ts'
import type { CommittedEntry, Scheduler } from '../../raft/ports.ts'
import { splitAt } from '../../raft/split.ts'
import { isDamageError } from '../damage/damage.ts'
import { type FlushCallback, WriteBack, type WriteBackLimits } from '../disk/write-back.ts'
import { commandName, type rejected, retryOrReject } from '../rejection.ts'
import { applyToQueue, type QueueApplyResult } from './apply.ts'
import { ByteReader, ByteWriter } from './bytes.ts'
import { encodeWithChecksum, withoutChecksum } from './checksum.ts'
import type { QueueChanges, QueueResult } from './commands.ts'
import { decodeEntry, isQueueEntry } from './entry.ts'
import type { QueueRecords } from './ports.ts'
import type { QueueRows } from './rows.ts'
import { WriteBackCache } from './write-back-cache.ts'

export interface QueueDbOptions {
  readonly records: QueueRecords
  readonly scheduler: Scheduler
  readonly limits?: Partial<WriteBackLimits>
}

/** The queue's position in the log. */
interface LogPosition {
  readonly index: number
  /** Running hash over every entry of the queue and its result. */
  readonly hash: bigint
}

type EntryResult = QueueResult | typeof rejected | typeof metDamage | undefined

/** The result of an entry that needs a damaged row. Members with intact rows have applied it. */
export const metDamage = Object.freeze({ ok: false, code: 'data-damaged' } as const)

const positionWriter = new ByteWriter()
export const positionKey = 'm'
const formatVersion = 1
const initialPosition: LogPosition = { index: 0, hash: 0n }

const noRecords: QueueRecords = { get: busy, keys: busy, write: busy, close: async () => undefined }

function busy(): never {
  throw new FndError('write-overload')
}

export class QueueDb {
  /** False during the replay at a start, whose entries may have been acknowledged. */
  mayRefuseEntries = false
  readonly #writeBack: WriteBack<LogPosition>
  #records: QueueRecords
  #rows: WriteBackCache
  #onChanges: ((changes: QueueChanges) => void) | undefined

  /** Throws `StartError` if the records are corrupt or from a newer version. */
  constructor({ records, scheduler, limits }: QueueDbOptions) {
    this.#writeBack = new WriteBack({
      scheduler,
      limits,
      initial: initialPosition,
      changes: () => this.#rows,
      write: (at, isRetry, done) => this.#write(at, isRetry, done),
      onDurable: () => this.#rows.dropFrozen(),
    })
    this.#records = records
    this.#rows = new WriteBackCache(records)
    this.#load()
  }

  get appliedIndex(): number {
    return this.#writeBack.at.index
  }

  /** Equal on all nodes at the same index; `''` if the queue was never used. */
  get hash(): string {
    const { hash } = this.#writeBack.at
    return hash === 0n ? '' : hash.toString(16).padStart(16, '0')
  }

  /** False while a snapshot is being installed. */
  get isReadable(): boolean {
    return this.#records !== noRecords
  }

  get isSuspect(): boolean {
    return this.#records.isSuspect === true
  }

  get rows(): Pick<QueueRows, 'get' | 'keys'> {
    return this.#rows
  }

  /** Sets the only listener. It is called after each entry, during `apply`, and by `attach`. */
  onChanges(listener: (changes: QueueChanges) => void): void {
    this.#onChanges = listener
  }

  unwrittenRows(): ReadonlyMap<string, number | undefined> {
    return this.#rows.checksums().set(positionKey, undefined)
  }

  checkCapacity(): void {
    this.#writeBack.checkCapacity()
  }

  /** An entry at or below the applied index is skipped; its result is undefined. */
  apply(entries: readonly CommittedEntry[]): readonly EntryResult[] {
    const [old, fresh] = splitAt(entries, this.#writeBack.at.index)
    const results: EntryResult[] = old.map(() => undefined)
    for (const entry of fresh) {
      assert(entry.index === this.#writeBack.at.index + 1, 'entries are applied without gaps')
      results.push(this.#applyOne(entry))
    }
    this.#writeBack.writeIfDue()
    return results
  }

  flush(done: FlushCallback): void {
    this.#writeBack.flush(done)
  }

  whenDurable(done: (error: Error | undefined) => void): void {
    this.#writeBack.whenDurable(done)
  }

  /**
   * Sets the applied index to the state's: for a queue that was never used, or when the log is
   * replaced. Durable after the next flush.
   */
  rebase(index: number): void {
    this.#writeBack.rebase(index)
  }

  /** Releases the records; reads get `write-overload` until `attach`. */
  detach(): void {
    this.#records = noRecords
    this.#rows = new WriteBackCache(noRecords)
  }

  /** Switches to the records of an installed snapshot. */
  attach(records: QueueRecords): void {
    this.#records = records
    this.#rows = new WriteBackCache(records)
    this.#load()
    this.#onChanges?.({ offered: new Map(), endedIds: [], isReset: true })
  }

  #applyOne({ index, kind, bytes }: CommittedEntry): EntryResult {
    if (kind !== 'normal' || !isQueueEntry(bytes)) {
      this.#writeBack.at = { index, hash: this.#writeBack.at.hash }
      return undefined
    }
    const applied = this.#applyOrReject(index, bytes)
    const result = 'changes' in applied ? applied.result : applied
    const text = `${index} ${JSON.stringify(result)}`
    const hash = Bun.hash.xxHash64(text, Bun.hash.xxHash64(bytes, this.#writeBack.at.hash))
    this.#writeBack.at = { index, hash }
    if ('changes' in applied) this.#onChanges?.(applied.changes)
    return result
  }

  #applyOrReject(
    index: number,
    bytes: Uint8Array,
  ): QueueApplyResult | typeof rejected | typeof metDamage {
    const rows = this.#rows
    const apply = () => applyToQueue(rows, decodeEntry(bytes))
    try {
      return apply()
    } catch (cause) {
      if (this.mayRefuseEntries && isDamageError(cause)) {
        rows.undo()
        return metDamage
      }
      const command = commandName(() => decodeEntry(bytes), 'queue.')
      return retryOrReject(cause, { index, command, apply, undo: () => rows.undo() })
    } finally {
      rows.keep()
    }
  }

  #load(): void {
    const bytes = this.#records.get(positionKey)
    if (bytes === undefined) return this.#writeBack.reset(initialPosition)
    const reader = new ByteReader(withoutChecksum(bytes))
    const version = reader.u8()
    if (version > formatVersion) {
      throw new StartError(
        `The queue has format ${version}, this fnd knows ${formatVersion}. The data directory ` +
          'was used by a newer fnd: start that version or a later one.',
      )
    }
    this.#writeBack.reset({ index: reader.u48(), hash: BigInt(reader.text()) })
  }

  #write(at: LogPosition, isRetry: boolean, done: (error: FndError | undefined) => void): void {
    const change = isRetry ? this.#rows.frozen() : this.#rows.freeze()
    const position = encodeWithChecksum(positionWriter, writer =>
      writer.u8(formatVersion).u48(at.index).text(at.hash.toString()),
    )
    const put = [...change.put, [positionKey, position] as const]
    this.#records.write({ removed: change.removed, put }, done)
  }
}
