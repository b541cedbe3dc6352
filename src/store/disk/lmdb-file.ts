/** Opens an LMDB file without letting a bad one crash the process, and interprets LMDB's errors. */
import { closeSync, openSync, readSync, statSync, truncateSync } from 'node:fs'
import { type Key, open, type RootDatabase, type RootDatabaseOptions } from 'lmdb'
import { AssertionError, StartError } from '../../base/errors.ts'
import { recoveryHint } from '../log/records.ts'
import { metaBytes } from './lmdb-pages.ts'
import { checkStructure } from './lmdb-structure.ts'

/**
 * Address space reserved for the map, not memory and not disk. The log itself is bounded far below;
 * lmdb maps more by itself when the queue needs it.
 */
const mapBytes = 4 * 1024 ** 3

/** More than a new file needs. Without space for its first pages, LMDB crashes with a signal. */
const newFileBytes = 64 * 1024

/** Every opening checks this many pages: all of a small file, and the top of a large one. */
const checkedPagesMax = 128

/** `freeBytes` is the filesystem's free space. Throws `StartError`. */
export function openEnvironment<K extends Key>(
  path: string,
  freeBytes: number,
  options: Pick<RootDatabaseOptions, 'keyEncoder' | 'readOnly'> = {},
): RootDatabase<Uint8Array, K> {
  // A reader shares the environment that the writing thread has checked, and may be extending.
  if (options.readOnly !== true) checkLmdbFile(path, freeBytes)
  try {
    return open<Uint8Array, K>({
      ...options,
      path,
      encoding: 'binary',
      mapSize: mapBytes,
      noSubdir: true,
      overlappingSync: false,
      // Each write is its own batch. Turn batching adds a promise whose rejection is uncatchable.
      eventTurnBatching: false,
      // Zeroes new pages, so that old memory contents cannot leak into the file.
      noMemInit: false,
    })
  } catch (cause) {
    const { message } = cause as Error
    throw new StartError(
      `${path} cannot be opened as an LMDB environment (${message}). ${recoveryHint}`,
      {
        cause,
      },
    )
  }
}

/**
 * Rewrites one small record of a file that has no list of free pages, such as a snapshot's. lmdb
 * crashes if the first write to such a file frees more than about 250 pages (`mdb_page_alloc`
 * then reads a key from the list's empty first page).
 */
export function beginFreeList(
  root: RootDatabase<Uint8Array, string>,
  key: string,
  freeBytes: number,
): void {
  const { entryCount, free } = root.getStats() as {
    entryCount: number
    free: { entryCount: number }
  }
  if (entryCount === 0 || free.entryCount > 0 || freeBytes < newFileBytes) return
  const record = root.get(key)
  if (record !== undefined) root.putSync(key, record)
}

/** Runs `read`, and turns lmdb's errors into a `StartError` that says how to recover. */
export function withCorruptionHint<T>(path: string, read: () => T): T {
  try {
    return read()
  } catch (cause) {
    if (cause instanceof StartError || cause instanceof AssertionError) throw cause
    const { message } = cause as Error
    throw new StartError(`${path} cannot be read (${message}): it is damaged. ${recoveryHint}`, {
      cause,
    })
  }
}

/** ENOSPC, EDQUOT, EFBIG and MDB_MAP_FULL, as lmdb gives them in `code`. */
const fullCodes: ReadonlySet<unknown> = new Set([28, 122, 27, -30792])

const inputOutputError = 5
/** Less free space than this explains a short write, since the largest append needs as much. */
const shortWriteBytes = 16 * 1024 * 1024

/**
 * Whether an LMDB error means that the disk is full. LMDB reports a short write as EIO, so in that
 * case the remaining free space decides.
 */
export function isFullDisk(error: unknown, freeBytes: number): boolean {
  const { code } = error as { code?: unknown }
  return fullCodes.has(code) || (code === inputOutputError && freeBytes < shortWriteBytes)
}

/** Unwraps the real error: lmdb rejects with a generic one that carries a promise of it. */
export async function commitError(cause: unknown): Promise<unknown> {
  const inner = (cause as { commitError?: Promise<never> }).commitError
  if (inner === undefined) return cause
  try {
    return await inner
  } catch (error) {
    return error
  }
}

/**
 * Checks the file before lmdb opens it, because lmdb crashes with a signal on a foreign or
 * truncated file. In lmdb's own build, a meta page is a 24-byte header followed by MDB_meta. Of the
 * two meta pages, the one with the higher transaction id is current.
 */
function checkLmdbFile(path: string, freeBytes: number): void {
  const { size } = statSync(path, { throwIfNoEntry: false }) ?? { size: 0 }
  // A process killed while creating the file leaves it empty, and LMDB initialises it again.
  if (size === 0) {
    if (freeBytes >= newFileBytes) return
    throw new StartError(`Cannot create ${path}: the disk is full. Free some space and try again.`)
  }
  const pageBytesMin = 4096
  const head = new Uint8Array(2 * 65_536)
  const fd = openSync(path, 'r')
  const view = new DataView(head.buffer, 0, readSync(fd, head, 0, head.length, 0))
  closeSync(fd)
  const isMeta = (at: number) =>
    view.byteLength >= at + metaBytes && view.getUint32(at + 24, true) === 0xbeefc0de
  const pageBytes = isMeta(0) ? view.getUint32(48, true) : 0
  if (pageBytes < pageBytesMin || !isMeta(pageBytes)) {
    throw new StartError(`${path} is not an LMDB environment: it is damaged. ${recoveryHint}`)
  }
  checkStructure(path, checkedPagesMax)
  const transaction = (at: number) => view.getBigUint64(at + 152, true)
  const current = transaction(0) > transaction(pageBytes) ? 0 : pageBytes
  const lastPage = Number(view.getBigUint64(current + 144, true))
  // Extends a short file. Missing pages then read as zeros, which the checksums detect, instead of
  // raising SIGBUS. LMDB itself may omit unused pages at the end.
  if (size < (lastPage + 1) * pageBytes) truncateSync(path, (lastPage + 1) * pageBytes)
}
