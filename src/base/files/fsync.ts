/** Durable and atomic file operations. */
import {
  chmodSync,
  closeSync,
  constants,
  fsyncSync,
  linkSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs'
import { type FileHandle, open, rename } from 'node:fs/promises'
import { dirname } from 'node:path'
import { ignoreCodes } from '../errors.ts'

export function fsyncFile(path: string): void {
  const fd = openSync(path, 'r')
  try {
    fsyncSync(fd)
  } finally {
    closeSync(fd)
  }
}

/** Windows cannot sync a directory. */
const syncsDirs = process.platform !== 'win32'

/** A new file name survives a power loss only after its directory has been synced. */
export async function fsyncDir(path: string): Promise<void> {
  if (!syncsDirs) return
  const handle = await open(path, constants.O_RDONLY | constants.O_DIRECTORY)
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

export function fsyncDirSync(path: string): void {
  if (!syncsDirs) return
  const fd = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY)
  try {
    fsyncSync(fd)
  } finally {
    closeSync(fd)
  }
}

/** Makes a directory and its missing parents durably, with exactly this mode. */
export async function makeDir(path: string, mode: number): Promise<void> {
  const first = mkdirSync(path, { recursive: true, mode })
  if (first === undefined) return
  for (let dir = path; dir.length >= first.length; dir = dirname(dir)) {
    chmodSync(dir, mode)
    await fsyncDir(dirname(dir))
  }
}

/** Writes a whole chunk, continuing after short writes. */
export async function writeAll(file: FileHandle, chunk: Uint8Array): Promise<void> {
  let at = 0
  while (at < chunk.length) at += (await file.write(chunk, at)).bytesWritten
}

/** Like `replaceFile` with `sync: 'content'`, but it does not block the event loop. */
export async function writePrivateFile(path: string, text: string | Uint8Array): Promise<void> {
  const draft = `${path}.${process.pid}.partial`
  const handle = await open(draft, 'w', 0o600)
  try {
    await handle.writeFile(text)
    await handle.sync()
  } finally {
    await handle.close()
  }
  await rename(draft, path)
}

interface ReplaceOptions {
  /** By default only the owner has access. */
  readonly mode?: number
  /**
   * After a power loss, the default `all` leaves the new file, `content` the old or the new one,
   * and `none` perhaps an incomplete one.
   */
  readonly sync?: 'all' | 'content' | 'none'
  /** Whether other processes may replace the file at the same time. */
  readonly isShared?: boolean
}

/** Replaces a file atomically. A function as `content` creates the file at the path it is given. */
export function replaceFile(
  path: string,
  content: string | Uint8Array | ((draft: string) => void),
  { mode = 0o600, sync = 'all', isShared = false }: ReplaceOptions = {},
): void {
  // With a fixed name, the next write removes what a crash has left.
  const draft = isShared ? `${path}.${process.pid}.partial` : `${path}.partial`
  // A draft that exists could be a link, or have another mode.
  rmSync(draft, { force: true })
  try {
    if (typeof content === 'function') content(draft)
    else writeFileSync(draft, content, { mode, flag: 'wx' })
    if (sync !== 'none') fsyncFile(draft)
    renameSync(draft, path)
  } finally {
    rmSync(draft, { force: true })
  }
  if (sync === 'all') fsyncDirSync(dirname(path))
}

/** Creates a private file unless it exists. A crash leaves the whole file or none. */
export function createOnce(path: string, text: string): void {
  const draft = `${path}.${crypto.randomUUID()}`
  const fd = openSync(draft, 'wx', 0o600)
  try {
    writeFileSync(fd, text)
    fsyncSync(fd)
    linkSync(draft, path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
  } finally {
    closeSync(fd)
    unlinkSync(draft)
  }
  fsyncDirSync(dirname(path))
}

export function readTextIfExists(path: string): string | undefined {
  return ignoreCodes(['ENOENT'], () => readFileSync(path, 'utf8'))
}
