/**
 * Bodies that are too long for the log, as content-addressed files: `<dir>/<SHA-256>`. A file is
 * renamed into place once it is durable, and never changes. It is written before the call that
 * names it, and collected some time after the last one. The queue counts the references.
 */

import { createHash, randomBytes } from 'node:crypto'
import { mkdirSync, renameSync, rmSync, statSync, utimesSync } from 'node:fs'
import { open, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDir, writeAll } from '../../base/files/fsync.ts'
import { systemClock } from '../../base/time/clock.ts'
import { nextTurn } from '../../base/time/wait.ts'
import type { Effort } from '../bundles/compare.ts'
import { DamagedFiles } from '../damaged-files.ts'
import { CheckThreads } from '../disk/check-threads.ts'
import type { FileRef } from './commands.ts'

const namePattern = /^[0-9a-f]{64}$/
const damageReason = 'it cannot be read, or does not match its hash'
const draftsName = 'drafts'

const recentMax = 1000
const namesPerTurn = 100

export class Bodies implements Disposable {
  readonly damaged: DamagedFiles
  readonly #threads = new CheckThreads()
  /** The files that were last written here. Their replication need not hash them again. */
  readonly #recent = new Set<string>()
  readonly #dir: string
  readonly #drafts: string
  readonly #isUsed: (hash: string) => boolean
  /** New files that were renamed into place but whose directory is not fsynced yet. */
  readonly #unsynced = new Set<string>()

  /** `isUsed` returns whether a queued call refers to the file. */
  constructor(dir: string, isUsed: (hash: string) => boolean, damaged = new DamagedFiles()) {
    this.damaged = damaged
    this.#dir = dir
    this.#drafts = join(dir, draftsName)
    this.#isUsed = isUsed
    rmSync(this.#drafts, { recursive: true, force: true })
    mkdirSync(this.#drafts, { recursive: true, mode: 0o700 })
  }

  /**
   * Stores what `stream` yields. Rejects with `FndError` `request-too-large`, `disk-full`, or
   * whatever `check` throws, and then leaves no file behind.
   */
  async put(
    stream: AsyncIterable<Uint8Array>,
    bytesMax: number,
    check?: (file: FileRef) => void,
  ): Promise<FileRef> {
    const draft = join(this.#drafts, randomBytes(12).toString('hex'))
    try {
      const ref = await writeAndHash(stream, draft, bytesMax)
      check?.(ref)
      if (this.sizeOf(ref.hash) === undefined) this.#unsynced.add(ref.hash)
      renameSync(draft, join(this.#dir, ref.hash))
      await fsyncDir(this.#dir)
      this.#unsynced.delete(ref.hash)
      this.damaged.markRepaired(ref.hash)
      const [oldest = ''] = this.#recent.add(ref.hash)
      if (this.#recent.size > recentMax) this.#recent.delete(oldest)
      return ref
    } catch (cause) {
      await rm(draft, { force: true })
      const { code } = cause as NodeJS.ErrnoException
      throw code === 'ENOSPC' || code === 'EDQUOT' ? new FndError('disk-full', { cause }) : cause
    }
  }

  /** Lists the file in `damaged` if it exists and fails its hash. Rejects with `FndError`. */
  async verify(hash: string, effort: Effort = {}): Promise<void> {
    if (!effort.isFull && (this.#recent.has(hash) || this.damaged.has(hash))) return
    const path = join(this.#dir, hash)
    const inodeOf = () => statSync(path, { throwIfNoEntry: false })?.ino
    const inode = namePattern.test(hash) ? inodeOf() : undefined
    if (inode === undefined) return
    const isIntact = await this.#threads.isIntact(path, hash, effort)
    // The file may have been replaced or removed meanwhile.
    if (inodeOf() !== inode) return
    if (isIntact) this.damaged.markRepaired(hash)
    else this.damaged.add(hash, { reason: damageReason, canRun: false })
  }

  [Symbol.dispose](): void {
    this.#threads[Symbol.dispose]()
  }

  /** Returns whether the file exists, and renews its grace period: no call may refer to it yet. */
  touch(hash: string): boolean {
    if (this.sizeOf(hash) === undefined || this.#unsynced.has(hash) || this.damaged.has(hash))
      return false
    utimesSync(join(this.#dir, hash), new Date(), new Date())
    return true
  }

  /** Lists the files that are durable on this node. */
  async listStored(): Promise<Set<string>> {
    const names = await readdir(this.#dir)
    return new Set(
      names.filter(
        name => name !== draftsName && !this.#unsynced.has(name) && !this.damaged.has(name),
      ),
    )
  }

  sizeOf(hash: string): number | undefined {
    if (!namePattern.test(hash)) return undefined
    return statSync(join(this.#dir, hash), { throwIfNoEntry: false })?.size
  }

  /** The stream fails if this node does not have the file. */
  read(hash: string): ReadableStream<Uint8Array> {
    return Bun.file(join(this.#dir, hash)).stream()
  }

  /**
   * Removes files that no call needs and that were not touched in the last `graceMs`. The delay
   * matters: a replay of the log may drop a call whose file a later entry needs. `isSpent` ends it
   * early.
   */
  async collect(
    graceMs: number,
    isSpent?: (hash: string, touchedMs: number) => boolean,
  ): Promise<void> {
    for (const [index, name] of (await readdir(this.#dir)).entries()) {
      if (index % namesPerTurn === namesPerTurn - 1) await nextTurn(systemClock)
      if (!namePattern.test(name) || this.#isUsed(name)) continue
      const path = join(this.#dir, name)
      const { mtimeMs = Infinity, size = 0 } = statSync(path, { throwIfNoEntry: false }) ?? {}
      if (Date.now() - mtimeMs <= graceMs && !isSpent?.(name, Math.floor(mtimeMs))) continue
      rmSync(path, { force: true })
      this.damaged.forget(name)
      // Thousands of large files may be due at once.
      if (size > 2 ** 20) await nextTurn(systemClock)
    }
  }
}

/** Writes and fsyncs a file; its directory is not fsynced. */
async function writeAndHash(
  stream: AsyncIterable<Uint8Array>,
  path: string,
  bytesMax: number,
): Promise<FileRef> {
  const file = await open(path, 'wx', 0o600)
  try {
    const hasher = createHash('sha256')
    let bytes = 0
    for await (const chunk of stream) {
      bytes += chunk.length
      if (bytes > bytesMax) throw new FndError('request-too-large')
      hasher.update(chunk)
      await writeAll(file, chunk)
    }
    await file.sync()
    return { hash: hasher.digest('hex'), bytes }
  } finally {
    await file.close()
  }
}
