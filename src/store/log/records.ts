/**
 * The binary format of the log's records. Numbers are little-endian. Each record has a checksum
 * over everything after its first eight bytes.
 *
 * Value record (version 1): u8 version, 3 zero bytes, u32 CRC-32C, f64 index, f64 term, payload.
 *
 * Hard state: a value record whose index is the commit index and whose payload is the vote as f64.
 * In version 3 the number of the last checkpointed journal write follows, as f64.
 *
 * Segment (version 2), the entries of one write and the hard state at that time: u8 version, 3 zero
 * bytes, u32 CRC-32C, f64 first index, u32 count, u32 zero, f64 term, f64 vote, f64 commit; for
 * each entry f64 term, u32 end offset of its payload, u8 kind, 3 zero bytes; then all payloads.
 */

import { crc32cIn } from '../../base/crc32c.ts'
import { StartError } from '../../base/errors.ts'
import { saveVolumesFirst } from '../../base/rejoin.ts'
import { Slab } from '../../base/slab.ts'
import type { Entry, EntryKind, HardState } from '../../raft/core/types.ts'
import type { Identity } from '../../raft/ports.ts'

const recordVersion = 1
const segmentVersion = 2
/** A version of its own, so that an fnd without a journal refuses a log that has one. */
const journaledVersion = 3
const headerBytes = 24
const segmentHeaderBytes = 48
const entryHeaderBytes = 16
/** Offset of the first byte that the checksum covers. */
const checksumFrom = 8

/**
 * Segments are bounded so that reading one entry does not read very many, and so that old entries
 * can be compacted while newer ones stay.
 */
const segmentBytesMax = 256 * 1024
const segmentEntriesMax = 1000

const kinds: readonly EntryKind[] = ['normal', 'conf', 'conf-v2']

/** The log's files in the data directory, as messages name them. */
export const logFile = 'store/log.mdb'
export const journalFiles = 'store/log-0.journal or store/log-1.journal'

/** Appended to every message about corrupt data. */
export const recoveryHint =
  "This node's data is not safe to use. If it is the only node, restore it from a backup. " +
  'Otherwise other members may rely on writes that it lost: remove its data directory and let it ' +
  `join the cluster as a new node (fnd serve --join). ${saveVolumesFirst}`

/**
 * Key of a record in LMDB's root database: a segment's first and last index, or a name. Other keys
 * there are named databases, which the log ignores.
 */
export type LogKey = string | [first: number, last: number]

/** The entry before the log's first. */
export interface Base {
  readonly index: number
  readonly term: number
}

export interface ValueRecord extends Base {
  readonly bytes: Uint8Array
}

function encodeRecord({ index, term, bytes }: ValueRecord, version = recordVersion): Uint8Array {
  const record = new Uint8Array(headerBytes + bytes.length)
  const view = new DataView(record.buffer)
  view.setUint8(0, version)
  view.setFloat64(8, index, true)
  view.setFloat64(16, term, true)
  record.set(bytes, headerBytes)
  addChecksum(view, 0, record.length)
  return record
}

/** Throws `StartError` if the record is corrupt; `name` identifies it in the message. */
export function decodeRecord(
  record: Uint8Array,
  name: string,
  versions: readonly number[] = [recordVersion],
): ValueRecord {
  const view = verifyRecord(record, versions, headerBytes, name)
  return {
    index: view.getFloat64(8, true),
    term: view.getFloat64(16, true),
    bytes: record.subarray(headerBytes),
  }
}

const slab = new Slab()

/** At least one entry, consecutive. */
export function encodeSegment(entries: readonly Entry[], hardState: HardState): Uint8Array {
  const bytesFrom = segmentHeaderBytes + entries.length * entryHeaderBytes
  let end = bytesFrom
  for (const { bytes } of entries) end += bytes.length
  const { bytes: record, view, at: start } = slab.take(end)
  view.setUint8(start, segmentVersion)
  view.setFloat64(start + 8, entries[0]?.index ?? 0, true)
  view.setUint32(start + 16, entries.length, true)
  view.setFloat64(start + 24, hardState.term, true)
  view.setFloat64(start + 32, hardState.vote, true)
  view.setFloat64(start + 40, hardState.commit, true)
  let at = start + segmentHeaderBytes
  end = bytesFrom
  for (const { term, kind, bytes } of entries) {
    record.set(bytes, end)
    end += bytes.length
    view.setFloat64(at, term, true)
    view.setUint32(at + 8, end, true)
    view.setUint8(at + 12, kinds.indexOf(kind))
    at += entryHeaderBytes
  }
  addChecksum(view, start, start + end)
  return record
}

export interface Segment {
  readonly entries: readonly Entry[]
  /** The hard state of the write that last changed the segment. */
  readonly hardState: HardState
}

/** Decodes the segment stored at this key. The entries' bytes are views of `record`. */
export function decodeSegment(record: Uint8Array, first: number, last: number): Segment {
  const name = first === last ? `entry ${first}` : `entries ${first} to ${last}`
  const segment = parseSegment(record, name)
  const { entries } = segment
  if (entries[0]?.index === first && entries.at(-1)?.index === last) return segment
  throw new StartError(
    `The log's record of ${name} holds ${entries.length} entries from ` +
      `${entries[0]?.index} on: ${logFile} is damaged. ${recoveryHint}`,
  )
}

