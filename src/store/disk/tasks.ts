/**
 * Operations on whole databases: copies, checks, checkpoints and swaps. They block on the disk, so
 * a server runs them in a thread (thread.ts).
 */

import { Database } from 'bun:sqlite'
import { closeSync, openSync } from 'node:fs'
import { fsyncFile } from '../../base/files/fsync.ts'
import { hashFile } from '../../base/files/hash-file.ts'
import { type Effort, isFileIntact } from '../bundles/compare.ts'
import { type Findings, inspectBundle } from '../bundles/inspect.ts'
import { runTreeTask, type TreeRequest, type TreeResult } from '../bundles/trees/tasks.ts'
import { continueScan, type Scan } from '../damage/scan.ts'
import { checkState, type StateDamage } from '../damage/state-check.ts'
import { findSnapshotProblem, swapIn } from '../snapshot/file.ts'
import { appendSections, cutSections, extractSection, type Section } from '../snapshot/sections.ts'
import { imagesSql, referencedBundles } from '../state/references.ts'
import { prepareSchema } from '../state/schema.ts'
import { addSums } from '../state/sums.ts'

export type DiskRequest =
  /** `copy` must not exist. */
  | { readonly kind: 'vacuum'; readonly database: string; readonly copy: string }
  /** Hashes a file. */
  | { readonly kind: 'hash'; readonly path: string }
  /** Moves the WAL into the database. */
  | { readonly kind: 'checkpoint'; readonly database: string }
  /** Replaces the database with `staged`. The database must not be written meanwhile. */
  | { readonly kind: 'swap'; readonly database: string; readonly staged: string }
  /** Appends copies of the other machines to a copy of the state, making one snapshot. */
  | {
      readonly kind: 'join'
      readonly snapshot: string
      readonly files: readonly (readonly [Section, string])[]
    }
  /** Extracts a snapshot's section into its own file; 0 bytes if it has none. */
  | {
      readonly kind: 'part'
      readonly snapshot: string
      readonly section: Section
      readonly target: string
    }
  /** Frees the file that a `swap` replaced, once all other connections are closed. */
  | { readonly kind: 'release' }
  /** Verifies the rows, pages and indexes of the state. */
  | { readonly kind: 'check-state'; readonly database: string }
  /** Verifies the next part of an LMDB file. */
  | { readonly kind: 'scan'; readonly scan: Scan; readonly partBytes: number }
  /** Checks the bundle of this hash. */
  | {
      readonly kind: 'inspect'
      readonly dir: string
      readonly hash: string
      readonly effort: Effort
    }
  /** Checks that a file has this hash. */
  | {
      readonly kind: 'verify'
      readonly path: string
      readonly sha256: string
      readonly effort: Effort
    }
  | TreeRequest

export type DiskResponse =
  | ({ readonly ok: true } & FileInfo)
  | { readonly ok: false; readonly code: string | undefined; readonly message: string }

/** Facts about a file that was copied or hashed. */
interface FileInfo {
  readonly bytes: number
  readonly sha256: string
  /** Hashes of the bundles that the functions in a copy refer to. */
  readonly bundles: readonly string[]
  readonly tree?: TreeResult
  readonly scan?: Scan
  readonly stateDamage?: readonly StateDamage[]
  readonly checked?: Findings | boolean
}

const noFileInfo: FileInfo = { bytes: 0, sha256: '', bundles: [] }

/** Attempts to truncate the WAL, a millisecond apart, while another connection is writing. */
const truncatesMax = 20

/** How long to wait for the write lock, which the event loop takes only briefly. */
const beginTimeoutMs = 5000

/** A descriptor of the replaced database file, and a connection to its replacement. */
let oldFile: number | undefined
let newDatabase: Database | undefined

/** Carries out a request synchronously. */
export function handleDiskRequest(request: DiskRequest): DiskResponse {
  try {
    return { ok: true, ...(runTask(request) ?? noFileInfo) }
  } catch (cause) {
    const { code, message } = cause as Error & { code?: string }
    return { ok: false, code, message }
  }
}

function runTask(request: DiskRequest): FileInfo | undefined {
  switch (request.kind) {
    case 'vacuum':
      return vacuum(request)
    case 'hash':
      return { ...noFileInfo, ...hashFile(request.path) }
    case 'tree':
      return { ...noFileInfo, tree: runTreeTask(request) }
    case 'check-state':
      return { ...noFileInfo, stateDamage: checkState(request.database, 'all') }
    case 'scan':
      return { ...noFileInfo, scan: continueScan(request.scan, request.partBytes) }
    case 'inspect':
      return { ...noFileInfo, checked: inspectBundle(request.dir, request.hash, request.effort) }
    case 'verify':
      return { ...noFileInfo, checked: isFileIntact(request.path, request.sha256, request.effort) }
    case 'checkpoint':
      return checkpoint(request.database)
    case 'swap':
      return swap(request)
    case 'join':
      appendSections(request.snapshot, request.files)
      return { ...hashFile(request.snapshot), bundles: bundlesIn(request.snapshot) }
    case 'part':
      return {
        ...noFileInfo,
        bytes: extractSection(request.snapshot, request.section, request.target),
      }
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
  return { ...hashFile(copy), bundles: bundlesIn(copy) }
}

function bundlesIn(copy: string): string[] {
  using db = new Database(copy, { readonly: true })
  return referencedBundles(db.query<{ image: string }, []>(imagesSql).all())
}

function checkpoint(database: string): undefined {
  const db = new Database(database, { readwrite: true, create: false })
  try {
    db.run('PRAGMA busy_timeout = 0')
    // Two passive checkpoints leave little for the final one, which blocks writers.
    for (const mode of ['PASSIVE', 'PASSIVE']) db.run(`PRAGMA wal_checkpoint(${mode})`)
    for (let count = 0; count < truncatesMax; count++) {
      if (tryTruncateWal(db)) return beginWal(db)
      Bun.sleepSync(1)
    }
  } finally {
    db.close(true)
  }
}

/** Returns false if another connection is reading or writing. */
function tryTruncateWal(db: Database): boolean {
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
  const problem = findSnapshotProblem(staged)
  if (problem !== undefined) throw new Error(problem)
  const db = new Database(database, { readwrite: true, create: false })
  try {
    db.run('PRAGMA busy_timeout = 0')
    // Makes the old database complete without its WAL, in case of a crash before the swap.
    tryTruncateWal(db)
  } finally {
    db.close(true)
  }
  oldFile ??= openSync(database, 'r')
  cutSections(staged)
  swapIn(staged, database)
  // While this connection is open, the next one finds an initialised WAL.
  newDatabase = new Database(database, { readwrite: true, create: false })
  newDatabase.run('PRAGMA journal_mode = WAL')
  beginWal(newDatabase)
  // Opening the state would do both, but on the event loop.
  prepareSchema(newDatabase, database)
  addSums(newDatabase)
}
