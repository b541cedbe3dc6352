/**
 * The log as the core sees it: a stable part behind `LogReader`, and a tail in memory. The tail
 * holds the unapplied entries, so applying never reads the disk. It includes all unpersisted
 * entries, so the log need not track how much is durable, and cannot be misled by a late write
 * completion for entries that another leader has since replaced.
 */
import { assert } from '../../base/errors.ts'
import type { Entry, LogReader, Snapshot } from './types.ts'

/** Added to each entry's size, so that empty entries count against message limits. */
const entryOverhead = 24

export function entrySize(entry: Entry): number {
  return entry.bytes.length + entryOverhead
}

const none: readonly Entry[] = []

/** Consecutive entries of one term, from index `from` to the next run. */
interface TermRun {
  readonly from: number
  readonly term: number
}

export class RaftLog {
  readonly #stable: LogReader
  #tail: Entry[] = []
  /** Index of the first entry of the tail. */
  #tailFrom: number
  /** Entries up to this index were handed out to be persisted. */
  #handedOutIndex: number
  /** A received snapshot that is not known to be installed yet. The log begins after it. */
  #snapshot: Snapshot | undefined
  #isSnapshotHanded = false
  /** Terms of all entries from the first run on, to avoid disk reads. Never empty. */
  #runs: TermRun[]
  #commit: number
  #applied: number

  /** `commit` may lag behind `applied`, because it need not be flushed. */
  constructor(stable: LogReader, commit: number, applied: number) {
    const last = stable.lastIndex
    assert(applied >= stable.firstIndex - 1, 'the log continues from the applied index')
    assert(applied <= last, 'applied entries are in the stable log')
    assert(commit <= last, 'the stored commit index is within the stable log')
    this.#stable = stable
    this.#tailFrom = last + 1
    this.#handedOutIndex = last
    this.#commit = Math.max(commit, applied)
    this.#applied = applied
    const term = stable.term(last)
    assert(term !== undefined, 'the term of the last entry is known')
    this.#runs = [{ from: last, term }]
  }

  get commit(): number {
    return this.#commit
  }

  get applied(): number {
    return this.#applied
  }

  get firstIndex(): number {
    return this.#snapshot === undefined ? this.#stable.firstIndex : this.#snapshot.index + 1
  }

  get lastIndex(): number {
    return this.#tailFrom + this.#tail.length - 1
  }

  get lastTerm(): number {
    return this.#runs[this.#runs.length - 1]?.term ?? 0
  }

  /** Undefined outside the log, except that the term of `firstIndex - 1` is known. */
  term(index: number): number | undefined {
    if (index > this.lastIndex || index < this.firstIndex - 1) return undefined
    for (let at = this.#runs.length - 1; at >= 0; at--) {
      const run = this.#runs[at]
      if (run !== undefined && run.from <= index) return run.term
    }
    return this.#stable.term(index)
  }

  /** Whether a log ending at (index, term) is at least as up to date as this one (thesis 3.6.1). */
  isUpToDate(index: number, term: number): boolean {
    const own = this.lastTerm
    return term > own || (term === own && index >= this.lastIndex)
  }

  /** Entries from `from` on, limited to `bytesMax` but at least one. */
  entriesFrom(from: number, bytesMax: number): readonly Entry[] {
    return this.#slice(from, this.lastIndex + 1, bytesMax)
  }

