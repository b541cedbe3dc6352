/**
 * A snapshot holds all state machines in one file: the SQLite database, then a section for each
 * other machine that was ever used. SQLite takes the database's length from its header and ignores
 * the rest, so without sections a snapshot is what versions without these machines expect.
 *
 * A section is a 16-byte marker and an LMDB file. The Redis section has its length, in 8 bytes,
 * after the marker. The queue's comes last, and extends to the end.
 */
import {
  closeSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readSync,
  rmSync,
  writeSync,
} from 'node:fs'
import { FndError } from '../../base/errors.ts'

/** In the order of the file. */
export const sections = ['redis', 'queue'] as const
export type Section = (typeof sections)[number]

const chunkBytes = 1024 * 1024
const markers = { redis: 'fnd redis 1    \n', queue: 'fnd queue 1    \n' } as const
const markerBytes = 16
const lengthBytes = 8
const headerBytes = 100

/** Appends files, which are in the order of `sections`, to the snapshot, and removes them. */
export function appendSections(
  snapshot: string,
  files: readonly (readonly [Section, string])[],
): void {
  withFile(snapshot, 'r+', target => {
    let at = databaseBytesOf(target)
    for (const [section, path] of files) {
      withFile(path, 'r', source => {
        const { size } = fstatSync(source)
        const head = Buffer.alloc(markerBytes + lengthBytes)
        head.writeBigUInt64LE(BigInt(size), head.write(markers[section]))
        at += writeSync(target, head, 0, section === 'queue' ? markerBytes : head.length, at)
        copy(source, 0, target, at, size)
        at += size
      })
      rmSync(path)
    }
    fsyncSync(target)
  })
}

/** Copies a section to a file and returns its size; 0, and no file, if the snapshot has none. */
export function extractSection(snapshot: string, section: Section, path: string): number {
  return withFile(snapshot, 'r', source => {
    const found = locateSections(source).find(one => one.section === section)
    if (found === undefined) return 0
    withFile(path, 'w', target => {
      copy(source, found.at, target, 0, found.bytes)
      fsyncSync(target)
    })
    return found.bytes
  })
}

/** A range of a snapshot, which a data directory has as a file of its own. */
export interface SnapshotFile {
  /** Relative to the data directory. */
  readonly path: string
  readonly start: number
  readonly end: number
  readonly isLmdb: boolean
}

export const statePath = 'store/state.db'

export function pathOfSection(section: Section): string {
  return `store/${section}.mdb`
}

export function filesOfSnapshot(snapshot: string): SnapshotFile[] {
  return withFile(snapshot, 'r', source => [
    { path: statePath, start: 0, end: databaseBytesOf(source), isLmdb: false },
    ...locateSections(source).map(({ section, at, bytes }) => ({
      path: pathOfSection(section),
      start: at,
      end: at + bytes,
      isLmdb: true,
    })),
  ])
}

function* locateSections(
  source: number,
): Generator<{ section: Section; at: number; bytes: number }> {
  const { size } = fstatSync(source)
  for (let at = databaseBytesOf(source); at !== size;) {
    const head = Buffer.alloc(markerBytes + lengthBytes)
    readSync(source, head, 0, head.length, at)
    const section = sections.find(name => markers[name] === head.toString('latin1', 0, markerBytes))
    if (section === undefined) throw invalid('the data after the state is not a known section')
    at += section === 'queue' ? markerBytes : head.length
    const bytes = section === 'queue' ? size - at : Number(head.readBigUInt64LE(markerBytes))
    yield { section, at, bytes }
    at += bytes
  }
}

function invalid(detail: string): FndError {
  return new FndError('snapshot-invalid', { detail })
}

/** Truncates a snapshot to its database. */
export function cutSections(snapshot: string): void {
  withFile(snapshot, 'r+', file => {
    const bytes = databaseBytesOf(file)
    if (fstatSync(file).size === bytes) return
    ftruncateSync(file, bytes)
    fsyncSync(file)
  })
}

/** The database's size, from the page size and page count in its header. */
function databaseBytesOf(file: number): number {
  const header = Buffer.alloc(headerBytes)
  readSync(file, header, 0, headerBytes, 0)
  const pageBytes = header.readUInt16BE(16)
  return (pageBytes === 1 ? 65_536 : pageBytes) * header.readUInt32BE(28)
}

function copy(source: number, from: number, target: number, to: number, size: number): void {
  const chunk = Buffer.allocUnsafe(chunkBytes)
  for (let bytes = 0; bytes < size;) {
    const count = readSync(source, chunk, 0, Math.min(chunkBytes, size - bytes), from + bytes)
    if (count === 0) throw invalid('a section is truncated')
    for (let at = 0; at < count;) at += writeSync(target, chunk, at, count - at, to + bytes + at)
    bytes += count
  }
}

function withFile<T>(path: string, flags: string, use: (file: number) => T): T {
  const file = openSync(path, flags, 0o600)
  try {
    return use(file)
  } finally {
    closeSync(file)
  }
}
