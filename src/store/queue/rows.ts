/**
 * The queue's tables. Each key begins with its table's one-letter prefix. Keys are ASCII, and times
 * and numbers in them have a fixed width, so that they sort as strings.
 */
import { ByteReader, type ByteWriter } from './bytes.ts'
import type { Content } from './commands.ts'
import { readContent, writeContent } from './entry.ts'

export interface Table<Row> {
  readonly prefix: string
  /** Rows of this table are inserted, never overwritten. */
  readonly isInsertOnly: boolean
  encode(row: Row, writer: ByteWriter): void
  decode(bytes: Uint8Array): Row
  /** Only for tables whose rows can be large. */
  contentBytes?(row: Row): number
}

/** The row store of the pure core. Rows are replaced, never mutated. */
export interface QueueRows {
  get<Row>(table: Table<Row>, key: string): Row | undefined
  put<Row>(table: Table<Row>, key: string, row: Row): void
  remove(table: Table<unknown>, key: string): void
  /** Up to `max` keys with the prefix `start`, ascending from `from`. */
  keys(table: Table<unknown>, start: string, from: string, max: number): readonly string[]
}

/**
 * `held`: the call is blocked by an earlier one with the same order key. Only the leader knows
 * whether a `waiting` call is running right now.
 */
export type CallState = 'waiting' | 'held' | 'done' | 'failed' | 'cancelled'

export interface CallRow {
  readonly fnId: string
  readonly state: CallState
  /** Sequence number among all calls; a redrive assigns a new one. */
  readonly seq: number
  /** When the call was enqueued. */
  readonly keptMs: number
  readonly dueMs: number
  readonly orderKey: string
  /** Number of the next attempt, or of the last one that was made; the first is 1. */
  readonly attempt: number
  /** Attempts that do not count against its limit: those before a redrive, and lost ones. */
  readonly attemptsBefore: number
  /** 0 until the call finishes. */
  readonly endedMs: number
  /** When the record expires; 0 until the call finishes. */
  readonly untilMs: number
  /** The call's size against the limits, including its contents. */
  readonly bytes: number
  /** The most recent attempts. */
  readonly attempts: readonly Attempt[]
  readonly share?: string | undefined
}

export function isFinished({ state }: CallRow): boolean {
  return state !== 'waiting' && state !== 'held'
}

export interface Attempt {
  readonly startedMs: number
  readonly endedMs: number
  readonly nodeId: number
  readonly status: number
  readonly error: string
  readonly exception?: string | undefined
}

/** Counters of a function, which exist while it has calls in the queue. */
export interface FnRow {
  /** Unfinished calls, including running ones. */
  readonly waiting: number
  readonly failed: number
  readonly bytes: number
}

export interface IdempotencyRow {
  readonly id: string
  readonly request: string
  readonly untilMs: number
  readonly share?: string | undefined
}

/** What a share holds, or all shares of one source. */
export interface Usage {
  readonly waiting: number
  /** The size of its waiting and failed calls, which cannot be evicted. */
  readonly bytes: number
  readonly keys: number
  readonly done: number
  readonly doneBytes: number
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
  /** Calls that succeeded or were cancelled. */
  readonly done: number
  readonly bytes: number
  /** The part of `bytes` used by those calls, which can be evicted. */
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
  idempotencyKeys: 0,
  sweepMs: Number.MAX_SAFE_INTEGER,
  doneBytes: 0,
}

const states: readonly CallState[] = ['waiting', 'held', 'done', 'failed', 'cancelled']

export const calls: Table<CallRow> = {
  prefix: 'c',
  isInsertOnly: false,
  encode(row, writer) {
    writer.u8(states.indexOf(row.state)).text(row.fnId)
    writer.u48(row.seq).u48(row.keptMs).u48(row.dueMs)
    writer.text(row.orderKey)
    writer.u32(row.attempt).u32(row.attemptsBefore).u48(row.endedMs).u48(row.untilMs)
    writeAttempts(writer.u48(row.bytes), row.attempts)
    if (row.share !== undefined) writer.text(row.share)
  },
  decode(bytes) {
    const reader = new ByteReader(bytes)
    const state = states[reader.u8()] ?? 'waiting'
    // The fields are in the order of a new row, so that compiled code meets one shape.
    return {
      fnId: reader.text(),
      state,
      seq: reader.u48(),
      keptMs: reader.u48(),
      dueMs: reader.u48(),
      orderKey: reader.text(),
      attempt: reader.u32(),
      attemptsBefore: reader.u32(),
      endedMs: reader.u48(),
      untilMs: reader.u48(),
      bytes: reader.u48(),
      attempts: readAttempts(reader),
      share: reader.optionalText(),
    }
  },
}

/** Added to the count of attempts if each has a field for its exception. */
const exceptionsFlag = 128

function hasException({ exception }: Attempt): boolean {
  return exception !== undefined
}

