/** Hashes the files of a project: those that changed, and on several threads if they are many. */

import { availableParallelism } from 'node:os'
import { hashUnchanged } from '../../base/files/hash-file.ts'
import { TaskThread } from '../../base/threads/task-thread.ts'
import type { FileOnDisk } from '../bundle.ts'
import type { HashCache } from './hash-cache.ts'
import { hashThreadUrl } from './hash-thread-source.ts'

const threadsMax = 4
const batchBytes = 8 * 2 ** 20
/** Opening a file takes as long as hashing this much. */
const openBytes = 8192

export interface Progress {
  expect(bytes: number): void
  advance(bytes: number): void
}

/** Returns the SHA-256 of each file, in hex. */
export async function hashAll(
  files: readonly FileOnDisk[],
  cache: HashCache,
  progress: Progress,
): Promise<Map<FileOnDisk, string>> {
  const hashes = new Map<FileOnDisk, string>()
  const unknown: FileOnDisk[] = []
  for (const file of files) {
    const known = file.stat && cache.get(file.stat)
    if (known === undefined) unknown.push(file)
    else hashes.set(file, known)
  }
  progress.expect(unknown.reduce((sum, { bytes }) => sum + bytes, 0))
  const batches = batchesOf(unknown)
  const threads = Math.min(batches.length, availableParallelism(), threadsMax)
  const work = async (): Promise<void> => {
    using thread: HashThread = new TaskThread({ url: hashThreadUrl, idleMs: 1000 })
    for (let batch = batches.pop(); batch !== undefined; batch = batches.pop()) {
      const found = threads > 1 ? await hashIn(thread, batch) : batch.map(hashUnchanged)
      batch.forEach((file, at) => {
        const sha256 = found[at] ?? ''
        hashes.set(file, sha256)
        if (file.stat !== undefined) cache.set(file.stat, sha256)
        progress.advance(file.bytes)
      })
    }
  }
  await Promise.all(Array.from({ length: threads }, work)).finally(() => batches.splice(0))
  return hashes
}

function batchesOf(files: readonly FileOnDisk[]): FileOnDisk[][] {
  const batches: FileOnDisk[][] = []
  let bytes = batchBytes
  for (const file of files) {
    if (bytes >= batchBytes) {
      batches.push([])
      bytes = 0
    }
    batches.at(-1)?.push(file)
    bytes += file.bytes + openBytes
  }
  return batches
}

/** The thread responds with the hashes, or with the message of an error. */
type HashThread = TaskThread<Pick<FileOnDisk, 'file' | 'bytes'>[], string[] | string>

async function hashIn(thread: HashThread, batch: readonly FileOnDisk[]): Promise<string[]> {
  const response = await thread.run(batch.map(({ file, bytes }) => ({ file, bytes })))
  if (typeof response === 'string') throw new Error(response)
  return response
}
