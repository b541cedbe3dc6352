/**
 * The wire format of Raft messages. A batch is one version byte, a CRC-32 of all that follows,
 * a count, and the messages one after the other. Numbers are little-endian; those that may pass
 * 2^32 are doubles, which hold every integer of types.ts exactly. The decoder trusts no input: it
 * returns an error, and allocates no more than it was sent. The checksum is the one that Bun
 * computes natively: CRC-32C took three quarters of the time of encoding.
 */
import { assert } from '../base/errors.ts'
import { Slab } from '../base/slab.ts'
import type { ConfState, Entry, EntryKind, Message, MessageType, Snapshot } from './core/types.ts'

const wireVersion = 1

/** Size limit of an encoded batch, and so of a message; an entry must be smaller. */
export const batchBytesMax = 16 * 1024 * 1024

/** A type's position is its number on the wire: add new ones at the end. */
const messageTypes = [
  'MsgProp',
  'MsgApp',
  'MsgAppResp',
  'MsgVote',
  'MsgVoteResp',
  'MsgPreVote',
  'MsgPreVoteResp',
  'MsgSnap',
  'MsgHeartbeat',
  'MsgHeartbeatResp',
  'MsgTransferLeader',
  'MsgTimeoutNow',
  'MsgReadIndex',
  'MsgReadIndexResp',
] as const satisfies readonly MessageType[]

const typeNumbers = new Map<MessageType, number>(messageTypes.map((type, at) => [type, at]))

const entryKinds = ['normal', 'conf', 'conf-v2'] as const satisfies readonly EntryKind[]

const none: readonly Entry[] = []

const rejectFlag = 1
const transferFlag = 2
const snapshotFlag = 4

/** Version, checksum, count. */
const batchHeadBytes = 1 + 4 + 4
/** Type, flags, eight numbers, count of entries. */
const messageHeadBytes = 2 + 8 * 8 + 4
/** Kind, index, term, length. */
const entryHeadBytes = 1 + 8 + 8 + 4
/** Index, term, auto-leave, four counts of ids. */
const snapshotHeadBytes = 8 + 8 + 1 + 4 * 4

/** Encoded size of a message. */
export function messageBytes(message: Message): number {
  let bytes = messageHeadBytes
  for (const entry of message.entries) bytes += entryHeadBytes + entry.bytes.length
  if (message.snapshot === undefined) return bytes
  const { voters, votersOutgoing, learners, learnersNext } = message.snapshot.confState
  const ids = voters.length + votersOutgoing.length + learners.length + learnersNext.length
  return bytes + snapshotHeadBytes + 8 * ids
}

/**
 * Returns the end index (exclusive) of the batch that begins at `start`: as many messages as fit
 * in `bytesMax`, and at least one.
 */
export function batchEnd(messages: readonly Message[], start: number, bytesMax: number): number {
  let bytes = batchHeadBytes
  for (let at = start; at < messages.length; at++) {
    bytes += messageBytes(messages[at] as Message)
    if (bytes > bytesMax && at > start) return at
  }
  return messages.length
}

/**
 * Encodes one batch, preceded by `headroom` bytes for the caller to fill. A snapshot's `data` is
 * omitted, because it is meaningful only on the node that created it.
 */
export function encodeMessages(messages: readonly Message[], headroom = 0): Uint8Array {
  let size = batchHeadBytes
  for (const message of messages) size += messageBytes(message)
  assert(size <= batchBytesMax, 'a batch of messages is within the size limit')
  const writer = new Writer(size, headroom)
  writer.u8(wireVersion)
  writer.u32(0)
  writer.u32(messages.length)
  for (const message of messages) writer.message(message)
  return writer.finish()
}

export type DecodeResult =
  | { readonly ok: true; readonly messages: Message[] }
  | { readonly ok: false; readonly error: string }

/** The messages share no memory with `batch`. */
export function decodeMessages(batch: Uint8Array): DecodeResult {
  if (batch.length < batchHeadBytes) return { ok: false, error: 'the batch is truncated' }
  if (batch.length > batchBytesMax) return { ok: false, error: 'the batch is too large' }
  const reader = new Reader(batch)
  const version = reader.u8()
  if (version !== wireVersion) return { ok: false, error: `unsupported message version ${version}` }
  if (reader.u32() !== Bun.hash.crc32(batch.subarray(5)))
    return { ok: false, error: 'checksum mismatch' }
  const count = reader.u32()
  if (count * messageHeadBytes > batch.length) return { ok: false, error: 'invalid message count' }
  const messages: Message[] = []
  for (let at = 0; at < count; at++) {
    const message = reader.message()
    if (message === undefined) return { ok: false, error: reader.error }
    messages.push(message)
  }
  if (!reader.isAtEnd) return { ok: false, error: 'bytes follow the last message' }
  return { ok: true, messages }
}

const slab = new Slab()

class Writer {
  readonly #bytes: Uint8Array
  readonly #view: DataView
  /** Where `#bytes` begin in the view, to which the other positions refer. */
  readonly #offset: number
  readonly #start: number
  readonly #end: number
  #at: number

  constructor(size: number, headroom: number) {
    const { bytes, view, at } = slab.take(headroom + size)
    this.#bytes = bytes
    this.#view = view
    this.#offset = at
    this.#start = at + headroom
    this.#end = this.#start + size
    this.#at = this.#start
  }

  u8(value: number): void {
    this.#view.setUint8(this.#at, value)
    this.#at += 1
  }

  u32(value: number): void {
    this.#view.setUint32(this.#at, value, true)
    this.#at += 4
  }

