/**
 * Keeps what the embedded runtime transpiled while a service started, for its later instances. The
 * cache is collected before the instance gets a request, so no caller can influence what later
 * instances run.
 */
import { constants } from 'node:fs'
import { chmod, mkdir, open, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isSystemError } from '../../linux/errors.ts'
import { isCopyIntact } from '../../store/bundles/compare.ts'
import type { TreeEntry } from '../../store/bundles/trees/entries.ts'

/** Where the first instance writes, within its `$TMPDIR`. */
export const ownCacheName = '.fnd-transpiled'
export const sandboxCacheDir = '/.fnd/transpiled'

const cachesMax = 8
const bytesMax = 32 * 2 ** 20
const blockBytes = 4096
const ownFile = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK

interface Cache {
  readonly dir: string
  readonly entries: readonly TreeEntry[]
  readonly writtenMs: number
}

export class TranspilerCaches {
  readonly #dir: string
  /** By the key of a spec, least recently used first. */
  readonly #caches = new Map<string, Cache>()
  #count = 0

  constructor(dir: string) {
    this.#dir = dir
  }

  find(key: string): string | undefined {
    const cache = this.#caches.get(key)
    if (cache === undefined) return undefined
    this.#caches.delete(key)
    if (isCopyIntact(cache.dir, cache.entries, cache.writtenMs)) {
      this.#caches.set(key, cache)
      return cache.dir
    }
    // The instance fills a new one. What cannot be removed goes at the next start of fnd.
    rm(cache.dir, { recursive: true, force: true }).catch(() => undefined)
    return undefined
  }

  /** Moves an instance's cache here. `tmp` is a path that the instance cannot redirect. */
  async collect(key: string, tmp: string): Promise<void> {
    const dir = join(this.#dir, String(++this.#count))
    const unused: string[] = []
    try {
      const entries = await moveFiles(join(tmp, ownCacheName), dir)
      if (this.#caches.has(key)) unused.push(dir)
      else this.#caches.set(key, { dir, entries, writtenMs: Date.now() })
    } catch (cause) {
      // The service runs no JavaScript, or the disk is full. Its next start is only slower.
      if (!isSystemError(cause)) throw cause
      unused.push(dir)
    }
    for (const [oldest, cache] of [...this.#caches].slice(0, -cachesMax)) {
      this.#caches.delete(oldest)
      unused.push(cache.dir)
    }
    await Promise.allSettled(unused.map(path => rm(path, { recursive: true, force: true })))
  }
}

async function moveFiles(from: string, to: string): Promise<TreeEntry[]> {
  await using source = await open(from, ownFile | constants.O_DIRECTORY)
  const base = `/proc/self/fd/${source.fd}`
  await mkdir(to, { recursive: true, mode: 0o700 })
  await chmod(to, 0o755)
  const entries: TreeEntry[] = []
  let bytesLeft = bytesMax
  for (const name of (await readdir(base)).filter(one => one.endsWith('.pile'))) {
    await using file = await open(join(base, name), ownFile)
    const stats = await file.stat()
    bytesLeft -= stats.size + blockBytes
    if (bytesLeft < 0) break
    if (!stats.isFile()) continue
    const { buffer, bytesRead } = await file.read(Buffer.alloc(stats.size), 0, stats.size, 0)
    const content = buffer.subarray(0, bytesRead)
    entries.push({ path: name, id: Bun.SHA256.hash(content, 'hex'), bytes: bytesRead })
    await writeFile(join(to, name), content)
    await chmod(join(to, name), 0o644)
    await rm(join(base, name))
  }
  return entries
}
