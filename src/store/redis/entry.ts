/**
 * Redis entries in the log, which start with a byte of 192 or more. They carry changes of rows, not
 * commands (docs/decisions/0016-redis.md).
 */
import { StartError } from '../../base/errors.ts'
import type { Bytes } from './codec.ts'
import { field, fromBuffer, list, optionalField, Reader, uint } from './codec.ts'

/** Starts an epoch: one run of a leader's executor. The entry's index is the epoch's number. */
export interface BeginEntry {
  readonly type: 'begin'
  readonly leader: number
  /** The batch that ended the previous epoch's thread, and must not be sent again; or zeros. */
  readonly failed: BatchName
}

export interface BatchName {
  readonly stream: number
  readonly batch: number
}

/** The results of one pass of the executor. It is void unless it follows the previous pass. */
export interface PassEntry {
  readonly type: 'pass'
  readonly epoch: number
  /** Counts the epoch's entries, from 1. */
  readonly sequence: number
  readonly nowMs: number
  /** No batch in it adds data, so it may use the disk's reserve. */
  readonly isDeletion: boolean
  /** Concatenated results of `encodeEffect`. */
  readonly effects: Bytes
  readonly parcels: readonly Parcel[]
}

/** The encoded answers for one node's stream of batches. */
export type Parcel = readonly [stream: number, answers: Bytes]

export type RedisEntry = BeginEntry | PassEntry

export const noBatch: BatchName = { stream: 0, batch: 0 }

const kinds = { begin: 192, pass: 193, deletion: 194 } as const

export function isRedisEntry(bytes: Uint8Array): boolean {
  return (bytes[0] ?? 0) >= kinds.begin
}

export function isRedisBegin(bytes: Uint8Array): boolean {
  return bytes[0] === kinds.begin
}

/** Also true for `begin`, without which nothing could be read or deleted. */
export function isRedisDeletion(bytes: Uint8Array): boolean {
  return bytes[0] !== kinds.pass
}

/** An undefined value deletes the row. */
export function encodeEffect(key: Bytes, value: Bytes | undefined): Bytes {
  return field(key) + optionalField(value)
}

export function forEachEffect(
  effects: Bytes,
  visit: (key: Bytes, value: Bytes | undefined) => void,
): void {
  const reader = new Reader(effects)
  while (reader.hasMore) visit(reader.field(), reader.optionalField())
}

export function encodeRedisEntry(entry: RedisEntry): Bytes {
  if (entry.type === 'begin') {
    const { leader, failed } = entry
    const kind = String.fromCharCode(kinds.begin)
    return kind + uint(leader) + uint(failed.stream) + uint(failed.batch)
  }
  return (
    String.fromCharCode(entry.isDeletion ? kinds.deletion : kinds.pass) +
    uint(entry.epoch) +
    uint(entry.sequence) +
    uint(entry.nowMs) +
    field(entry.effects) +
    list(entry.parcels, ([stream, answers]) => uint(stream) + field(answers))
  )
}

/** Throws `StartError` for an unknown kind, since guessing could make this replica diverge. */
export function decodeRedisEntry(bytes: Uint8Array): RedisEntry {
  const [kind] = bytes
  const reader = new Reader(fromBuffer(bytes, 1))
  if (kind === kinds.begin) {
    const leader = reader.uint()
    return { type: 'begin', leader, failed: { stream: reader.uint(), batch: reader.uint() } }
  }
  if (kind !== kinds.pass && kind !== kinds.deletion) {
    throw new StartError(
      `The log holds a Redis entry of kind ${kind}, which this fnd does not know. The ` +
        'data directory was used by a newer fnd: start that version or a later one.',
    )
  }
  return {
    type: 'pass',
    isDeletion: kind === kinds.deletion,
    epoch: reader.uint(),
    sequence: reader.uint(),
    nowMs: reader.uint(),
    effects: reader.field(),
    parcels: reader.list(readParcel),
  }
}

function readParcel(reader: Reader): Parcel {
  return [reader.uint(), reader.field()]
}
