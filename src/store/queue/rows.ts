/**
 * The rows of the queue, each under a key that begins with the letter of its table. Keys are ASCII,
 * and times and numbers in them have one length, so that their order is that of the texts.
 */
import { ByteReader, type ByteWriter } from './bytes.ts'
import type { Content } from './commands.ts'
import { readContent, writeContent } from './entry.ts'

export interface Table<Row> {
  readonly letter: string
  /** Rows of this table are inserted, never overwritten. */
  readonly isFresh: boolean
  encode(row: Row, writer: ByteWriter): void
  decode(bytes: Uint8Array): Row
}

/** The row store of the pure core. Rows are replaced, never mutated. */
export interface QueueRows {
  get<Row>(table: Table<Row>, key: string): Row | undefined
  put<Row>(table: Table<Row>, key: string, row: Row): void
  remove(table: Table<unknown>, key: string): void
  /** Ascending: those that begin with `start`, from `from` on, at most `max`. */
  keys(table: Table<unknown>, start: string, from: string, max: number): readonly string[]
}

/**
 * `held`: a call with the same order key is before it. Whether a call that waits runs just now is
 * known by the leader alone.
 */
export type CallState = 'waiting' | 'held' | 'done' | 'failed' | 'cancelled'

export interface CallRow {
  readonly fnId: string
  readonly state: CallState
  /** Sequence number among all calls; a redrive assigns a new one. */
  readonly seq: number
  readonly keptMs: number
  readonly dueMs: number
  readonly orderKey: string
  /** Number of the next attempt, or of the last one that was made; the first is 1. */
  readonly attempt: number
  /** Attempts that do not count against its limit: those before a redrive, and lost ones. */
  readonly attemptsBefore: number
  /** 0 while it has not ended. */
  readonly endedMs: number
  /** When the record expires; 0 while the call has not ended. */
  readonly untilMs: number
  /** The call's size against the limits, including its contents. */
  readonly bytes: number
  /** The most recent attempts. */
  readonly attempts: readonly Attempt[]
}

export function isEnded({ state }: CallRow): boolean {
  return state !== 'waiting' && state !== 'held'
}

export interface Attempt {
  readonly startedMs: number
  readonly endedMs: number
  readonly nodeId: number
  readonly status: number
  readonly error: string
}

/** Counters of a function, which exist while it has calls in the queue. */
export interface FnRow {
  /** Calls that are to run, those that run included. */
  readonly waiting: number
  readonly failed: number
  readonly bytes: number
}

export interface IdempotencyRow {
  readonly id: string
  readonly request: string
  readonly untilMs: number
}

export interface FileRow {
  readonly count: number
  readonly bytes: number
}

export interface Totals {
  /** The newest time that a leader stamped. */
  readonly nowMs: number
  readonly lastSeq: number
  readonly waiting: number
  readonly failed: number
  /** Calls that ended well, or were cancelled. */
  readonly done: number
  readonly bytes: number
  /** The part of `bytes` that such calls take, and give up for new ones. */
  readonly doneBytes: number
  readonly idempotencyKeys: number
  /** No row expires before this time. */
  readonly sweepMs: number
}

export const noTotals: Totals = {
  nowMs: 0,
  lastSeq: 0,
  waiting: 0,
  failed: 0,
  done: 0,
  bytes: 0,
  doneBytes: 0,
  idempotencyKeys: 0,
  sweepMs: Number.MAX_SAFE_INTEGER,
}

const states: readonly CallState[] = ['waiting', 'held', 'done', 'failed', 'cancelled']

export const calls: Table<CallRow> = {
  letter: 'c',
  isFresh: false,
  encode(row, writer) {
    writer.u8(states.indexOf(row.state)).text(row.fnId)
    writer.u48(row.seq).u48(row.keptMs).u48(row.dueMs)
    writer.text(row.orderKey)
    writer.u32(row.attempt).u32(row.attemptsBefore).u48(row.endedMs).u48(row.untilMs)
    writer.u48(row.bytes).u8(row.attempts.length)
    for (const { startedMs, endedMs, nodeId, status, error } of row.attempts) {
      writer.u48(startedMs).u48(endedMs).u48(nodeId).u32(status).text(error)
    }
  },
  decode(bytes) {
    const reader = new ByteReader(bytes)
    return {
      state: states[reader.u8()] ?? 'waiting',
      fnId: reader.text(),
      seq: reader.u48(),
      keptMs: reader.u48(),
      dueMs: reader.u48(),
      orderKey: reader.text(),
      attempt: reader.u32(),
      attemptsBefore: reader.u32(),
      endedMs: reader.u48(),
      untilMs: reader.u48(),
      bytes: reader.u48(),
      attempts: Array.from({ length: reader.u8() }, () => ({
        startedMs: reader.u48(),
        endedMs: reader.u48(),
        nodeId: reader.u48(),
        status: reader.u32(),
        error: reader.text(),
      })),
    }
  },
}

