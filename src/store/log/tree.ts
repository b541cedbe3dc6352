/**
 * The log in LMDB. One transaction writes entries, hard state, base and the journal's checkpoint
 * number, and removes compacted or overwritten entries. LMDB is atomic, so there is no torn tail to
 * repair: a missing record or a checksum mismatch is corruption, and opening or reading fails.
 *
 * Entries are kept in segments, one value for many, keyed by the first and last index: that takes a
 * third less time than a value for each. Old entries are removed by whole segments. The entry
 * before the first is the base, of which index and term stay known.
 *
 * Versions without a journal used one transaction per write. In their logs the newest hard state
 * may be the one in the last segment.
 */

import { assert, type FndError, StartError } from '../../base/errors.ts'
import { fsyncDir } from '../../base/files/fsync.ts'
import { withJit } from '../../base/jit.ts'
import type { Entry, HardState } from '../../raft/core/types.ts'
import type { Identity, LogWrite } from '../../raft/ports.ts'
import { withCorruptionHint } from '../disk/lmdb-file.ts'
import { laterOf } from './hard-state.ts'
import { LmdbLog } from './lmdb.ts'
import type { LogRecords, RecordChange } from './ports.ts'
import {
  type Base,
  baseRecord,
  decodeHardState,
  decodeRecord,
  decodeSegment,
  encodeHardState,
  encodeSegment,
  firstRecords,
  keyOf,
  type LogKey,
  logFile,
  recoveryHint,
  type Segment,
  segmentsOf,
  textOf,
  textRecord,
} from './records.ts'
import { Terms } from './terms.ts'

export interface LogTreeOptions {
  /** The directory that holds `log.mdb`. */
  readonly dir: string
  /** Called only when the log is new. */
  readonly identity: () => Identity | Promise<Identity>
  /** The base of a new log, for a state that already exists. Defaults to index and term 0. */
  readonly base?: Base
}

interface Span {
  readonly first: number
  readonly last: number
}

/** The changes of one transaction, and the log's bounds after it. */
interface Plan {
  readonly removed: readonly Span[]
  readonly added: readonly (readonly Entry[])[]
  /** How many segments are dropped at the front, and how many precede the added ones. */
  readonly dropCount: number
  readonly keepCount: number
  readonly base: Base
  readonly lastIndex: number
}

export class LogTree {
  readonly #records: LogRecords
  #identity: Identity = { clusterId: '', nodeId: 0, uuid: '' }
  #hardState: HardState = { term: 0, vote: 0, commit: 0 }
  #base: Base = { index: 0, term: 0 }
  #installing = ''
  #checkpointed: number | undefined
  #lastIndex = 0
  /** Ascending and without gaps, as in the file. */
  readonly #segments: Span[] = []
  #terms = new Terms()
  #isWriting = false

  /** Opens or creates the log in an existing directory. Rejects with `StartError`. */
  static async open({ dir, identity, base }: LogTreeOptions): Promise<LogTree> {
    const records = await LmdbLog.open(dir)
    try {
      const found = LogTree.load(records)
      if (found !== undefined) return found
      const change = { removed: [], put: firstRecords(await identity(), base) }
      const error = await new Promise<FndError | undefined>(done => records.write(change, done))
      if (error !== undefined) throw error
      await fsyncDir(dir)
      const created = LogTree.load(records)
      assert(created !== undefined, 'a newly created log can be loaded')
      return created
    } catch (error) {
      await records.close()
      throw error
    }
  }

