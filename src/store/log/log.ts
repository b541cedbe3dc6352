/**
 * The log: a write-ahead journal in front of LMDB (tree.ts). A journal write needs one flush, half
 * of what an LMDB transaction needs (bench/flush.ts). When one of the journal's two files is full,
 * it is checkpointed into LMDB in one transaction while the other is written. A large write, or one
 * that replaces the log by a snapshot, goes straight to LMDB together with all earlier writes.
 *
 * Entries that are not checkpointed are also kept in memory, so the journal is read only at start.
 * Each checkpoint stores the number of its last journal write, so that none is replayed twice.
 */

import { assert, FndError, StartError } from '../../base/errors.ts'
import type { Entry, HardState } from '../../raft/core/types.ts'
import type { Identity, LogStore, LogWrite, Scheduler } from '../../raft/ports.ts'
import { criticalScheduler } from '../../raft/scheduler.ts'
import { FreeSpace, freeBytesOf } from './free-space.ts'
import { mayFollow } from './hard-state.ts'
import { Journal, journalBytes } from './journal.ts'
import { createJournalFiles, SyncedJournalFiles } from './journal-files.ts'
import type { JournalWrite } from './journal-sectors.ts'
import type { JournalFiles } from './ports.ts'
import {
  decodeJournalWrite,
  encodeJournalWrite,
  journalFiles,
  logFile,
  recoveryHint,
} from './records.ts'
import { LogTree, type LogTreeOptions, missingEntriesMessage } from './tree.ts'

/** Entries that a leader has accepted may use the reserve down to a quarter. */
const reserveShare = 4
const deletionShare = 16

export interface JournaledLogOptions extends LogTreeOptions {
  /**
   * `hasRoom` is false while the filesystem has less free space than this, so that there is always
   * enough to apply what the log accepted. Writes are refused at a quarter of it.
   */
  readonly freeBytesMin: number
  /** Space that is released when the disk is full. The journal takes the entries until then. */
  readonly ballastBytes?: () => number
  /** Entries that help to free space are accepted down to a sixteenth of `freeBytesMin`. */
  readonly isDeletion?: (bytes: Uint8Array) => boolean
  /** Size of each journal file, fixed for a directory; 2 MiB by default. */
  readonly journalBytes?: number
}

/** The log's dependencies, which the simulation replaces (test/sim). */
export interface JournaledLogDeps {
  readonly tree: LogTree
  readonly files: JournalFiles
  readonly freeBytesMin: number
  readonly isDeletion?: JournaledLogOptions['isDeletion']
  /** Free space of the filesystem. */
  readonly freeBytes: () => number
  readonly scheduler: Pick<Scheduler, 'monotonicMs' | 'soon'>
}

type Done = (error: FndError | undefined) => void

interface PendingWrite {
  readonly write: LogWrite
  readonly done: (error: Error | undefined) => void
}

export class JournaledLog implements LogStore {
  readonly #tree: LogTree
  readonly #journal: Journal
  readonly #freeSpace: FreeSpace
  readonly #freeBytesMin: number
  readonly #isDeletion: JournaledLogDeps['isDeletion']
  readonly #scheduler: JournaledLogDeps['scheduler']
  #hardState: HardState
  /** The entries from `#tailFirst` on. They override those in the tree. */
  #tail: Entry[] = []
  #tailFirst: number
  /** Entries up to this index are removed by the next checkpoint. */
  #dropThrough = 0
  /** Lowest index written since the current checkpoint began. */
  #writtenFrom = Number.POSITIVE_INFINITY
  #isCheckpointing = false
  #pending: PendingWrite | undefined
  #onCheckpointed: (() => void) | undefined
  #onWritten: (() => void) | undefined
  #state: 'open' | 'closed' | 'failed' = 'open'
  /** The error of a failed LMDB write. */
  #failure: FndError | undefined

