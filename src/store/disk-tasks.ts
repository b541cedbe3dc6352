/**
 * Work on whole databases: copies, checks, checkpoints and swaps. It takes as long as the disk
 * does, so that a server leaves it to a thread (disk-thread.ts).
 */
import { Database } from 'bun:sqlite'
import { createHash } from 'node:crypto'
import { closeSync, openSync, readSync } from 'node:fs'
import { fsyncFile } from './fsync.ts'
import { faultOf, swapIn } from './snapshot/file.ts'
import { appendQueue, cutQueue, extractQueue } from './snapshot/parts.ts'
import { imagesSql, referencedBundles } from './state/references.ts'

export type DiskRequest =
  /** `copy` must not exist. */
  | { readonly kind: 'vacuum'; readonly database: string; readonly copy: string }
  /** Hashes a file. */
  | { readonly kind: 'hash'; readonly path: string }
  /** Moves the WAL into the database. */
  | { readonly kind: 'checkpoint'; readonly database: string }
  /** Puts `staged` in the place of the database, which nobody writes meanwhile. */
  | { readonly kind: 'swap'; readonly database: string; readonly staged: string }
  /** Appends a copy of the queue to a copy of the state, making one snapshot. */
  | { readonly kind: 'join'; readonly snapshot: string; readonly queue: string }
  /** Extracts a snapshot's queue into its own file; 0 bytes if it has none. */
  | { readonly kind: 'part'; readonly snapshot: string; readonly queue: string }
  /** Frees the file that a `swap` replaced, once all other connections are closed. */
  | { readonly kind: 'release' }

export type DiskAnswer =
  | ({ readonly ok: true } & Found)
  | { readonly ok: false; readonly code: string | undefined; readonly message: string }

/** Facts about a file that was copied or hashed. */
interface Found {
  readonly bytes: number
  readonly sha256: string
  /** Hashes of the bundles that the functions in a copy refer to. */
  readonly bundles: readonly string[]
}

const pieceBytes = 1024 * 1024
const nothing: Found = { bytes: 0, sha256: '', bundles: [] }

/** Times that the end of a checkpoint is tried, a millisecond apart, while somebody writes. */
const truncatesMax = 20

/** The event loop asks for the lock from time to time, and gives it back at once. */
const beginTimeoutMs = 5000

/** The database that was replaced, and a connection to that which took its place. */
let oldFile: number | undefined
let newDatabase: Database | undefined

/** Carries out a request synchronously. */
export function answerTo(request: DiskRequest): DiskAnswer {
  try {
    return { ok: true, ...(done(request) ?? nothing) }
  } catch (cause) {
    const { code, message } = cause as Error & { code?: string }
    return { ok: false, code, message }
  }
}

function done(request: DiskRequest): Found | undefined {
  switch (request.kind) {
    case 'vacuum':
      return vacuum(request)
    case 'hash':
      return hashed(request.path)
    case 'checkpoint':
      return checkpoint(request.database)
    case 'swap':
      return swap(request)
    case 'join':
      appendQueue(request.snapshot, request.queue)
      return { ...hashed(request.snapshot), bundles: bundlesIn(request.snapshot) }
    case 'part':
      return { ...nothing, bytes: extractQueue(request.snapshot, request.queue) }
    case 'release':
      // Closing the last descriptor frees the file's blocks, which is slow for a large one.
      if (oldFile !== undefined) closeSync(oldFile)
      oldFile = undefined
      newDatabase?.close(true)
      newDatabase = undefined
      return undefined
  }
}

function vacuum({ database, copy }: DiskRequest & { kind: 'vacuum' }) {
  // A separate connection reads a consistent snapshot while writes go on.
  const db = new Database(database, { readonly: true })
  try {
    db.run('PRAGMA busy_timeout = 5000')
    db.run('VACUUM INTO ?', [copy])
  } finally {
    db.close(true)
  }
  // SQLite does not flush what `VACUUM INTO` writes.
  fsyncFile(copy)
  return { ...hashed(copy), bundles: bundlesIn(copy) }
}

function bundlesIn(copy: string): string[] {
  using db = new Database(copy, { readonly: true })
  return referencedBundles(db.query<{ image: string }, []>(imagesSql).all())
}

function hashed(path: string): Found {
  const fd = openSync(path, 'r')
  try {
    const hash = createHash('sha256')
    const piece = new Uint8Array(pieceBytes)
    let bytes = 0
    for (;;) {
      const count = readSync(fd, piece, 0, piece.length, bytes)
      if (count === 0) return { ...nothing, bytes, sha256: hash.digest('hex') }
      hash.update(piece.subarray(0, count))
      bytes += count
    }
  } finally {
    closeSync(fd)
  }
}

function checkpoint(database: string): undefined {
  const db = new Database(database, { readwrite: true, create: false })
  try {
    db.run('PRAGMA busy_timeout = 0')
    // Two passive checkpoints leave little for the final one, which blocks writers.
    for (const mode of ['PASSIVE', 'PASSIVE']) db.run(`PRAGMA wal_checkpoint(${mode})`)
    for (let count = 0; count < truncatesMax; count++) {
      if (isTruncated(db)) return beginWal(db)
      Bun.sleepSync(1)
    }
  } finally {
    db.close(true)
  }
}

/** False when somebody reads or writes just now. */
function isTruncated(db: Database): boolean {
  return db.query<{ busy: number }, []>('PRAGMA wal_checkpoint(TRUNCATE)').get()?.busy === 0
}

/**
 * The first write to an empty WAL waits for an fsync of its header. This makes a write that changes
 * nothing, so that the event loop is never first.
 */
function beginWal(db: Database): undefined {
  const row = db.query<{ user_version: number }, []>('PRAGMA user_version').get()
  db.run(`PRAGMA busy_timeout = ${beginTimeoutMs}`)
  db.run(`PRAGMA user_version = ${row?.user_version}`)
}

function swap({ database, staged }: DiskRequest & { kind: 'swap' }): undefined {
  const fault = faultOf(staged)
  if (fault !== undefined) throw new Error(fault)
  const db = new Database(database, { readwrite: true, create: false })
  try {
    db.run('PRAGMA busy_timeout = 0')
    // The old database is whole without its WAL, should this process end before the swap.
    isTruncated(db)
  } finally {
    db.close(true)
  }
  oldFile ??= openSync(database, 'r')
  cutQueue(staged)
  swapIn(staged, database)
  // While this connection is open, the next one finds an initialised WAL.
  newDatabase = new Database(database, { readwrite: true, create: false })
  newDatabase.run('PRAGMA journal_mode = WAL')
  beginWal(newDatabase)
}
