/**
 * Takes snapshots of the state: one file each, in a directory that is emptied at the start. The
 * caller disposes of each.
 */
import { randomBytes } from 'node:crypto'
import { mkdirSync, rmSync, statfsSync, statSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FndError } from '../../errors.ts'
import type { DiskAnswer, DiskRequest } from '../disk-tasks.ts'
import { DiskThread } from '../disk-work.ts'
import { type Described, describeSnapshot, snapshotName } from './file.ts'

/**
 * The file is removed when it is disposed. To remove a gigabyte may take half a second, in which
 * the event loop goes on.
 */
export interface TakenSnapshot extends Described, AsyncDisposable {
  /** The name that Raft carries: see `snapshotName`. */
  readonly name: string
  readonly path: string
  readonly bytes: number
  readonly sha256: string
  /** Hashes of the bundles that its functions refer to. */
  readonly bundles: readonly string[]
}

export interface CopiedQueue {
  /** Size of the queue's file. */
  readonly bytes: number
  /** At least as new as it was before the call; false, and no file, when nothing was ever in it. */
  copyTo(path: string): Promise<boolean>
}

export interface SnapshotsOptions {
  /** Path of the state machine's database. */
  readonly database: string
  /** Settles what was applied: a copy holds only what is settled. */
  readonly settle: () => void
  /** None: a snapshot is of the state alone. */
  readonly queue?: CopiedQueue
  /** For files on the same disk; whatever is in it is removed. */
  readonly dir: string
  /** None is begun that would leave less room than this: changes would be refused meanwhile. */
  readonly freeBytesMin?: number
  /** The state machine's thread, so that a copy and a swap never overlap. */
  readonly thread?: DiskThread
}

type Answered = DiskAnswer & { readonly ok: true }

export class Snapshots {
  readonly #database: string
  readonly #settle: () => void
  readonly #queue: CopiedQueue | undefined
  readonly #dir: string
  readonly #freeBytesMin: number
  readonly #thread: DiskThread
  /** One at a time: each writes as much as the whole state. */
  #last: Promise<unknown> = Promise.resolve()

  constructor(options: SnapshotsOptions) {
    const { database, settle, dir, freeBytesMin = 0, thread = new DiskThread() } = options
    this.#freeBytesMin = freeBytesMin
    this.#thread = thread
    this.#database = database
    this.#settle = settle
    this.#queue = options.queue
    this.#dir = dir
    rmSync(dir, { recursive: true, force: true })
    mkdirSync(dir, { recursive: true, mode: 0o700 })
  }

  /**
   * Takes a snapshot of everything that was applied before the call, and perhaps more. Rejects with
   * `FndError` `disk-full` or `snapshot-failed`.
   */
  take(): Promise<TakenSnapshot> {
    const taken = this.#last.then(
      () => this.#take(),
      () => this.#take(),
    )
    this.#last = taken
    return taken
  }

  async #take(): Promise<TakenSnapshot> {
    const path = join(this.#dir, `${randomBytes(8).toString('hex')}.db`)
    const remove = () => rm(path, { force: true })
    this.#mustHaveRoom()
    this.#settle()
    try {
      const state = await this.#asked({ kind: 'vacuum', database: this.#database, copy: path })
      const { bytes, sha256, bundles } = await this.#withQueue(path, state)
      const described = describeSnapshot(path)
      const name = snapshotName({ ...described, sha256 })
      return { ...described, name, path, bytes, sha256, bundles, [Symbol.asyncDispose]: remove }
    } catch (cause) {
      await remove()
      await rm(queueOf(path), { force: true })
      throw cause
    }
  }

  #mustHaveRoom(): void {
    const { bavail, bsize } = statfsSync(this.#dir)
    // The queue is there twice while it is put behind the state.
    const queueBytes = 2 * (this.#queue?.bytes ?? 0)
    const bytes = sizeOf(this.#database) + sizeOf(`${this.#database}-wal`) + queueBytes
    if (bavail * bsize >= bytes + this.#freeBytesMin) return
    const detail = `a copy of the state needs ${bytes} bytes, besides the reserve for changes`
    throw new FndError('disk-full', { detail })
  }

  /**
   * The queue is copied later than the state, and so may be ahead of it: a node that installs both
   * is sent the entries after the state's index, of which the queue skips what it has.
   */
  async #withQueue(snapshot: string, state: Answered): Promise<Answered> {
    const queue = queueOf(snapshot)
    if ((await this.#queue?.copyTo(queue)) !== true) return state
    return this.#asked({ kind: 'join', snapshot, queue })
  }

  async #asked(request: DiskRequest): Promise<Answered> {
    const answer = await this.#thread.whenDone(request)
    if (answer.ok) return answer
    const isFull = answer.code === 'SQLITE_FULL' || answer.code === 'ENOSPC'
    throw new FndError(isFull ? 'disk-full' : 'snapshot-failed', { detail: answer.message })
  }
}

function queueOf(snapshot: string): string {
  return `${snapshot}.queue`
}

function sizeOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0
}