  /** Opens or creates the log in an existing directory. Rejects with `StartError`. */
  static async open(options: JournaledLogOptions): Promise<JournaledLog> {
    const { dir, freeBytesMin, isDeletion, journalBytes: fileBytes = journalBytes } = options
    const tree = await LogTree.open(options)
    let files: JournalFiles | undefined
    try {
      await ensureJournal(tree, dir, fileBytes)
      files = new SyncedJournalFiles(dir, fileBytes)
      const scheduler = criticalScheduler
      const freeBytes = () => {
        const bytes = freeBytesOf(dir)
        return bytes < freeBytesMin ? bytes + (options.ballastBytes?.() ?? 0) : bytes
      }
      const log = new JournaledLog({ tree, files, freeBytesMin, isDeletion, freeBytes, scheduler })
      const error = await new Promise<FndError | undefined>(done => log.checkpoint(done))
      // On a full disk the entries stay in the journal, and in memory.
      if (error !== undefined && error.code !== 'disk-full') throw error
      return log
    } catch (error) {
      files?.close()
      await tree.close()
      throw error
    }
  }

  /** Replays the journal into memory; call `checkpoint` afterwards. Throws `StartError`. */
  constructor({ tree, files, freeBytesMin, isDeletion, freeBytes, scheduler }: JournaledLogDeps) {
    const { journal, writes } = Journal.open(files, tree.checkpointed ?? 0)
    this.#tree = tree
    this.#journal = journal
    this.#freeSpace = new FreeSpace(freeBytesMin, freeBytes)
    this.#freeBytesMin = freeBytesMin
    this.#isDeletion = isDeletion
    this.#scheduler = scheduler
    this.#hardState = tree.hardState
    this.#tailFirst = tree.lastIndex + 1
    this.#replay(writes)
  }

  get identity(): Identity {
    return this.#tree.identity
  }

  get hardState(): HardState {
    return this.#hardState
  }

  get firstIndex(): number {
    return this.#tree.firstIndex
  }

  get lastIndex(): number {
    return this.#tailFirst + this.#tail.length - 1
  }

  get installing(): string {
    return this.#tree.installing
  }

