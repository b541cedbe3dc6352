/** Remembers the hashes of a project's files between deploys, by what `stat` says about them. */

import { mkdirSync, readdirSync, readFileSync, rmSync, type Stats, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { replaceFile } from '../../base/files/fsync.ts'

/** Device, inode, size, and the times of modification and change, as doubles; then the SHA-256. */
const stampBytes = 40
const recordBytes = stampBytes + 32
const unusedMsMax = 30 * 86_400_000

export class HashCache {
  readonly #path: string | undefined
  readonly #old: Buffer
  /** Offsets in `#old`, by inode. */
  readonly #offsets = new Map<number, number>()
  readonly #kept: Buffer
  readonly #openedMs = Date.now()
  #keptBytes = 0
  #isChanged = false

  /** Without a `project` nothing is remembered. */
  constructor(stateDir: string, project: string | undefined, fileCount: number) {
    const path = project && join(stateDir, 'hashes', Bun.SHA256.hash(project, 'hex').slice(0, 32))
    this.#path = path
    this.#kept = Buffer.alloc(fileCount * recordBytes)
    const stored = (path && ifPossible(() => readFileSync(path))) || Buffer.alloc(0)
    const records = stored.subarray(4)
    const isIntact = stored.length > 4 && stored.readUInt32LE() === Bun.hash.crc32(records)
    this.#old = isIntact ? records : Buffer.alloc(0)
    for (let at = 0; at < this.#old.length; at += recordBytes) {
      this.#offsets.set(this.#old.readDoubleLE(at + 8), at)
    }
  }

  /** The file's SHA-256 in hex, if it is known. */
  get(stat: Stats): string | undefined {
    const at = this.#offsets.get(stat.ino)
    if (at === undefined) return undefined
    if (stampOf(stat).some((value, i) => value !== this.#old.readDoubleLE(at + 8 * i)))
      return undefined
    this.#keptBytes += this.#old.copy(this.#kept, this.#keptBytes, at, at + recordBytes)
    return this.#old.toString('hex', at + stampBytes, at + recordBytes)
  }

  /** The file must have been read after this cache was opened. */
  set(stat: Stats, sha256: string): void {
    // A second write within one tick of the file system's clock would leave the same times.
    const tickMs = stat.ctimeMs % 1000 === 0 ? 2000 : 50
    if (this.#openedMs - stat.ctimeMs <= tickMs) return
    for (const value of stampOf(stat)) {
      this.#keptBytes = this.#kept.writeDoubleLE(value, this.#keptBytes)
    }
    this.#keptBytes += this.#kept.write(sha256, this.#keptBytes, 'hex')
    this.#isChanged = true
  }

  /** Also removes the caches of projects that are no longer deployed. */
  save(): void {
    const path = this.#path
    if (path === undefined || !this.#isChanged) return
    const records = this.#kept.subarray(0, this.#keptBytes)
    const checksum = Buffer.alloc(4)
    checksum.writeUInt32LE(Bun.hash.crc32(records))
    ifPossible(() => {
      const dir = dirname(path)
      mkdirSync(dir, { recursive: true, mode: 0o700 })
      const content = Buffer.concat([checksum, records])
      replaceFile(path, content, { mode: 0o666, sync: 'none', isShared: true })
      for (const other of readdirSync(dir).map(name => join(dir, name))) {
        if (Date.now() - statSync(other).mtimeMs > unusedMsMax) rmSync(other)
      }
    })
  }

  remove(): void {
    ifPossible(() => this.#path && rmSync(this.#path))
  }
}

/** No program can set `ctime`, so a write that restores the size and `mtime` still shows. */
function stampOf({ dev, ino, size, mtimeMs, ctimeMs }: Stats): number[] {
  return [dev, ino, size, mtimeMs, ctimeMs]
}

/** Without the cache, as with a read-only home directory, a deploy is only slower. */
function ifPossible<T>(work: () => T): T | undefined {
  try {
    return work()
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === undefined) throw cause
    return undefined
  }
}