function writeAttempts(writer: ByteWriter, attempts: readonly Attempt[]): void {
  const hasExceptions = attempts.some(hasException)
  writer.u8(attempts.length + (hasExceptions ? exceptionsFlag : 0))
  for (const { startedMs, endedMs, nodeId, status, error, exception = '' } of attempts) {
    writer.u48(startedMs).u48(endedMs).u48(nodeId).u32(status).text(error)
    if (hasExceptions) writer.text(exception)
  }
}

function readAttempts(reader: ByteReader): Attempt[] {
  const count = reader.u8()
  const attempts: Attempt[] = []
  for (let left = count % exceptionsFlag; left > 0; left--) {
    attempts.push({
      startedMs: reader.u48(),
      endedMs: reader.u48(),
      nodeId: reader.u48(),
      status: reader.u32(),
      error: reader.text(),
      exception: (count >= exceptionsFlag && reader.text()) || undefined,
    })
  }
  return attempts
}

function contentTable(prefix: string): Table<Content> {
  return {
    prefix,
    isInsertOnly: true,
    encode: (row, writer) => writeContent(writer, row),
    decode: bytes => readContent(new ByteReader(bytes)),
    contentBytes: ({ head, body }) => head.length + body.length,
  }
}

/** Keyed by call id. */
export const requests = contentTable('q')
export const responses = contentTable('a')

/** A table whose rows consist of the named numbers, encoded in this order. */
function numbersTable<Name extends string>(
  prefix: string,
  names: readonly Name[],
): Table<Readonly<Record<Name, number>>> {
  return {
    prefix,
    isInsertOnly: false,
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

/** The largest number that a row can hold. */
export const never = 2 ** 48 - 1

export const fns: Table<FnRow> = numbersTable('f', ['waiting', 'failed', 'bytes'])
export const files: Table<FileRow> = numbersTable('x', ['count', 'bytes'])
export const shares: Table<Usage> = numbersTable('s', [
  'waiting',
  'bytes',
  'keys',
  'done',
  'doneBytes',
])
/** By function, the unfinished calls that visitors have queued. */
export const visitorCalls = numbersTable('u', ['waiting'])
export const totals: Table<Totals> = numbersTable('t', [
  'nowMs',
  'lastSeq',
  'waiting',
  'failed',
  'done',
  'bytes',
  'idempotencyKeys',
  'sweepMs',
  'doneBytes',
])

export const idempotencyKeys: Table<IdempotencyRow> = {
  prefix: 'k',
  isInsertOnly: false,
  encode: ({ id, request, untilMs, share }, writer) => {
    writer.text(id).text(request).u48(untilMs)
    if (share !== undefined) writer.text(share)
  },
  decode(bytes) {
    const reader = new ByteReader(bytes)
    return {
      id: reader.text(),
      request: reader.text(),
      untilMs: reader.u48(),
      share: reader.optionalText(),
    }
  },
}

/** An index: a table whose values are strings. */
function indexTable(prefix: string): Table<string> {
  return {
    prefix,
    isInsertOnly: true,
    encode: (text, writer) => {
      writer.text(text)
    },
    decode: bytes => new ByteReader(bytes).text(),
  }
}

/** Ids of the calls to dispatch, by function, due time and sequence number. */
export const due = indexTable('w')
/** Like `due`, for the calls that visitors have queued. The other calls start first. */
export const visitorsDue = indexTable('v')
/** Ids of all calls, by function, newest first. */
export const listed = indexTable('l')
/** Ids of the calls with an order key, by function, key and sequence number. */
export const ordered = indexTable('o')
/** Like `ordered`, for the calls that visitors have queued. They hold up no other calls. */
export const visitorsOrdered = indexTable('p')
/** Ids of failed calls, by function, newest first. */
export const failed = indexTable('g')
/** Ids of successful and cancelled calls, by expiry time. */
export const finished = indexTable('h')
/** Those of `finished` that have a share, by share and expiry time. */
export const finishedByShare = indexTable('i')
/** Table prefix and key of other expiring rows, by expiry time. */
export const expiring = indexTable('e')

const digits = 10
const alphabet = '0123456789abcdefghijklmnopqrstuvwxyz'
const digitCodes: number[] = Array(digits).fill(0)

/**
 * A fixed-width number, so that keys sort numerically. Each call needs six, and `toString(36)` is
 * slow for large numbers.
 */
function numberKey(value: number): string {
  let rest = value
  for (let at = digits - 1; at >= 0; at--) {
    const higher = Math.floor(rest / 36)
    digitCodes[at] = alphabet.charCodeAt((rest - higher * 36) | 0)
    rest = higher
  }
  return String.fromCharCode.apply(undefined, digitCodes)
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

export function shareKey(share: string, untilMs: number, id: string): string {
  return `${share} ${untilKey(untilMs, id)}`
}

export function untilKey(untilMs: number, key: string): string {
  return numberKey(untilMs) + key
}