  term(index: number): number | undefined {
    if (index < this.#tailFirst) return this.#tree.term(index)
    return this.#tail[index - this.#tailFirst]?.term
  }

  read(fromIndex: number, bytesMax: number): Entry[] {
    assert(fromIndex >= this.firstIndex, 'entries before the first were truncated')
    const read = this.#tree.read(fromIndex, this.#tailFirst, bytesMax)
    if (fromIndex + read.length < this.#tailFirst) return read
    let bytes = read.reduce((sum, entry) => sum + entry.bytes.length, 0)
    for (let at = fromIndex + read.length - this.#tailFirst; at < this.#tail.length; at++) {
      const entry = this.#tail[at] as Entry
      bytes += entry.bytes.length
      // Only the first entry may exceed `bytesMax`.
      if (bytes > bytesMax && read.length > 0) return read
      read.push(entry)
    }
    return read
  }

  write(write: LogWrite, done: (error: Error | undefined) => void): void {
    assert(this.#pending === undefined, 'one write at a time')
    assert(this.#state !== 'closed', 'a closed log is not written')
    this.#assertValidWrite(write)
    this.#pending = { write, done }
    this.#begin(write)
  }

  readonly #finishWrite: Done = error => {
    const done = this.#pending?.done
    this.#pending = undefined
    done?.(error)
    const onWritten = this.#onWritten
    this.#onWritten = undefined
    onWritten?.()
  }

  hasRoom(bytes?: Uint8Array): boolean {
    const isDeletion = bytes !== undefined && this.#isDeletion?.(bytes) === true
    const needed = this.#freeBytesMin / (isDeletion ? deletionShare : 1)
    return this.#freeSpace.has(needed, this.#scheduler.monotonicMs())
  }

  spareBytes(): number {
    return this.#freeSpace.beyond(this.#freeBytesMin, this.#scheduler.monotonicMs())
  }

  #hasRoomForAll(entries: readonly Entry[]): boolean {
    return (
      entries.length > 0 &&
      entries.every(entry => entry.kind === 'normal' && this.hasRoom(entry.bytes))
    )
  }

  /**
   * Checkpoints the journal after the current write; calls `done` at once if it is empty. With
   * `FndError` `disk-full` the journal stays as it is. Nothing is written meanwhile.
   */
  checkpoint(done: Done): void {
    // A member with a full disk does not wait for its current write, which already has a number.
    if (this.#pending !== undefined) {
      assert(this.#onWritten === undefined, 'only one checkpoint waits for a write')
      this.#onWritten = () => this.checkpoint(done)
      return
    }
    this.#afterCheckpoint(() => {
      if (this.#state === 'failed' || this.#journal.isCheckpointed) done(this.#failure)
      else this.#checkpoint(done)
    })
  }

  /** Checkpoints first, if the disk has space. Rejects when that fails. */
  async close(): Promise<void> {
    if (this.#state === 'closed') return
    const error = await new Promise<FndError | undefined>(done => this.checkpoint(done))
    // After a failure lmdb may hold its locks forever; the process is about to exit anyway.
    if (this.#state === 'open') await this.#tree.close()
    this.#state = 'closed'
    this.#journal.close()
    if (error !== undefined && error.code !== 'disk-full') throw error
  }

  /** Asserts Raft's invariants on a write. */
  #assertValidWrite({ entries, hardState, reset }: LogWrite): void {
    const old = this.#hardState
    assert(mayFollow(hardState, old), 'no term, commit or vote is undone')
    assert(reset === undefined || reset.index >= old.commit, 'no snapshot undoes a commit')
    let index = entries[0]?.index ?? this.firstIndex
    const end = reset === undefined ? this.lastIndex : reset.index
    const begin = reset === undefined ? old.commit : reset.index
    assert(entries.length === 0 || index <= end + 1, 'entries are appended without gaps')
    assert(entries.length === 0 || index > begin, 'committed entries are never overwritten')
    let term = reset === undefined ? (this.term(index - 1) ?? 0) : reset.term
    for (const entry of entries) {
      assert(entry.index === index, 'entries are appended without gaps')
      assert(entry.term >= term && entry.term <= hardState.term, 'terms never decrease in a log')
      term = entry.term
      index += 1
    }
  }

  #begin(write: LogWrite): void {
    const refusal = this.#refusal(write)
    if (refusal !== undefined) return this.#refuse(refusal)
    const bytes = encodeJournalWrite(write)
    const isSnapshotWrite = write.reset !== undefined || write.isInstalled === true
    if (isSnapshotWrite || this.#journal.isLarge(bytes.length)) this.#writeToTree(write)
    else if (this.#journal.fits(bytes.length, write.entries.length === 0)) this.#append(bytes)
    else this.#freeJournalSpace(bytes)
  }

  #refuse(refusal: FndError): void {
    this.#scheduler.soon(() => this.#finishWrite(refusal))
  }

  #refusal({ entries, reset }: LogWrite): FndError | undefined {
    if (this.#state === 'failed') return new FndError('store-failed')
    // A vote or a commit index takes negligible space, and dropping entries frees some.
    if (entries.length === 0 && reset === undefined) return undefined
    const nowMs = this.#scheduler.monotonicMs()
    const hasReserve = this.#freeSpace.has(this.#freeBytesMin / reserveShare, nowMs)
    if (!hasReserve && !this.#hasRoomForAll(entries)) return new FndError('disk-full')
    let bytes = 0
    for (const entry of entries) bytes += entry.bytes.length
    this.#freeSpace.spend(entries.length, bytes)
    return undefined
  }

  /** Appends the current write to the journal. */
  #append(bytes: Uint8Array): void {
    this.#journal.append(bytes, this.#handleAppended)
  }

  readonly #handleAppended = (cause: Error | undefined): void => {
    if (cause !== undefined) {
      // After a failed flush a later one may falsely succeed.
      this.#state = 'failed'
      return this.#finishWrite(new FndError('store-failed', { cause }))
    }
    if (this.#pending !== undefined) this.#addToTail(this.#pending.write)
    this.#finishWrite(undefined)
  }

  /** Frees journal space for a write that does not fit the active file. */
  #freeJournalSpace(bytes: Uint8Array): void {
    this.#afterCheckpoint(() => {
      if (this.#journal.canRotate) {
        this.#checkpoint(() => undefined)
        this.#journal.rotate()
        return this.#append(bytes)
      }
      // Writes whose checkpoint failed earlier are included in this one.
      this.#checkpoint(error => {
        if (error === undefined) this.#append(bytes)
        else this.#finishWrite(error)
      })
    })
  }

  #afterCheckpoint(run: () => void): void {
    if (!this.#isCheckpointing) return run()
    assert(this.#onCheckpointed === undefined, 'only one operation waits for a checkpoint')
    this.#onCheckpointed = run
  }

  /** Checkpoints the whole journal into LMDB. */
  #checkpoint(done: Done): void {
    const { number } = this.#journal
    const entries = [...this.#tail]
    this.#writtenFrom = Number.POSITIVE_INFINITY
    this.#isCheckpointing = true
    const write = { entries, hardState: this.#hardState, dropThrough: this.#dropThrough }
    this.#commitToTree(write, number, error => {
      this.#isCheckpointing = false
      if (error === undefined) {
        const last = entries.at(-1)?.index ?? this.#tailFirst - 1
        this.#dropTailBelow(Math.min(last + 1, this.#writtenFrom))
      }
      done(error)
      const onCheckpointed = this.#onCheckpointed
      this.#onCheckpointed = undefined
      onCheckpointed?.()
    })
  }

  /** Writes straight to LMDB, together with everything in the journal. */
  #writeToTree(write: LogWrite): void {
    this.#afterCheckpoint(() => {
      const first = write.reset === undefined ? (write.entries[0]?.index ?? Infinity) : 0
      const before = this.#tail.filter(({ index }) => index < first)
      const { number } = this.#journal
      this.#commitToTree({ ...write, entries: [...before, ...write.entries] }, number, error => {
        if (error === undefined) {
          this.#hardState = write.hardState
          this.#dropThrough = write.dropThrough
          this.#tail = []
          this.#tailFirst = this.#tree.lastIndex + 1
        }
        this.#finishWrite(error)
      })
    })
  }

  #commitToTree(write: LogWrite, writeNumber: number, done: Done): void {
    if (this.#state === 'failed') {
      // The write before this one failed, and after that a transaction may falsely succeed.
      return this.#scheduler.soon(() => done(new FndError('store-failed')))
    }
    this.#tree.write(write, writeNumber, error => {
      if (error === undefined) this.#journal.markCheckpointed(writeNumber)
      else if (error.code !== 'disk-full') {
        this.#state = 'failed'
        this.#failure = error
      }
      done(error)
    })
  }

  #addToTail({ entries, hardState, dropThrough }: LogWrite): void {
    this.#hardState = hardState
    // Set only now: the entries to drop are committed by this hard state, not by the previous one.
    this.#dropThrough = dropThrough
    const first = entries[0]
    if (first === undefined) return
    this.#writtenFrom = Math.min(this.#writtenFrom, first.index)
    this.#tail.length = Math.max(0, first.index - this.#tailFirst)
    this.#tailFirst = Math.min(this.#tailFirst, first.index)
    for (const entry of entries) this.#tail.push(entry)
  }

  #dropTailBelow(index: number): void {
    if (index <= this.#tailFirst) return
    this.#tail.splice(0, index - this.#tailFirst)
    this.#tailFirst = index
  }

  #replay(writes: readonly JournalWrite[]): void {
    for (const { number, bytes } of writes) {
      const { entries, hardState } = decodeJournalWrite(bytes, `write ${number}`)
      const first = entries[0]?.index ?? this.lastIndex + 1
      if (first > this.lastIndex + 1)
        throw new StartError(missingEntriesMessage(this.lastIndex + 1, first - 1))
      if (!mayFollow(hardState, this.#hardState) || first <= this.#hardState.commit) {
        throw new StartError(
          `The log's journal contradicts the log: ${logFile}, ${journalFiles} is damaged. ${recoveryHint}`,
        )
      }
      this.#addToTail({ entries, hardState, dropThrough: 0 })
    }
    const { commit } = this.#hardState
    if (this.lastIndex < commit)
      throw new StartError(missingEntriesMessage(this.lastIndex + 1, commit))
  }
}

/** Creates the journal for a new log, or for one written by a version without a journal. */
async function ensureJournal(tree: LogTree, dir: string, fileBytes: number): Promise<void> {
  if (tree.checkpointed !== undefined) return
  await createJournalFiles(dir, fileBytes)
  const write = { entries: [], hardState: tree.hardState, dropThrough: 0 }
  const error = await new Promise<FndError | undefined>(done => tree.write(write, 0, done))
  if (error !== undefined) throw error
}