function contentTable(letter: string): Table<Content> {
  return {
    letter,
    isFresh: true,
    encode: (row, writer) => writeContent(writer, row),
    decode: bytes => readContent(new ByteReader(bytes)),
  }
}

/** By the call's id. */
export const requests = contentTable('q')
export const answers = contentTable('a')

/** A table of numbers under names. */
function numbersTable<Name extends string>(
  letter: string,
  names: readonly Name[],
): Table<Readonly<Record<Name, number>>> {
  return {
    letter,
    isFresh: false,
    encode(row, writer) {
      // The largest number of all stands for "never", and takes more than 48 bits.
      for (const name of names) writer.u48(Math.min(row[name], never))
    },
    decode(bytes) {
      const reader = new ByteReader(bytes)
      return Object.fromEntries(names.map(name => [name, reader.u48()])) as Record<Name, number>
    },
  }
}

const never = 2 ** 48 - 1

export const fns: Table<FnRow> = numbersTable('f', ['waiting', 'failed', 'bytes'])
export const files: Table<FileRow> = numbersTable('x', ['count', 'bytes'])
export const totals: Table<Totals> = numbersTable('t', [
  ...(['nowMs', 'lastSeq', 'waiting', 'failed', 'done', 'bytes', 'idempotencyKeys'] as const),
  'sweepMs',
  'doneBytes',
])

export const idempotencyKeys: Table<IdempotencyRow> = {
  letter: 'k',
  isFresh: false,
  encode: ({ id, request, untilMs }, writer) => {
    writer.text(id).text(request).u48(untilMs)
  },
  decode(bytes) {
    const reader = new ByteReader(bytes)
    return { id: reader.text(), request: reader.text(), untilMs: reader.u48() }
  },
}

/** An index: a table whose values are strings. */
function indexTable(letter: string): Table<string> {
  return {
    letter,
    isFresh: true,
    encode: (text, writer) => {
      writer.text(text)
    },
    decode: bytes => new ByteReader(bytes).text(),
  }
}

/** Calls to be given out, by function, due time and place: their ids. */
export const due = indexTable('w')
/** All calls, by function, the newest first: their ids. */
export const listed = indexTable('l')
/** Calls with an order key, by function, key and place: their ids. */
export const ordered = indexTable('o')
/** Calls that failed, by function, the newest first: their ids. */
export const failed = indexTable('g')
/** Calls that ended well, by the time at which they are forgotten: their ids. */
export const finished = indexTable('h')
/** Other rows by their time of expiry: the letter of their table, and their key. */
export const expiring = indexTable('e')

export const tables: readonly Table<unknown>[] = [
  ...[calls, requests, answers, fns, files, totals, idempotencyKeys],
  ...[due, listed, ordered, failed, finished, expiring],
]

const digits = 10

/** A fixed-width number, so that keys sort numerically. */
export function numberKey(value: number): string {
  return value.toString(36).padStart(digits, '0')
}

export function numberFrom(key: string, at: number): number {
  return Number.parseInt(key.slice(at, at + digits), 36)
}

export function dueKey(fnId: string, dueMs: number, seq: number): string {
  return `${fnId} ${numberKey(dueMs)}${numberKey(seq)}`
}

export function listedKey(fnId: string, seq: number): string {
  return `${fnId} ${numberKey(never - seq)}`
}

export function orderedKey(fnId: string, orderKey: string, seq: number): string {
  return `${fnId} ${orderKey} ${numberKey(seq)}`
}

export function failedKey(fnId: string, endedMs: number, seq: number): string {
  return `${fnId} ${numberKey(never - endedMs)}${numberKey(seq)}`
}

export function untilKey(untilMs: number, key: string): string {
  return numberKey(untilMs) + key
}
