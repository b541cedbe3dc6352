/** The journal's two files: preallocated, and written synchronously. */

import { ptr } from 'bun:ffi'
import {
  closeSync,
  constants,
  fdatasyncSync,
  openSync,
  readFileSync,
  readSync,
  statSync,
  write,
} from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { StartError } from '../../base/errors.ts'
import { critical } from '../../base/faults.ts'
import { fsyncDir, writeAll } from '../../base/files/fsync.ts'
import { turnOffCopyOnWrite } from '../disk/btrfs.ts'
import { sectorBytes } from './journal-sectors.ts'
import type { JournalFiles, WriteCallback } from './ports.ts'
import { recoveryHint } from './records.ts'

const fileNames = ['log-0.journal', 'log-1.journal'] as const
const pageBytes = 4096
/** Chunk size for filling a new file with zeros. */
const zerosBytes = 64 * 1024

/**
 * Creates or replaces the files, durably and fully allocated, so that later writes cannot find the
 * disk full. Rejects with `StartError`.
 */
export async function createJournalFiles(dir: string, fileBytes: number): Promise<void> {
  try {
    for (const name of fileNames) await writeZeros(join(dir, name), fileBytes)
  } catch (cause) {
    const { message } = cause as Error
    throw new StartError(`The log's journal cannot be created in ${dir} (${message}).`, { cause })
  }
  await fsyncDir(dir)
}

export class SyncedJournalFiles implements JournalFiles {
  readonly fileBytes: number
  readonly #paths: readonly string[]
  readonly #fds: readonly number[]

  /** Throws `StartError`. */
  constructor(dir: string, fileBytes: number) {
    this.fileBytes = fileBytes
    this.#paths = fileNames.map(name => join(dir, name))
    for (const path of this.#paths) checkFileSize(path, fileBytes)
    const sector = this.memory(sectorBytes)
    this.#fds = this.#paths.map(path => openForSyncWrites(path, sector))
  }

  read(): readonly Uint8Array[] {
    return this.#paths.map(path => withReadErrorHint(() => readFileSync(path)))
  }

  /** Page-aligned memory, as direct I/O requires. */
  memory(length: number): Uint8Array {
    const memory = new Uint8Array(length + pageBytes)
    const excess = ptr(memory) % pageBytes
    return memory.subarray(excess === 0 ? 0 : pageBytes - excess).subarray(0, length)
  }

  write(file: 0 | 1, sectors: Uint8Array, at: number, done: WriteCallback): void {
    const fd = this.#fds[file] as number
    write(
      fd,
      sectors,
      0,
      sectors.length,
      at,
      critical((error: Error | null, written: number) => {
        if (error !== null) done(error)
        else if (written < sectors.length) done(new Error(`EIO: wrote ${written} bytes`))
        else done(undefined)
      }),
    )
  }

  flush(): void {
    for (const fd of this.#fds) fdatasyncSync(fd)
  }

  close(): void {
    for (const fd of this.#fds) closeSync(fd)
  }
}

async function writeZeros(path: string, length: number): Promise<void> {
  const file = await open(path, 'w', 0o600)
  try {
    turnOffCopyOnWrite(path, file.fd)
    const zeros = new Uint8Array(zerosBytes)
    for (let at = 0; at < length; at += zerosBytes) {
      await writeAll(file, zeros.subarray(0, length - at))
    }
    await file.sync()
  } finally {
    await file.close()
  }
}

/**
 * Opens a file for synchronous writes, with direct I/O where filesystem and disk support it: that
 * is a sixth faster, and takes a quarter less CPU time.
 */
function openForSyncWrites(path: string, sector: Uint8Array): number {
  const flags = constants.O_RDWR | constants.O_DSYNC
  let fd: number | undefined
  try {
    fd = openSync(path, flags | constants.O_DIRECT)
    readSync(fd, sector, 0, sectorBytes, 0)
    return fd
  } catch (error) {
    if (fd !== undefined) closeSync(fd)
    if ((error as { code?: unknown }).code !== 'EINVAL') throw error
    return openSync(path, flags)
  }
}

function checkFileSize(path: string, fileBytes: number): void {
  const { size } = withReadErrorHint(() => statSync(path))
  if (size === fileBytes) return
  throw new StartError(
    `${path} has ${size} bytes instead of ${fileBytes}: it is damaged. ${recoveryHint}`,
  )
}

function withReadErrorHint<T>(read: () => T): T {
  try {
    return read()
  } catch (cause) {
    const { message } = cause as Error
    throw new StartError(`The log's journal cannot be read (${message}). ${recoveryHint}`, {
      cause,
    })
  }
}
