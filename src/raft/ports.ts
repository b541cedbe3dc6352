/**
 * The driver's dependencies: a log, a state machine, a network, time. Everything is synchronous or
 * takes a callback, so that a simulation can decide what happens when.
 */
import type { ConfState, Entry, HardState, Message, NodeId } from './core/types.ts'

/** A member's identity; never changes within a data directory. */
export interface Identity {
  readonly clusterId: string
  readonly nodeId: NodeId
  /** Identifies the data directory, to distinguish a restarted node from a wiped one. */
  readonly uuid: string
}

/** One atomic write to the log. */
export interface LogWrite {
  /** Consecutive; the first replaces everything at or after its index. */
  readonly entries: readonly Entry[]
  readonly hardState: HardState
  /** Entries up to this index may be removed, with this write or later. */
  readonly dropThrough: number
  /** Empties the log before `entries` are appended, because a snapshot replaces it. */
  readonly reset?: LogReset | undefined
  /** The snapshot of an earlier `reset` is installed: clear `installing`. */
  readonly isInstalled?: boolean
}

export interface LogReset {
  readonly index: number
  readonly term: number
  /** Name of the staged snapshot; stored as `installing` until `isInstalled`. */
  readonly data: string
}

export interface LogStore {
  readonly identity: Identity
  readonly hardState: HardState
  /**
   * `lastIndex + 1` when the log is empty. The term of `firstIndex - 1` stays known. May rise in
   * any turn, up to the `dropThrough` of a completed write.
   */
  readonly firstIndex: number
  readonly lastIndex: number
  /** A snapshot that replaced the log and may not be installed yet; `''` for none. */
  readonly installing: string
  /** Defined for `firstIndex - 1` to `lastIndex`. */
  term(index: number): number | undefined
  /**
   * Entries from `fromIndex` on, up to `bytesMax` but at least one. Throws `StartError` if a
   * record is missing or fails its checksum.
   */
  read(fromIndex: number, bytesMax: number): Entry[]
  /**
   * Calls `done` in a later turn, once the write is durable; until then reads see the old log.
   * After `FndError` `disk-full`, none of the write is stored, now or later. After any other error
   * the outcome is unknown and the log is closed permanently, since after a failed fsync a later
   * one may falsely succeed. Only one write may be in progress.
   */
  write(write: LogWrite, done: (error: Error | undefined) => void): void
  /**
   * Whether the disk has free space beyond the reserve. A leader checks before it appends an entry;
   * followers may write into the reserve. Given the `bytes` of an entry, it is also true if that
   * entry may use the reserve and some is left.
   */
  hasRoom(bytes?: Uint8Array): boolean
  close(): Promise<void>
}

export interface CommittedEntry extends Entry {
  /** For a `conf*` entry, the resulting configuration. */
  readonly confState?: ConfState
}

/**
 * The state machine under the log. `apply` is synchronous and deterministic. Its effect, the index
 * and the configuration are kept in one transaction, so that no entry is applied twice. Readers in
 * this process see the effect at once; `settle` commits the transaction. A killed process loses
 * what it applied since then, and replays it from the log at its next start.
 */
export interface StateMachine {
  /** Index and term of the last entry that was applied. Zero when nothing was. */
  readonly appliedIndex: number
  readonly appliedTerm: number
  /** As of `appliedIndex`. */
  readonly confState: ConfState
  /**
   * Applies consecutive committed entries; returns one opaque result for each, in order. Entries
   * that are empty or `conf*` have the result undefined. Throws `FndError` when nothing was applied
   * and the same call may succeed later: `write-overload` if another writer holds the lock, usually
   * for milliseconds, or `disk-full`. An entry that meets a bug is undone, and has a result that
   * says so. After any other exception the process must exit.
   */
  apply(entries: readonly CommittedEntry[]): readonly unknown[]
  /**
   * Commits the applied entries so that they survive a process crash. Throws `FndError` `disk-full`
   * or `write-overload` if that is not possible right now; nothing is undone, and the call may be
   * retried. After any other exception the process must exit.
   */
  settle(): void
  /**
   * Settles and fsyncs, so that the log may be truncated. Calls `done` in a later turn with the
   * durable index, which on a full disk is that of an earlier `settle`. Entries may be applied
   * meanwhile. After an error the process must exit. With `neededIndex`, a machine that is durable
   * that far may keep its later changes in memory.
   */
  flush(done: (error: Error | undefined, durableIndex: number) => void, neededIndex?: number): void
  /**
   * Replaces the current state with the received snapshot of this name. Calls `done` in a later
   * turn; nothing is applied until then. Idempotent, because startup repeats an install that may
   * not have finished. After an error the process must exit.
   */
  install(data: string, done: (error: Error | undefined) => void): void
}

export interface Network {
  /** Sends on a best-effort basis, since Raft retransmits. Never given `MsgSnap`. */
  send(messages: readonly Message[]): void
  /**
   * Builds a snapshot of the state machine at `message.snapshot.index` or later, and transfers it
   * to `message.to`, which then steps its `MsgSnap`. `done` reports success. One transfer at a time
   * per node; a second is refused with `done(false)`.
   */
  sendSnapshot(message: Message, done: (isOk: boolean) => void): void
}

/** Time and turns of the event loop. */
export interface Scheduler {
  monotonicMs(): number
  /** Runs `run` in a later turn, after pending I/O. */
  soon(run: () => void): void
  /** Returns a function that cancels the timer. */
  after(delayMs: number, run: () => void): () => void
}
