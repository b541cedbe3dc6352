/** The destinations of the access log. Neither blocks the event loop. */

import { write } from 'node:fs'
import { appendFile, mkdir, rename, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { ignoreMissing, StartError } from '../base/errors.ts'
import { freeBytesForLogs } from '../health/disk.ts'

/** Writes whole lines; rejects if they are lost. */
export type Sink = (bytes: Buffer) => Promise<void>

const fileBytesDefault = 50 * 1024 * 1024
const olderFilesMax = 4
const fullPipeMs = 20

export const stdoutSink: Sink = async bytes => {
  for (let at = 0; at < bytes.length;) {
    try {
      at += (await promisify(write)(1, bytes.subarray(at))).bytesWritten
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error
      await Bun.sleep(fullPipeMs)
    }
  }
}

/** Opens the file for each batch, so that it may be moved or deleted. Throws `StartError`. */
export async function openFileSink(path: string, fileBytesMax = fileBytesDefault): Promise<Sink> {
  const append = (bytes: Buffer | '') => appendFile(path, bytes, { mode: 0o600 })
  const size = async () => (await stat(path).catch(ignoreMissing))?.size ?? 0
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 })
    const existing = await stat(path).catch(ignoreMissing)
    // Rotation would rename a device or a pipe.
    if (existing?.isFile() === false) throw new Error('it is not a regular file')
    await append('')
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    // A node starts on a full disk, and the writes report it.
    if (code !== 'ENOSPC' && code !== 'EDQUOT') {
      const fix = 'name a file that fnd may write, or use on or stdout'
      throw new StartError(`FND_ACCESS_LOG: cannot write ${path} (${message}); ${fix}`, { cause })
    }
  }
  return async bytes => {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 })
    if ((await freeBytesForLogs(dirname(path))) < bytes.length) throw new Error('disk space is low')
    if ((await size()) + bytes.length > fileBytesMax) await rotate(path)
    await append(bytes)
  }
}

async function rotate(path: string): Promise<void> {
  for (let age = olderFilesMax; age > 0; age -= 1) {
    await rename(age === 1 ? path : `${path}.${age - 1}`, `${path}.${age}`).catch(ignoreMissing)
  }
}