function parseSegment(record: Uint8Array, name: string): Segment {
  const view = verifyRecord(record, [segmentVersion], segmentHeaderBytes, name)
  const first = view.getFloat64(8, true)
  const count = view.getUint32(16, true)
  const entries: Entry[] = []
  let start = segmentHeaderBytes + count * entryHeaderBytes
  for (let nth = 0; nth < count; nth++) {
    const at = segmentHeaderBytes + nth * entryHeaderBytes
    const end = view.getUint32(at + 8, true)
    const kind = kinds[view.getUint8(at + 12)]
    if (kind === undefined) throw unknownVersion(name, `kind ${view.getUint8(at + 12)}`)
    const term = view.getFloat64(at, true)
    entries.push({ index: first + nth, term, kind, bytes: record.subarray(start, end) })
    start = end
  }
  const [term, vote] = [view.getFloat64(24, true), view.getFloat64(32, true)]
  return { entries, hardState: { term, vote, commit: view.getFloat64(40, true) } }
}

/** The key of a segment. */
export function keyOf(entries: readonly Entry[]): [first: number, last: number] {
  return [entries[0]?.index ?? 0, entries.at(-1)?.index ?? 0]
}

export function segmentsOf(entries: readonly Entry[]): Entry[][] {
  const segments: Entry[][] = []
  let current: Entry[] = []
  let bytes = 0
  for (const entry of entries) {
    const isFull =
      current.length >= segmentEntriesMax || bytes + entry.bytes.length > segmentBytesMax
    if (isFull && current.length > 0) {
      segments.push(current)
      current = []
      bytes = 0
    }
    current.push(entry)
    bytes += entry.bytes.length
  }
  if (current.length > 0) segments.push(current)
  return segments
}

export function textRecord(text: string): Uint8Array {
  return encodeRecord({ index: 0, term: 0, bytes: new TextEncoder().encode(text) })
}

/** `settled` is the number of the last checkpointed journal write; undefined without a journal. */
export interface HardStateRecord {
  readonly hardState: HardState
  readonly settled: number | undefined
}

export function encodeHardState({ hardState, settled }: HardStateRecord): Uint8Array {
  const { term, vote, commit } = hardState
  const bytes = new Uint8Array(settled === undefined ? 8 : 16)
  const view = new DataView(bytes.buffer)
  view.setFloat64(0, vote, true)
  if (settled !== undefined) view.setFloat64(8, settled, true)
  const version = settled === undefined ? recordVersion : journaledVersion
  return encodeRecord({ index: commit, term, bytes }, version)
}

export function decodeHardState(record: Uint8Array, name: string): HardStateRecord {
  const { index, term, bytes } = decodeRecord(record, name, [recordVersion, journaledVersion])
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const hardState = { term, vote: view.getFloat64(0, true), commit: index }
  const settled = bytes.length === 8 ? undefined : view.getFloat64(8, true)
  return { hardState, settled }
}

/** Encodes one write for the journal: a segment, or a hard state alone. */
export function encodeJournalWrite({ entries, hardState }: Segment): Uint8Array {
  return entries.length > 0
    ? encodeSegment(entries, hardState)
    : encodeHardState({ hardState, settled: undefined })
}

export function decodeJournalWrite(record: Uint8Array, name: string): Segment {
  if (record[0] === segmentVersion) return parseSegment(record, name)
  return { entries: [], hardState: decodeHardState(record, name).hardState }
}

export function baseRecord({ index, term }: Base): Uint8Array {
  return encodeRecord({ index, term, bytes: new Uint8Array() })
}

/** The records of a new log that begins after `base`. */
export function firstRecords(
  identity: Identity,
  base: Base = { index: 0, term: 0 },
  settled?: number,
): [LogKey, Uint8Array][] {
  const hardState = { term: base.term, vote: 0, commit: base.index }
  return [
    ['identity', textRecord(JSON.stringify(identity))],
    ['base', baseRecord(base)],
    ['hard', encodeHardState({ hardState, settled })],
  ]
}

export function textOf(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes)
}

function addChecksum(view: DataView, start: number, end: number): void {
  view.setUint32(start + 4, crc32cIn(view, start + checksumFrom, end), true)
}

function verifyRecord(
  record: Uint8Array,
  versions: readonly number[],
  headerBytes: number,
  name: string,
): DataView {
  const view = new DataView(record.buffer, record.byteOffset, record.byteLength)
  const { length } = record
  if (length < headerBytes || view.getUint32(4, true) !== crc32cIn(view, checksumFrom, length)) {
    throw new StartError(
      `The log's record of ${name} failed its checksum: ${logFile} is damaged. ${recoveryHint}`,
    )
  }
  const version = view.getUint8(0)
  if (!versions.includes(version)) throw unknownVersion(name, `version ${version}`)
  return view
}

function unknownVersion(name: string, what: string): StartError {
  return new StartError(
    `The log's record of ${name} has ${what}, which this fnd does not know. Start the version ` +
      'of fnd that wrote it, or a later one.',
  )
}