  /** Loads an existing log; undefined if there is none. Throws `StartError`. */
  static load(records: LogRecords): LogTree | undefined {
    const tree = new LogTree(records)
    // Most of the time goes to the checksums of the segments.
    return withCorruptionHint(logFile, () => withJit(() => tree.#load())) ? tree : undefined
  }

  private constructor(records: LogRecords) {
    this.#records = records
  }

  get identity(): Identity {
    return this.#identity
  }

  get hardState(): HardState {
    return this.#hardState
  }

  get firstIndex(): number {
    return this.#base.index + 1
  }

  get lastIndex(): number {
    return this.#lastIndex
  }

  get installing(): string {
    return this.#installing
  }

  term(index: number): number | undefined {
    if (index < this.#base.index || index > this.#lastIndex) return undefined
    return this.#terms.at(index)
  }

  /** Number of the last journal write checkpointed into LMDB; undefined without a journal. */
  get checkpointed(): number | undefined {
    return this.#checkpointed
  }

  /** Like `LogStore.read`, for entries before `endIndex`. */
  read(fromIndex: number, endIndex: number, bytesMax: number): Entry[] {
    const read: Entry[] = []
    let bytes = 0
    for (let index = fromIndex; index < endIndex;) {
      const segment = this.#segments[this.#segmentAt(index)]
      assert(segment !== undefined, 'segments have no gaps')
      const { entries } = this.#segment(segment)
      for (const entry of entries.slice(index - segment.first, endIndex - segment.first)) {
        bytes += entry.bytes.length
        // Only the first entry may exceed `bytesMax`.
        if (bytes > bytesMax && read.length > 0) return read
        read.push(entry)
        index += 1
      }
    }
    return read
  }

  /**
   * Writes one transaction, with the guarantees of `LogRecords.write`. `settled` is the number of
   * the last journal write that it includes.
   */
  write(write: LogWrite, settled: number, done: (error: FndError | undefined) => void): void {
    assert(!this.#isWriting, 'one write at a time')
    const plan = this.#plan(write)
    this.#isWriting = true
    this.#records.write(this.#change(write, plan, settled), error => {
      this.#isWriting = false
      if (error === undefined) this.#updateIndex(write, plan, settled)
      done(error)
    })
  }

  close(): Promise<void> {
    return this.#records.close()
  }

  #change(write: LogWrite, { removed, added, base }: Plan, settled: number): RecordChange {
    const { hardState, reset, isInstalled } = write
    const put: [LogKey, Uint8Array][] = []
    for (const entries of added) put.push([keyOf(entries), encodeSegment(entries, hardState)])
    put.push(['hard', encodeHardState({ hardState, settled })])
    if (base !== this.#base) put.push(['base', baseRecord(base)])
    if (reset !== undefined) put.push(['installing', textRecord(reset.data)])
    else if (isInstalled === true) put.push(['installing', textRecord('')])
    return { removed: removed.map(({ first, last }) => [first, last]), put }
  }

  #plan({ entries, reset, dropThrough }: LogWrite): Plan {
    const segments = this.#segments
    const precedesWrite = (segment: Span) => segment.last < (entries[0]?.index ?? Infinity)
    if (reset !== undefined) {
      const lastIndex = reset.index + entries.length
      const base = { index: reset.index, term: reset.term }
      const added = segmentsOf(entries)
      return { removed: [...segments], added, dropCount: 0, keepCount: 0, base, lastIndex }
    }
    let keepCount = segments.length
    while (keepCount > 0 && !precedesWrite(segments[keepCount - 1] as Span)) keepCount -= 1
    let dropCount = 0
    let base = this.#base
    while (dropCount < keepCount && (segments[dropCount]?.last ?? Infinity) <= dropThrough)
      dropCount += 1
    const dropped = segments[dropCount - 1]
    if (dropped !== undefined) base = { index: dropped.last, term: this.term(dropped.last) ?? 0 }
    const cut = segments.slice(keepCount)
    const kept = this.#survivingEntries(cut[0], entries[0])
    return {
      removed: [...segments.slice(0, dropCount), ...cut],
      added: segmentsOf([...kept, ...entries]),
      dropCount,
      keepCount,
      base,
      lastIndex: Math.max(entries.at(-1)?.index ?? this.#lastIndex, base.index),
    }
  }

  /** The entries of segment `cut` before the first new one, which must be rewritten. */
  #survivingEntries(cut: Span | undefined, firstNew: Entry | undefined): readonly Entry[] {
    if (cut === undefined || firstNew === undefined || cut.first >= firstNew.index) return []
    return this.#segment(cut).entries.slice(0, firstNew.index - cut.first)
  }

  /** Updates the in-memory index after a transaction became durable. */
  #updateIndex(write: LogWrite, plan: Plan, settled: number): void {
    const { entries, reset } = write
    this.#hardState = write.hardState
    this.#checkpointed = settled
    this.#installing = reset?.data ?? (write.isInstalled === true ? '' : this.#installing)
    this.#segments.length = plan.keepCount
    if (plan.dropCount > 0) this.#segments.splice(0, plan.dropCount)
    for (const added of plan.added) {
      const [first, last] = keyOf(added)
      this.#segments.push({ first, last })
    }
    if (reset !== undefined) this.#terms = new Terms()
    else if (entries[0] !== undefined) this.#terms.cutFrom(entries[0].index)
    if (plan.base !== this.#base) {
      if (reset !== undefined) this.#terms.push(plan.base.index, plan.base.term)
      this.#terms.dropBelow(plan.base.index)
      this.#base = plan.base
    }
    for (const entry of entries) this.#terms.push(entry.index, entry.term)
    this.#lastIndex = plan.lastIndex
  }

