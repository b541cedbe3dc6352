/**
 * A snapshot holds the state and the queue in one file: first the SQLite database, whose header
 * says how long it is, so that SQLite opens the whole as if nothing were behind it; then a line of
 * 16 bytes, and the queue's LMDB file. While nothing was ever in the queue there is only the
 * database, as versions of fnd without a queue know it.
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
import { FndError } from '../../errors.ts'

const pieceBytes = 1024 * 1024
const queueMark = Buffer.from('fnd queue 1    \n')
const headerBytes = 100

/** Puts the file `queue` behind the database, and removes it. */
export function appendQueue(snapshot: string, queue: string): void {
  withFile(snapshot, 'r+', target => {
    const at = databaseBytesOf(target)
    writeSync(target, queueMark, 0, queueMark.length, at)
    withFile(queue, 'r', source => copy(source, 0, target, at + queueMark.length))
    fsyncSync(target)
  })
  rmSync(queue)
}

/** Returns the queue's size; 0 if there is none, and then no file is made. */
export function extractQueue(snapshot: string, queue: string): number {
  return withFile(snapshot, 'r', source => {
    const at = databaseBytesOf(source)
    if (fstatSync(source).size === at) return 0
    const mark = Buffer.alloc(queueMark.length)
    readSync(source, mark, 0, mark.length, at)
    if (!mark.equals(queueMark)) {
      throw new FndError('snapshot-invalid', { detail: 'what is behind the state is no queue' })
    }
    return withFile(queue, 'w', target => {
      const bytes = copy(source, at + queueMark.length, target, 0)
      fsyncSync(target)
      return bytes
    })
  })
}

/** Truncates a snapshot to its database. */
export function cutQueue(snapshot: string): void {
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

/** Copies everything from offset `from` on. Returns the number of bytes. */
function copy(source: number, from: number, target: number, to: number): number {
  const piece = Buffer.allocUnsafe(pieceBytes)
  for (let bytes = 0; ; ) {
    const count = readSync(source, piece, 0, pieceBytes, from + bytes)
    if (count === 0) return bytes
    for (let at = 0; at < count; ) at += writeSync(target, piece, at, count - at, to + bytes + at)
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
