/**
 * The queue as a state machine of the log, beside that of the state. Its rows are on the disk as of
 * some entry; what was applied since is in memory, and a start applies it again from the log. So
 * nothing has to be flushed for an answer, and thousands of changes are one transaction, which a
 * thread writes while the next ones come.
 */
import { assert, FndError, StartError } from '../../errors.ts'
import type { CommittedEntry, Scheduler } from '../../raft/ports.ts'
import { splitAt } from '../../raft/split.ts'
import { applyToQueue } from './apply.ts'
import { ByteReader, ByteWriter } from './bytes.ts'
import type { QueueChanges, QueueResult } from './commands.ts'
import { decodeEntry, isOfQueue } from './entry.ts'
import { Layers } from './layers.ts'
import type { QueueRecords } from './ports.ts'
import type { QueueRows } from './rows.ts'
import { sealed, unsealed } from './seal.ts'

export interface QueueDbLimits {
  /** Rows, bytes and entries in memory after which they are written. */
  readonly rowsMax: number
  readonly bytesMax: number
  readonly entriesMax: number
  /** Applying stalls when memory holds this multiple of those limits. */
  readonly heldFactor: number
  /** Retry delay after the disk was full. */
  readonly retryMs: number
}

export const queueDbLimits: QueueDbLimits = {
  rowsMax: 4096,
  bytesMax: 4 * 1024 * 1024,
  entriesMax: 1000,
  heldFactor: 4,
  retryMs: 1000,
}

export interface QueueDbOptions {
  readonly records: QueueRecords
  readonly scheduler: Scheduler
  readonly limits?: Partial<QueueDbLimits>
}

type Flushed = (error: Error | undefined, durableIndex: number) => void

interface Waiting {
  /** The applied index when the request was made. */
  readonly index: number
  readonly done: Flushed
}

/** The queue's position in the log. */
interface Point {
  readonly index: number
  /** Running hash over every entry of the queue and its result. */
  readonly hash: bigint
}

const pointWriter = new ByteWriter()
const pointKey = 'm'
const formatVersion = 1
const firstPoint: Point = { index: 0, hash: 0n }

const noRecords: QueueRecords = { get: busy, keys: busy, write: busy, close: async () => undefined }

function busy(): never {
  throw new FndError('write-overload')
}

export class QueueDb {
  readonly #scheduler: QueueDbOptions['scheduler']
  readonly #limits: QueueDbLimits
  #records: QueueRecords
  #rows: Layers
  #at: Point = firstPoint
  /** The position that is durable. */
  #durable: Point = firstPoint
  #state: 'idle' | 'writing' | 'full' | 'failed' = 'idle'
  #fault: Error | undefined
  /** When the disk was full. */
  #fullMs = 0
  #waiting: Waiting[] = []
  #onChanges: ((changes: QueueChanges) => void) | undefined

  /** Throws `StartError` when the records are damaged, or of a newer version. */
  constructor({ records, scheduler, limits }: QueueDbOptions) {
    this.#scheduler = scheduler
    this.#limits = { ...queueDbLimits, ...limits }
    this.#records = records
    this.#rows = new Layers(records)
    this.#load()
  }

  get appliedIndex(): number {
    return this.#at.index
  }

  /** Equal on all nodes at the same index; `''` before there was anything in the queue. */
  get hash(): string {
    return this.#at.hash === 0n ? '' : this.#at.hash.toString(16).padStart(16, '0')
  }

  /** False while a snapshot is being installed. */
  get isReadable(): boolean {
    return this.#records !== noRecords
  }

  get rows(): Pick<QueueRows, 'get' | 'keys'> {
    return this.#rows
  }

  /** One listener, told after each entry, before `apply` returns, and by `become`. */
  onChanges(listener: (changes: QueueChanges) => void): void {
    this.#onChanges = listener
  }