  /** Entries in [from, end). Reads the stable log only below the tail. */
  #slice(from: number, end: number, bytesMax: number): readonly Entry[] {
    if (from >= end) return none
    if (from >= this.#tailFrom) return this.#tailSlice(from, end, bytesMax, 0)
    const stableEnd = Math.min(end, this.#tailFrom)
    const stableEntries = this.#stable.entries(from, stableEnd, bytesMax)
    assert(
      stableEntries.length > 0 && stableEntries[0]?.index === from,
      'the stable log holds its entries',
    )
    if (stableEnd === end || from + stableEntries.length < stableEnd) return stableEntries
    let bytes = 0
    for (const entry of stableEntries) bytes += entrySize(entry)
    return bytes >= bytesMax
      ? stableEntries
      : [...stableEntries, ...this.#tailSlice(stableEnd, end, bytesMax, bytes)]
  }

  /** `bytesBefore` bytes of the limit are already used; if any are, the result may be empty. */
  #tailSlice(from: number, end: number, bytesMax: number, bytesBefore: number): Entry[] {
    const first = from - this.#tailFrom
    const last = end - this.#tailFrom
    if (bytesMax === Number.POSITIVE_INFINITY) return this.#tail.slice(first, last)
    let bytes = bytesBefore
    for (let at = first; at < last; at++) {
      const entry = this.#tail[at]
      assert(entry !== undefined, 'the tail has no gap')
      bytes += entrySize(entry)
      if (bytes > bytesMax && (at > first || bytesBefore > 0)) return this.#tail.slice(first, at)
    }
    return this.#tail.slice(first, last)
  }

  /** Appends entries, replacing everything from the first one's index on. */
  append(entries: readonly Entry[]): void {
    const first = entries[0]
    if (first === undefined) return
    const { index } = first
    assert(index > this.#commit, 'a committed entry is never replaced')
    assert(index <= this.lastIndex + 1, 'the log has no gap')
    if (index <= this.lastIndex) this.#truncate(index)
    const tail = this.#tail
    let next = index
    let term = this.lastTerm
    for (const entry of entries) {
      assert(entry.index === next, 'entries are consecutive')
      if (entry.term !== term) {
        assert(entry.term > term, 'terms never decrease along the log')
        this.#runs.push({ from: next, term: entry.term })
        term = entry.term
      }
      tail.push(entry)
      next += 1
    }
  }

  #truncate(index: number): void {
    const keptTerm = this.term(index - 1)
    assert(keptTerm !== undefined, 'the term before the first entry is known')
    if (index >= this.#tailFrom) this.#tail.length = index - this.#tailFrom
    else {
      this.#tail = []
      this.#tailFrom = index
    }
    this.#handedOutIndex = Math.min(this.#handedOutIndex, index - 1)
    while ((this.#runs[this.#runs.length - 1]?.from ?? 0) >= index) this.#runs.pop()
    if (this.#runs.length === 0) this.#runs.push({ from: index - 1, term: keptTerm })
  }

  /**
   * Merges a leader's entries that follow (prevIndex, prevTerm), truncating at the first conflict.
   * Returns the last index known to match the leader, or undefined if the previous entry differs.
   */
  merge(
    prevIndex: number,
    prevTerm: number,
    entries: readonly Entry[],
    leaderCommit: number,
  ): number | undefined {
    if (this.term(prevIndex) !== prevTerm) return undefined
    const last = prevIndex + entries.length
    const same = this.#countSame(entries)
    // Without a conflict nothing is truncated: the message may be stale.
    if (same < entries.length) this.append(same === 0 ? entries : entries.slice(same))
    this.commitTo(Math.min(leaderCommit, last))
    return last
  }

  /** Length of the prefix of `entries` that this log already has. */
  #countSame(entries: readonly Entry[]): number {
    let count = 0
    for (const { index, term } of entries) {
      if (this.term(index) !== term) break
      count += 1
    }
    return count
  }

  /**
   * The highest index up to `index` whose term is at most `term`, so that both sides skip whole
   * terms while searching for their last common entry. Its term is 0 if unknown.
   */
  findConflict(index: number, term: number): { readonly index: number; readonly term: number } {
    for (let at = index; at > 0; at--) {
      const own = this.term(at)
      if (own === undefined) return { index: at, term: 0 }
      if (own <= term) return { index: at, term: own }
    }
    return { index: 0, term: 0 }
  }

  /** Raises the commit index; never lowers it. */
  commitTo(index: number): void {
    if (index <= this.#commit) return
    assert(index <= this.lastIndex, 'nothing is committed beyond the end of the log')
    this.#commit = index
  }

  /** Whether a configuration change is committed but not yet applied. */
  hasUnappliedConfChange(): boolean {
    for (let from = this.#applied + 1; from <= this.#commit;) {
      const entries = this.#slice(from, this.#commit + 1, 1024 * 1024)
      if (entries.some(({ kind }) => kind !== 'normal')) return true
      from += entries.length
    }
    return false
  }

  /** Replaces the whole log with a snapshot. */
  restore(snapshot: Snapshot): void {
    const { index, term } = snapshot
    assert(index > this.#commit, 'a snapshot is ahead of the commit index')
    this.#snapshot = snapshot
    this.#isSnapshotHanded = false
    this.#tail = []
    this.#tailFrom = index + 1
    this.#handedOutIndex = index
    this.#runs = [{ from: index, term }]
    this.#commit = index
  }

  get hasSnapshotPending(): boolean {
    return this.#snapshot !== undefined
  }

  /** The newest snapshot that may be sent. */
  snapshotToSend(): Snapshot | undefined {
    return this.#snapshot ?? this.#stable.snapshot()
  }

  get hasUnpersisted(): boolean {
    return this.#handedOutIndex < this.lastIndex || this.#unhandedSnapshot !== undefined
  }

  get hasCommitted(): boolean {
    return this.#applied < this.#commit && this.#snapshot === undefined
  }

  get #unhandedSnapshot(): Snapshot | undefined {
    return this.#isSnapshotHanded ? undefined : this.#snapshot
  }

  /** Takes the entries and snapshot that have not been handed out for persisting yet. */
  handOut(): { readonly entries: readonly Entry[]; readonly snapshot: Snapshot | undefined } {
    const snapshot = this.#unhandedSnapshot
    const first = this.#handedOutIndex + 1 - this.#tailFrom
    const entries = first < this.#tail.length ? this.#tail.slice(first) : none
    this.#handedOutIndex = this.lastIndex
    this.#isSnapshotHanded = this.#snapshot !== undefined
    return { entries, snapshot }
  }

  /** The next entries to apply; none while a snapshot waits to be installed. */
  committed(bytesMax: number): readonly Entry[] {
    if (!this.hasCommitted) return none
    return this.#slice(this.#applied + 1, this.#commit + 1, bytesMax)
  }

  /** Committed entries from `fromIndex` to `stableIndex`, unless replaced since `handOut`. */
  committedBetween(fromIndex: number, stableIndex: number, bytesMax: number): readonly Entry[] {
    if (!this.hasCommitted) return none
    const lastIndex = Math.min(stableIndex, this.#handedOutIndex, this.#commit)
    return this.#slice(fromIndex, lastIndex + 1, bytesMax)
  }

  /** Records that the stable log starts after this snapshot and the state machine is at it. */
  markInstalled({ index }: Snapshot): void {
    assert(this.#snapshot?.index === index, 'the installed snapshot is the pending one')
    this.#snapshot = undefined
    this.#isSnapshotHanded = false
    this.appliedTo(index)
  }

  /** Drops applied entries from the tail. They were persisted before they were applied. */
  appliedTo(index: number): void {
    if (index <= this.#applied) return
    assert(index <= this.#commit, 'only committed entries are applied')
    assert(index <= this.#handedOutIndex, 'only entries handed out for persisting are applied')
    this.#applied = index
    if (index < this.#tailFrom) return
    if (index === this.lastIndex) this.#tail.length = 0
    else this.#tail = this.#tail.slice(index + 1 - this.#tailFrom)
    this.#tailFrom = index + 1
  }
}
