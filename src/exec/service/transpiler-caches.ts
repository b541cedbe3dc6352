/**
 * Keeps what the embedded runtime transpiled while a service started, for its later instances. It
 * is taken before the instance gets a request, so no caller can influence what they run.
 */
import { constants } from 'node:fs'
import { chmod, mkdir, open, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isSystemError } from '../process/libc.ts'

/** Where the first instance writes, within its `$TMPDIR`. */
export const ownCacheName = '.fnd-transpiled'
export const sandboxCacheDir = '/.fnd/transpiled'

const cachesMax = 8
const bytesMax = 32 * 2 ** 20
const blockBytes = 4096
const ownFile = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK

export class TranspilerCaches {
  readonly #dir: string
  /** Directories by the key of a spec, least recently used first. */
  readonly #caches = new Map<string, string>()
  #count = 0

  constructor(dir: string) {
    this.#dir = dir
  }

  find(key: string): string | undefined {
    const dir = this.#caches.get(key)
    this.#caches.delete(key)
    if (dir !== undefined) this.#caches.set(key, dir)
    return dir
  }

  /** Moves an instance's cache here. `tmp` is a path that the instance cannot redirect. */
  async collect(key: string, tmp: string): Promise<void> {
    const dir = join(this.#dir, String(++this.#count))
    const unused: string[] = []
    try {
      await moveFiles(join(tmp, ownCacheName), dir)
      if (this.#caches.has(key)) unused.push(dir)
      else this.#caches.set(key, dir)
    } catch (cause) {
      // The service runs no JavaScript, or the disk is full. Its next start is only slower.
      if (!isSystemError(cause)) throw cause
      unused.push(dir)
    }
    for (const [oldest, path] of [...this.#caches].slice(0, -cachesMax)) {
      this.#caches.delete(oldest)
      unused.push(path)
    }
    await Promise.allSettled(unused.map(path => rm(path, { recursive: true, force: true })))
  }
}

async function moveFiles(from: string, to: string): Promise<void> {
  await using source = await open(from, ownFile | constants.O_DIRECTORY)
  const base = `/proc/self/fd/${source.fd}`
  await mkdir(to, { recursive: true, mode: 0o700 })
  await chmod(to, 0o755)
  let bytesLeft = bytesMax
  for (const name of (await readdir(base)).filter(one => one.endsWith('.pile'))) {
    await using file = await open(join(base, name), ownFile)
    const stats = await file.stat()
    bytesLeft -= stats.size + blockBytes
    if (bytesLeft < 0) return
    if (!stats.isFile()) continue
    const { buffer, bytesRead } = await file.read(Buffer.alloc(stats.size), 0, stats.size, 0)
    await writeFile(join(to, name), buffer.subarray(0, bytesRead))
    await chmod(join(to, name), 0o644)
    await rm(join(base, name))
  }
}