  number(value: number): void {
    this.#view.setFloat64(this.#at, value, true)
    this.#at += 8
  }

  message(message: Message): void {
    const type = typeNumbers.get(message.type)
    assert(type !== undefined, 'local message types are never encoded')
    this.u8(type)
    this.u8(
      (message.reject ? rejectFlag : 0) |
        (message.isTransfer ? transferFlag : 0) |
        (message.snapshot === undefined ? 0 : snapshotFlag),
    )
    this.number(message.from)
    this.number(message.to)
    this.number(message.term)
    this.number(message.logTerm)
    this.number(message.index)
    this.number(message.commit)
    this.number(message.rejectHint)
    this.number(message.context)
    this.u32(message.entries.length)
    for (const entry of message.entries) this.#entry(entry)
    if (message.snapshot !== undefined) this.#snapshot(message.snapshot)
  }

  #entry(entry: Entry): void {
    this.u8(entryKinds.indexOf(entry.kind))
    this.number(entry.index)
    this.number(entry.term)
    this.u32(entry.bytes.length)
    this.#bytes.set(entry.bytes, this.#at - this.#offset)
    this.#at += entry.bytes.length
  }

  #snapshot({ index, term, confState }: Snapshot): void {
    this.number(index)
    this.number(term)
    this.u8(confState.autoLeave ? 1 : 0)
    this.#ids(confState.voters)
    this.#ids(confState.votersOutgoing)
    this.#ids(confState.learners)
    this.#ids(confState.learnersNext)
  }

  #ids(ids: readonly number[]): void {
    this.u32(ids.length)
    for (const id of ids) this.number(id)
  }

  finish(): Uint8Array {
    assert(this.#at === this.#end, 'a batch has the computed size')
    const sum = Bun.hash.crc32(this.#bytes.subarray(this.#start - this.#offset + 5))
    this.#view.setUint32(this.#start + 1, sum, true)
    return this.#bytes
  }
}

/** A read past the end, or of an invalid value, sets `error` and returns zeros. */
class Reader {
  readonly #bytes: Uint8Array
  readonly #view: DataView
  readonly #end: number
  #at = 0
  error = ''

  constructor(bytes: Uint8Array) {
    this.#end = bytes.length
    // The input may be a `Buffer`, whose `slice` does not copy.
    const { buffer, byteOffset, length } = bytes
    this.#bytes = new Uint8Array(buffer, byteOffset, length)
    this.#view = new DataView(buffer, byteOffset, length)
  }

  get isAtEnd(): boolean {
    return this.#at === this.#end
  }

  #has(size: number): boolean {
    if (this.#at + size <= this.#end) return true
    this.error ||= 'a message is truncated'
    return false
  }

  u8(): number {
    return this.#has(1) ? this.#view.getUint8(this.#at++) : 0
  }

  u32(): number {
    if (!this.#has(4)) return 0
    this.#at += 4
    return this.#view.getUint32(this.#at - 4, true)
  }

  number(): number {
    if (!this.#has(8)) return 0
    this.#at += 8
    const value = this.#view.getFloat64(this.#at - 8, true)
    if (value >= 0 && Number.isSafeInteger(value)) return value
    this.error ||= 'a number is not a non-negative integer'
    return 0
  }

  /** Reads a count of items, and checks that so many of at least `size` bytes can follow. */
  #count(size: number): number {
    const count = this.u32()
    return this.#has(count * size) ? count : 0
  }

  message(): Message | undefined {
    const type = messageTypes[this.u8()]
    const flags = this.u8()
    if (type === undefined || flags >= 2 * snapshotFlag) this.error ||= 'unknown message type'
    const from = this.number()
    const to = this.number()
    const term = this.number()
    const logTerm = this.number()
    const index = this.number()
    const commit = this.number()
    const rejectHint = this.number()
    const context = this.number()
    const count = this.#count(entryHeadBytes)
    const entries = count === 0 ? none : this.#entries(count)
    const snapshot = (flags & snapshotFlag) === 0 ? undefined : this.#snapshot()
    if (this.error !== '' || type === undefined) return undefined
    return {
      type,
      from,
      to,
      term,
      logTerm,
      index,
      commit,
      entries,
      reject: (flags & rejectFlag) !== 0,
      rejectHint,
      snapshot,
      context,
      isTransfer: (flags & transferFlag) !== 0,
    }
  }

  #entries(count: number): Entry[] {
    const entries: Entry[] = []
    for (let at = 0; at < count && this.error === ''; at++) entries.push(this.#entry())
    return entries
  }

  #entry(): Entry {
    const kind = entryKinds[this.u8()]
    if (kind === undefined) this.error ||= 'unknown entry kind'
    const index = this.number()
    const term = this.number()
    const start = this.#at
    const size = this.#count(1)
    this.#at += size
    // A copy: a view would keep the whole batch alive for as long as one entry is.
    const bytes = this.#bytes.slice(start + 4, start + 4 + size)
    return { index, term, kind: kind ?? 'normal', bytes }
  }

  #snapshot(): Snapshot {
    const index = this.number()
    const term = this.number()
    const autoLeave = this.u8()
    if (autoLeave > 1) this.error ||= 'a flag is neither 0 nor 1'
    const confState: ConfState = {
      voters: this.#ids(),
      votersOutgoing: this.#ids(),
      learners: this.#ids(),
      learnersNext: this.#ids(),
      autoLeave: autoLeave === 1,
    }
    return { index, term, confState, data: '' }
  }

  #ids(): number[] {
    const count = this.#count(8)
    const ids: number[] = []
    for (let at = 0; at < count && this.error === ''; at++) ids.push(this.number())
    return ids
  }
}
