/**
 * Bundles that are stored file by file. All work that grows with their size is done by disk threads
 * (tasks.ts). A tree is renamed into position once it is durable, and never changes.
 */
import { existsSync, readdirSync, renameSync, rmSync, utimesSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { FndError } from '../../../base/errors.ts'
import { fsyncDir, fsyncFile, makeDir } from '../../../base/files/fsync.ts'
import { Serial } from '../../../base/serial.ts'
import type { DamagedFiles } from '../../damaged-files.ts'
import { DiskThread } from '../../disk/thread-client.ts'
import type { BundleLimits } from '../unpack.ts'
import { indexBytesMax, parsePage, parseRoot, rootIdOf, type TreeEntry } from './entries.ts'
import { type Cursor, type Frames, type Missing, splitFrames } from './frames.ts'
import { hashPattern, Layout } from './layout.ts'
import type { TreeTasks } from './tasks.ts'

type ArgsOf<T extends keyof TreeTasks> =
  Parameters<TreeTasks[T]> extends [Layout, ...infer Rest] ? Rest : never

/** Uploads leave this much free, because the log rejects writes below 64 MiB. */
export const freeBytesMin = 72 * 2 ** 20
/** Ids in one message to a thread. */
const idsMax = 2000

export interface TreeOwner {
  readonly damaged: DamagedFiles
  /** The bundles that have passed a check since the node started. */
  passed(): string[]
  onStored(hash: string): void
}

export class Trees implements AsyncDisposable {
  readonly layout: Layout
  readonly #owner: TreeOwner
  /**
   * The writer's tasks never overlap, so a sweep sees no half-written object or half-built tree.
   */
  readonly #writer = new DiskThread()
  readonly #reader = new DiskThread()
  /** Commits and collections run one at a time, so that no tree loses its chosen base. */
  readonly #lock = new Serial()
  /** The tree that may have been renamed into place, but is not durable yet. */
  #committing: string | undefined
  /** Settles when every object in the store is known to be intact. */
  #recovery: Promise<void> | undefined
  #isClosed = false

  constructor(dir: string, owner: TreeOwner) {
    this.layout = new Layout(dir)
    this.#owner = owner
    // A killed process may have renamed a tree without syncing the directory.
    if (existsSync(dir)) fsyncFile(dir)
  }

  /** Whether the tree is stored, and not known to be damaged. */
  has(hash: string): boolean {
    return this.exists(hash) && !this.#owner.damaged.has(hash)
  }

  exists(hash: string): boolean {
    return hashPattern.test(hash) && hash !== this.#committing && existsSync(this.layout.tree(hash))
  }

  /** Like `has`, and renews the tree's grace period. */
  touch(hash: string): boolean {
    if (!this.has(hash)) return false
    utimesSync(this.layout.tree(hash), new Date(), new Date())
    return true
  }

  list(): string[] {
    return this.layout
      .list()
      .filter(hash => hash !== this.#committing && !this.#owner.damaged.has(hash))
  }

  /** Stores the objects in `frames`, and the tree if that completes it. Rejects with `FndError`. */
  async receive(hash: string, frames: Frames, limits: BundleLimits): Promise<Missing> {
    await this.receiveObjects(hash, frames, limits)
    return this.#recoverAfterFailure(this.#lock.run(() => this.#commit(hash, limits)))
  }

  /** Like `receive`, but does not build the tree. */
  async receiveObjects(hash: string, frames: Frames, limits: BundleLimits): Promise<void> {
    if (!hashPattern.test(hash)) throw new FndError('bundle-hash-invalid', { detail: hash })
    await this.#recover()
    await this.#recoverAfterFailure(this.#write(hash, frames, limits))
  }

  async #recoverAfterFailure<T>(work: Promise<T>): Promise<T> {
    try {
      return await work
    } catch (error) {
      if (error instanceof FndError && error.code === 'store-failed') this.#recovery = undefined
      throw error
    }
  }

  /** Yields objects as frames. The same ids always give the same bytes. */
  async *read(ids: readonly string[]): AsyncGenerator<Uint8Array> {
    for (let cursor: Cursor = { at: 0, offset: 0 }; cursor.at < ids.length;) {
      const some = ids.slice(cursor.at, cursor.at + idsMax)
      const { frame, next } = await this.#run(this.#reader, 'read', some, { ...cursor, at: 0 })
      cursor = { ...next, at: cursor.at + next.at }
      yield frame
    }
  }

  /** Reads a page at a time, which leaves the event loop free. */
  async *pages(hash: string): AsyncGenerator<{ id: string; entries: TreeEntry[] }> {
    const textOf = (id: string) => readFile(this.layout.object(id), 'utf8')
    for (const id of parseRoot(await textOf(rootIdOf(hash)))) {
      yield { id, entries: parsePage(await textOf(id)) }
    }
  }

  /** Checks a tree in full, and repairs it unless objects must be received again. */
  async repair(hash: string): Promise<void> {
    await this.#recover()
    await this.#lock.run(async () => this.exists(hash) && this.#mend(hash, true))
  }

  /** Creates `target` as a copy. Has its own thread, so that a start waits for nothing else. */
  async copy(hash: string, target: string, skipped?: readonly string[]): Promise<void> {
    using thread = new DiskThread()
    await this.#run(thread, 'copyOut', hash, target, skipped)
  }

  /** Removes the trees and uploads that nothing needs, and their objects. Returns the trees. */
  async collect(
    referenced: ReadonlySet<string>,
    isDue: (hash: string, path: string) => boolean,
    onRemoved: (hash: string) => void,
  ): Promise<string[]> {
    const { layout } = this
    if (!existsSync(layout.dir)) return []
    await this.#recover()
    return this.#lock.run(async () => {
      // No `await` before the renames, or `touch` could run in between.
      const all = layout.list()
      const kept = all.filter(hash => referenced.has(hash) || !isDue(hash, layout.tree(hash)))
      const needed = new Set(kept.flatMap(hash => [hash, layout.baseOf(hash)]))
      const unused = all.filter(hash => !needed.has(hash))
      // Layers go before their bases, in case of a crash.
      const layers = unused.filter(hash => layout.baseOf(hash) !== undefined)
      for (const hash of new Set([...layers, ...unused])) {
        renameSync(layout.tree(hash), layout.newDraft())
        onRemoved(hash)
      }
      const uploadOf = (hash: string) => `${layout.pending}/${hash}`
      const abandoned = readdirSync(layout.pending).filter(hash => isDue(hash, uploadOf(hash)))
      for (const hash of abandoned) rmSync(uploadOf(hash))
      if (unused.length + abandoned.length === 0) return []
      await fsyncDir(layout.dir)
      await this.#run(this.#writer, 'sweep', false)
      return unused
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    await Promise.allSettled([this.#recovery, this.#lock.settled()])
    this.#writer[Symbol.dispose]()
    this.#reader[Symbol.dispose]()
  }

  #recover(): Promise<void> {
    const recover = async () => {
      const { dir, objects, pending } = this.layout
      // Instances reach their own tree through this directory, but cannot list it.
      await makeDir(dir, 0o711)
      for (const path of [objects, pending]) await makeDir(path, 0o700)
      await this.#run(this.#writer, 'sweep', true)
    }
    this.#recovery ??= recover().catch(cause => {
      this.#recovery = undefined
      throw cause instanceof FndError ? cause : diskError(cause)
    })
    return this.#recovery
  }

  /** The next frame arrives while the thread writes one. */
  async #write(hash: string, frames: Frames, limits: BundleLimits): Promise<void> {
    let bytesLeft = limits.bytesMax + indexBytesMax
    let writing = Promise.resolve(0)
    try {
      for await (const block of splitFrames(frames)) {
        bytesLeft -= await writing
        if (bytesLeft < 0) {
          throw new FndError('bundle-too-large', { detail: `at most ${limits.bytesMax} bytes` })
        }
        writing = this.#run(this.#writer, 'write', hash, block, freeBytesMin)
        writing.catch(() => undefined)
      }
    } finally {
      await writing
    }
  }

  async #commit(hash: string, limits: BundleLimits): Promise<Missing> {
    const wasHeld = this.touch(hash)
    let isChecked = false
    try {
      if (!this.exists(hash)) {
        this.#committing = hash
        const missing = await this.#run(this.#writer, 'commit', hash, limits, freeBytesMin)
        if (missing.ids.length > 0) return missing
        // Checking the base again would double the time of a redeploy.
        isChecked = await this.#run(this.#writer, 'hasCheckedBase', hash, this.#owner.passed())
      }
      // The objects that were already here may be damaged, and the sender has good ones.
      const missing = isChecked ? undefined : await this.#mend(hash, false)
      if (missing !== undefined && missing.ids.length > 0) return missing
    } finally {
      this.#committing = undefined
    }
    if (!wasHeld) this.#owner.onStored(hash)
    rmSync(`${this.layout.pending}/${hash}`, { force: true })
    return { ids: [], bytes: 0 }
  }

  async #mend(hash: string, isFull: boolean): Promise<Missing> {
    const { reason, missing } = await this.#run(this.#writer, 'mend', hash, isFull)
    if (reason !== undefined) this.#owner.damaged.add(hash, { reason, canRun: false })
    if (missing.ids.length === 0) this.#owner.damaged.markRepaired(hash)
    return missing
  }

  async #run<T extends keyof TreeTasks>(
    thread: DiskThread,
    task: T,
    ...args: ArgsOf<T>
  ): Promise<ReturnType<TreeTasks[T]>> {
    if (this.#isClosed) throw new FndError('shutting-down')
    const response = await thread.run({ kind: 'tree', dir: this.layout.dir, task, args })
    if (!response.ok) throw diskError(response)
    const { value, refusal } = response.tree ?? {}
    if (refusal === undefined) return value as ReturnType<TreeTasks[T]>
    const { code, detail } = refusal
    throw new FndError(code, detail === undefined ? {} : { detail })
  }
}

function diskError({ code, message }: { code: string | undefined; message: string }): FndError {
  if (code === 'ENOSPC' || code === 'EDQUOT') return new FndError('disk-full')
  return new FndError('store-failed', {
    message: "Cannot access a bundle's files",
    detail: message,
  })
}