  /** Position of the segment that holds `index`. */
  #segmentAt(index: number): number {
    let low = 0
    let high = this.#segments.length
    while (low < high) {
      const middle = (low + high) >> 1
      if ((this.#segments[middle]?.last ?? 0) < index) low = middle + 1
      else high = middle
    }
    return low
  }

  #segment({ first, last }: Span): Segment {
    const record = this.#records.get([first, last])
    if (record === undefined) throw new StartError(missingEntriesMessage(first, last))
    return decodeSegment(record, first, last)
  }

  /** Returns false if there is no log yet. */
  #load(): boolean {
    for (const [first, last] of this.#records.segmentKeys()) this.#segments.push({ first, last })
    const hard = this.#records.get('hard')
    const identity = this.#value('identity')
    const base = this.#value('base')
    if (hard === undefined || identity === undefined || base === undefined) {
      const isNew = hard === undefined && identity === undefined && base === undefined
      if (isNew && this.#segments.length === 0) return false
      throw new StartError(
        `The log lacks its hard state or identity: ${logFile} is damaged. ${recoveryHint}`,
      )
    }
    const { hardState, settled } = decodeHardState(hard, 'hard')
    this.#hardState = this.#latest(hardState)
    this.#checkpointed = settled
    this.#identity = JSON.parse(textOf(identity.bytes))
    this.#base = { index: base.index, term: base.term }
    this.#installing = textOf(this.#value('installing')?.bytes ?? new Uint8Array())
    this.#lastIndex = this.#verifyContiguous()
    this.#terms.push(base.index, base.term)
    this.#loadTerms(0, this.#segments.length - 1)
    return true
  }

  /** The later of the `hard` record and the last segment's hard state. */
  #latest(own: HardState): HardState {
    const last = this.#segments.at(-1)
    if (last === undefined) return own
    const found = laterOf(own, this.#segment(last).hardState)
    if (found !== undefined) return found
    throw new StartError(
      `The log's hard states contradict each other: ${logFile} is damaged. ${recoveryHint}`,
    )
  }

  /** Checks that no entries are missing, and returns the last index. */
  #verifyContiguous(): number {
    let last = this.#base.index
    for (const segment of this.#segments) {
      const isNext = segment.first === last + 1 && segment.last >= segment.first
      if (!isNext) throw new StartError(missingEntriesMessage(last + 1, segment.first - 1))
      last = segment.last
    }
    const { commit } = this.#hardState
    if (last < commit) throw new StartError(missingEntriesMessage(last + 1, commit))
    return last
  }

  /** Bisects: terms never decrease, so all segments between two of one term have that term. */
  #loadTerms(from: number, to: number): void {
    const [low, high] = [this.#segments[from], this.#segments[to]]
    if (low === undefined || high === undefined || from > to) return
    const { entries } = this.#segment(low)
    for (const { index, term } of entries) this.#terms.push(index, term)
    if (from === to || entries.at(-1)?.term === this.#segment(high).entries.at(-1)?.term) return
    const middle = (from + 1 + to) >> 1
    this.#loadTerms(from + 1, middle)
    this.#loadTerms(middle + 1, to)
  }

  #value(name: string) {
    const record = this.#records.get(name)
    return record === undefined ? undefined : decodeRecord(record, name)
  }
}

export function missingEntriesMessage(first: number, last: number): string {
  return `The log lacks entries between ${first} and ${last}: ${logFile} is damaged. ${recoveryHint}`
}
