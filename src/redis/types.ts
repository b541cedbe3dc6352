/** The interfaces between Redis connections, the leader that executes, and the commands. */
import type { Bytes } from '../store/redis/codec.ts'
import type { WorkLimits } from './data/work.ts'

/** A command's name and its arguments, as the client sent them. */
export type Args = readonly Bytes[]

/** One command, or the commands between `MULTI` and `EXEC`. */
export type Request = ({ readonly command: Args } | { readonly transaction: readonly Args[] }) & {
  /** The database in which it begins, by default 0. The leader keeps none for a connection. */
  readonly database?: number | undefined
}

export type Protocol = 2 | 3

/** Reports a bug. The caller fails the work that met it. */
export type OnFault = (cause: unknown, operation: string, appId?: string) => void

/** `replies` is undefined if the outcome cannot be known. The connection must then be closed. */
export type CallDone = (replies: Bytes[] | undefined) => void

/** The keys as one client connection sees them. It holds the connection's watches and waiter. */
export interface Session {
  /**
   * Runs the requests in order, after those of earlier calls, and gives one encoded reply for each
   * once they are committed. It stops early after long replies. The requests without a reply have
   * then not run, and all later calls end at once without replies. `done` must not make a call.
   */
  send(requests: readonly Request[], protocol: Protocol, done: CallDone): void
  /** Returns the replies to the first requests, if they are reads that need not wait. */
  readAtOnce(requests: readonly Request[], protocol: Protocol): Bytes[]
  /** Whether another call would go out without waiting for the pending ones. */
  hasRoom(): boolean
  /** Like `send`. Rejects if the outcome cannot be known. */
  execute(requests: readonly Request[], protocol: Protocol): Promise<Bytes[]>
  close(): void
}

/** The ordered rows of one app. Reads see earlier writes. A key has at most 1,900 bytes. */
export interface Rows {
  get(key: Bytes): Bytes | undefined
  put(key: Bytes, value: Bytes): void
  delete(key: Bytes): void
  /**
   * The rows with `start <= key < end`, without the first `cut` bytes of their keys. A write ends
   * the validity of the cursor.
   */
  range(start: Bytes, end: Bytes, isReverse?: boolean, cut?: number): RowCursor
}

/** Begins before the first row. An iterator would cost more than reading a row from memory. */
export interface RowCursor {
  readonly key: Bytes
  readonly value: Bytes
  /** Moves to the next row, and returns whether there is one. */
  next(): boolean
  /** Passes rows without reading them, and returns how many there were. */
  skip(count: number): number
}

export interface ExecutionLimits {
  readonly appBytes: number
  readonly valueBytes: number
  readonly scriptSteps: number
  readonly scriptMemoryBytes: number
  /** The cluster is below `databasesSince`. */
  readonly isUpgradePending?: boolean | undefined
}

/** What `INFO` reports of an app. They are in the leader's memory, and start again with it. */
export interface KeyCounters {
  /** Differs each time that they start again. */
  id: string
  hits: number
  misses: number
  expired: number
  writes: number
}

/** Everything that a command may use. Commands have no other access to state, time or chance. */
export interface ExecutionContext {
  readonly appId: string
  readonly rows: Rows
  /** Constant during a request, and never less than for an earlier one. */
  readonly nowMs: number
  readonly limits: ExecutionLimits
  readonly counters: KeyCounters
  readonly work: WorkLimits
  /** The size of all the app's rows. */
  usedBytes(): number
  random(): number
  /** Reports a write, deletion or expiry of a key, or of all keys, to watches and waiters. */
  keyChanged(database: number, key: Bytes): void
  allKeysChanged(database: number): void
  /** Keeps later leaders from going back before `nowMs`. Any write has this effect too. */
  logTime?(): void
  /** Publishes once the request is committed. Returns the number of subscribers. */
  publish(channel: Bytes, message: Bytes, isSharded: boolean): number
  /** Publishes a keyspace event on the leader, once the request is committed. */
  announce(channel: Bytes, message: Bytes): void
  /** Runs `work`. If it throws, its writes and messages are discarded. */
  atomically<T>(work: () => T): T
}