  /**
   * Throws `FndError` `write-overload` or `disk-full` while too much waits for the disk; any other
   * error is fatal. If it returns, the next `apply` is accepted.
   */
  mustHaveRoom(): void {
    if (this.#fault !== undefined) throw this.#fault
    const { rowsMax, bytesMax, heldFactor } = this.#limits
    const isMuch =
      this.#rows.count >= rowsMax * heldFactor || this.#rows.bytes >= bytesMax * heldFactor
    if (!isMuch) return
    this.#writeIfDue()
    if (this.#state === 'writing') throw new FndError('write-overload')
    if (this.#state === 'full') throw new FndError('disk-full')
  }

  /** An entry at or below the applied index is skipped; its result is undefined. */
  apply(entries: readonly CommittedEntry[]): readonly (QueueResult | undefined)[] {
    const [old, fresh] = splitAt(entries, this.#at.index)
    const results: (QueueResult | undefined)[] = old.map(() => undefined)
    for (const entry of fresh) {
      assert(entry.index === this.#at.index + 1, 'entries are applied without gaps')
      results.push(this.#applyOne(entry))
    }
    this.#writeIfDue()
    return results
  }

  /** `done` with the index up to which everything survives a loss of power, in a later turn. */
  flush(done: Flushed): void {
    const { index } = this.#at
    if (this.#state === 'failed' || index === this.#durable.index) {
      return this.#scheduler.soon(() => done(this.#fault, index))
    }
    this.#waiting.push({ index, done })
    if (this.#state !== 'writing') this.#write()
  }

  /** `done` when all that is applied is on the disk, however long there is no room for it. */
  whenDurable(done: (error: Error | undefined) => void): void {
    const { index } = this.#at
    this.flush((error, durableIndex) => {
      if (error !== undefined || durableIndex >= index) return done(error)
      this.#scheduler.after(this.#limits.retryMs, () => this.whenDurable(done))
    })
  }

  /**
   * Sets the applied index to the state's: for a queue that was never used, or when the log is
   * replaced. Durable after the next flush.
   */
  rebase(index: number): void {
    this.#at = { ...this.#at, index }
    this.#durable = { ...this.#durable, index: -1 }
  }

  /** Releases the records; reads get `write-overload` until `become`. */
  detach(): void {
    assert(this.#state !== 'writing', 'nothing is under way')
    this.#records = noRecords
    this.#rows = new Layers(noRecords)
  }

  /** Switches to the records of an installed snapshot. */
  become(records: QueueRecords): void {
    this.#records = records
    this.#rows = new Layers(records)
    if (this.#state === 'full') this.#state = 'idle'
    this.#load()
    this.#onChanges?.({ offered: new Map(), endedIds: [], isReset: true })
  }

  #applyOne({ index, kind, bytes }: CommittedEntry): QueueResult | undefined {
    if (kind !== 'normal' || !isOfQueue(bytes)) {
      this.#at = { index, hash: this.#at.hash }
      return undefined
    }
    const { result, changes } = applyToQueue(this.#rows, decodeEntry(bytes))
    const text = `${index} ${JSON.stringify(result)}`
    const hash = Bun.hash.xxHash64(text, Bun.hash.xxHash64(bytes, this.#at.hash))
    this.#at = { index, hash }
    this.#onChanges?.(changes)
    return result
  }

  #load(): void {
    const bytes = this.#records.get(pointKey)
    if (bytes === undefined) {
      this.#at = firstPoint
      this.#durable = firstPoint
      return
    }
    const reader = new ByteReader(unsealed(bytes, pointKey))
    const version = reader.u8()
    if (version > formatVersion) {
      throw new StartError(
        `The queue has format ${version}, this fnd knows ${formatVersion}. The data directory ` +
          'was used by a newer fnd: start that version or a later one.',
      )
    }
    this.#at = { index: reader.u48(), hash: BigInt(reader.text()) }
    this.#durable = this.#at
  }

  // Writing to the disk.

  #writeIfDue(): void {
    const { rowsMax, bytesMax, entriesMax, retryMs } = this.#limits
    if (this.#state === 'writing' || this.#state === 'failed') return
    const isDue =
      this.#durable.index < 0 ||
      this.#rows.count >= rowsMax ||
      this.#rows.bytes >= bytesMax ||
      this.#at.index - this.#durable.index >= entriesMax
    if (!isDue) return
    const isTooSoon =
      this.#state === 'full' && this.#scheduler.monotonicMs() - this.#fullMs < retryMs
    if (!isTooSoon) this.#write()
  }

  #write(): void {
    const at = this.#state === 'full' ? this.#written : this.#at
    const change = this.#state === 'full' ? this.#rows.frozen() : this.#rows.freeze()
    this.#written = at
    this.#state = 'writing'
    const point = sealed(pointWriter, writer =>
      writer.u8(formatVersion).u48(at.index).text(at.hash.toString()),
    )
    const put = [...change.put, [pointKey, point] as const]
    this.#records.write({ removed: change.removed, put }, error => this.#ended(at, error))
  }

  /** The position of the current transaction, or of the one that found the disk full. */
  #written: Point = firstPoint

  #ended(at: Point, error: FndError | undefined): void {
    if (error === undefined) {
      this.#rows.melt()
      this.#durable = at
      this.#state = 'idle'
      this.#tell(at.index)
      if (this.#waiting.length > 0) this.#write()
      return
    }
    this.#state = error.code === 'disk-full' ? 'full' : 'failed'
    if (this.#state === 'full') this.#fullMs = this.#scheduler.monotonicMs()
    else this.#fault = error
    this.#tell(Number.POSITIVE_INFINITY)
  }

  /** Notifies the waiters whose index is now durable. */
  #tell(index: number): void {
    const told = this.#waiting.filter(waiting => waiting.index <= index)
    this.#waiting = this.#waiting.filter(waiting => waiting.index > index)
    for (const { done } of told) done(this.#fault, this.#durable.index)
  }
}
