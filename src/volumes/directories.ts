/**
 * This node's directories of volumes:
 *
 *   volumes/<id>/<epoch>/files/<path>/   what the app sees; slashes in the path are encoded
 *   volumes/<id>/<epoch>/catalog.db      the index of its last snapshot
 *   volumes/<id>/<epoch>/scratch/        in a subvolume, files on their way into or out of it
 *   volumes/rescued/                     files of instances on their way into a volume
 *   volumes/scratch/<random>/            copies that are being built, read or deleted
 *   volumes/scratch/<random>.moves       the renames that put such a copy into a volume
 *
 * On Btrfs, the directory of an epoch is a subvolume. No file can be renamed across its boundary.
 */

import { existsSync, mkdirSync, readdirSync, renameSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { FndError } from '../base/errors.ts'
import { fsyncDir, fsyncDirSync, makeDir } from '../base/files/fsync.ts'
import type { Logger } from '../base/log.ts'
import { Serial } from '../base/serial.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { Packs } from '../cluster/files/packs.ts'
import type { StoredSnapshot, Volume } from '../model/volumes/volume.ts'
import { isOnBtrfs } from '../store/disk/btrfs.ts'
import { ballastBytesOf, spaceForVolumes } from '../store/disk/volume-space.ts'
import { completeMoves, journalSuffix } from './copying/moves.ts'
import type { Batch } from './copying/write-batch.ts'
import type { CaptureOptions } from './deps.ts'
import { isSubvolume } from './disk/btrfs.ts'
import type { Captured } from './disk/capture.ts'
import type { CheckoutRequest } from './disk/checkout.ts'
import { replaceDirectory } from './disk/system.ts'
import { VolumeThread } from './disk/thread-client.ts'
import { whyExhausted } from './room/ballast.ts'
import {
  type CaptureJob,
  captureFromSubvolume,
  captureInPlace,
  prefersReadingInPlace,
} from './snapshots/capture-steps.ts'
import { KeptWatches } from './snapshots/kept-watches.ts'
import { Surveys } from './surveys.ts'

/** The directory that a move is building here. */
interface Staged {
  readonly dir: string
  readonly verified: Set<string>
}

export interface Scratch extends AsyncDisposable {
  readonly dir: string
}

/** Where a path of the volume is below an epoch's directory, or below a copy. */
export function sourceOf(dir: string, path: string): string {
  return join(dir, 'files', encodeURIComponent(path))
}

/**
 * One thread stays alive between the checks for changes, which run once a minute and cost less than
 * starting a thread.
 */
const residentIdleMs = 90_000
/** How long a short job waits for the previous one: about the time to start another thread. */
const queueWaitMsMax = 100
const btrfsSnapshotSuffix = '.snapshot'

export class Directories implements Disposable {
  readonly root: string
  readonly isOnBtrfs: boolean
  /** Why the last snapshot could not be read from a Btrfs snapshot, by the name of the volume. */
  readonly obstacles = new Map<string, string>()
  readonly surveys = new Surveys(files => this.check('survey', files))
  /** Keeps new names apart from those of an earlier run, which may still be being deleted. */
  readonly #runId = crypto.randomUUID()
  readonly #packs: Packs
  readonly #log: Logger
  /** Each job has a thread of its own, so that a huge volume holds up no other. */
  readonly #threads = new Set<VolumeThread>()
  readonly #resident = new VolumeThread(residentIdleMs)
  /** A stack of idle threads: the next job gets the last one. */
  readonly #idle: VolumeThread[] = [this.#resident]
  readonly #shortJobs = new Serial()
  readonly #staged = new Map<string, Staged>()
  /** Why the last pause had to check all files, by the name of the volume. */
  readonly #fullScans = new Map<string, string>()
  /** Why a frequent snapshot last had to copy all of PostgreSQL, by the name of the volume. */
  readonly #doubts = new Map<string, string>()
  readonly #watches = new KeptWatches()
  #isClosed = false

  constructor(dataDir: string, packs: Packs, log: Logger) {
    this.root = resolve(dataDir, 'volumes')
    this.#packs = packs
    this.#log = log
    const scratch = join(this.root, 'scratch')
    mkdirSync(scratch, { recursive: true, mode: 0o700 })
    fsyncDirSync(dataDir)
    this.isOnBtrfs = isOnBtrfs(this.root)
    for (const path of this.#listScratch()) if (path.endsWith(journalSuffix)) this.#complete(path)
    for (const dir of this.#listScratch()) void this.#delete(dir)
  }

  dirOf({ id, epoch }: Pick<Volume, 'id' | 'epoch'>): string {
    return join(this.root, id, String(epoch))
  }

  filesOf(volume: Volume): string {
    return join(this.dirOf(volume), 'files')
  }

  has(volume: Volume): boolean {
    return existsSync(this.filesOf(volume))
  }

  list(): Pick<Volume, 'id' | 'epoch'>[] {
    const ids = readdirSync(this.root, { withFileTypes: true }).filter(one => one.isDirectory())
    return ids.flatMap(({ name: id }) =>
      readdirSync(join(this.root, id)).flatMap(name =>
        /^\d+$/.test(name) ? { id, epoch: Number(name) } : [],
      ),
    )
  }

  readonly run: VolumeThread['call'] = (name, ...args) =>
    this.#withThread(thread => thread.call(name, ...args))

  /** The writer for `unpackInto`, which keeps the work off the event loop. */
  readonly writeBatch = (batch: Batch): Promise<void> => this.run('writeBatch', batch)

  /** Like `run`, but queued so that periodic checks share one thread. */
  readonly check: VolumeThread['call'] = (name, ...args) =>
    this.#withSharedThread(thread => thread.call(name, ...args))

  async changedAgoMs(volume: Volume): Promise<number> {
    return Date.now() - (await this.surveys.take(this.filesOf(volume))).changedMs
  }

  unchangedForMs(volume: Volume): number | undefined {
    const changedMs = this.surveys.changedMs(this.filesOf(volume))
    return changedMs === undefined ? undefined : Date.now() - changedMs
  }

  /** Writes the packs of a snapshot on this node. */
  async capture(
    volume: Volume,
    { needsPause, frozen, hasWriters, ...options }: CaptureOptions,
  ): Promise<Captured> {
    const { files, dir: packsDir } = this.#packs
    const damaged = Array.from(files.damaged.entries(), ([hash]) => hash)
    const dir = this.dirOf(volume)
    const take = async (thread: VolumeThread): Promise<Captured> => {
      const draftsDir = isSubvolume(dir) ? this.#captureDirOf(volume, '.drafts') : undefined
      const request = { ...options, dir, packsDir, draftsDir, damaged }
      const job = { thread, request, watches: this.#watches, needsPause, frozen }
      const captured = this.isOnBtrfs && hasWriters && (await this.#captureOnBtrfs(volume, job))
      return captured || captureInPlace(job, reason => this.#reportFullScan(volume, reason))
    }
    // Only periodic snapshots compact or are frequent, and nobody waits for those.
    const isPeriodic = options.compacts || options.isFrequent
    const taking = isPeriodic ? this.#withSharedThread(take) : this.#withThread(take)
    const { openFiles, doubt, ...captured } = await taking.catch(async error => {
      // The catalog may be damaged, and the next snapshot can do without it.
      const isSuspect =
        /^(SQLite|Syntax|Assertion)Error/.test(error.detail) && error.code !== 'disk-full'
      if (isSuspect) await rm(join(dir, 'catalog.db'), { force: true })
      throw error
    })
    if (openFiles !== undefined) this.surveys.setOpenFiles(this.filesOf(volume), openFiles)
    if (doubt !== undefined) this.#reportDoubt(volume, doubt)
    // A damaged pack that the new snapshot refers to has just been rewritten, so it is intact.
    for (const hash of damaged) if (hash in captured.packs) files.damaged.markRepaired(hash)
    return captured
  }

  /** Whether a snapshot or a copy in progress takes space that it may give back. */
  hasTemporaryFiles(): boolean {
    const isCapturing = this.#threads.values().some(thread => thread.isPinned)
    return isCapturing || this.#listScratch().length > 0
  }

  isStaged(id: string): boolean {
    return this.#staged.has(id)
  }

  async stage(id: string, snapshot: StoredSnapshot): Promise<void> {
    const staged = this.#staged.getOrInsertComputed(id, () => ({
      dir: this.#newScratchDir(),
      verified: new Set(),
    }))
    await this.#prepareEpochDir(staged.dir)
    await this.#checkOut(snapshot, staged, { isDurable: true })
  }

  async install(volume: Volume): Promise<void> {
    const dir = this.#staged.get(volume.id)?.dir ?? this.#newScratchDir()
    await this.#prepareEpochDir(dir)
    await this.run('sealCheckout', dir)
    await (volume.last === undefined ? fsyncDir(dir) : this.run('syncFileSystem', dir))
    const target = this.dirOf(volume)
    await makeDir(dirname(target), 0o700)
    await rename(dir, target)
    this.#staged.delete(volume.id)
    await fsyncDir(dirname(target))
  }

  unstage(id: string): void {
    const staged = this.#staged.get(id)
    this.#staged.delete(id)
    if (staged !== undefined) void this.#delete(staged.dir)
  }

  checkRoom(): void {
    const ballastBytes = ballastBytesOf(dirname(this.root))
    if (whyExhausted({ ...spaceForVolumes(this.root), ballastBytes }))
      throw new FndError('disk-full')
  }

  /** Creates a scratch directory, from which files can be renamed into `epochDir`. */
  scratch(epochDir?: string): Scratch {
    const dir = this.#newScratchDir(epochDir)
    mkdirSync(dir)
    return { dir, [Symbol.asyncDispose]: () => this.#delete(dir) }
  }

  /** Fills a scratch directory from a snapshot. Rejects with `FndError`. */
  async copyTo(dir: string, snapshot: StoredSnapshot | undefined): Promise<void> {
    if (snapshot === undefined) return void mkdirSync(join(dir, 'files'))
    await this.#checkOut(snapshot, { dir, verified: new Set() }, { isDurable: false })
    await this.run('sealCheckout', dir)
  }

  /**
   * Removes a directory at once by renaming it, and frees its space in the background. For a part
   * of a volume, pass the `epochDir` that contains it.
   */
  discard(dir: string, epochDir?: string): void {
    void this.discardAndWait(dir, epochDir)
  }

  discardAndWait(dir: string, epochDir?: string): Promise<void> {
    const doomed = this.#newScratchDir(epochDir)
    renameSync(dir, doomed)
    return this.#delete(doomed)
  }

  /** Resolves when the space of deleted files counts as free, which Btrfs delays by up to 30 s. */
  async commitDeletions(): Promise<void> {
    if (this.isOnBtrfs) await this.run('syncFileSystem', this.root)
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#watches[Symbol.dispose]()
    this.surveys[Symbol.dispose]()
    for (const thread of this.#threads) thread[Symbol.dispose]()
  }

  #complete(journal: string): void {
    try {
      completeMoves(journal, replaceDirectory)
      this.#log.info('completed a copy into a volume that a crash had interrupted')
    } catch (cause) {
      const reason = (cause as Error).message
      this.#log.error({ reason }, 'cannot complete a copy into a volume; restore its copy snapshot')
    }
  }

  async #prepareEpochDir(dir: string): Promise<void> {
    if (this.isOnBtrfs && !existsSync(dir)) await this.run('makeSubvolume', dir, this.root)
  }

  /** Undefined if the files must be read in place. */
  async #captureOnBtrfs(volume: Volume, job: CaptureJob): Promise<Captured | undefined> {
    if (await prefersReadingInPlace(job)) return undefined
    const { name } = volume
    const copy = this.#captureDirOf(volume, btrfsSnapshotSuffix)
    const run = job.thread.call.bind(job.thread)
    await using _ = { [Symbol.asyncDispose]: () => this.#delete(copy, run) }
    const result = await captureFromSubvolume(job, copy)
    if (typeof result !== 'string') {
      this.obstacles.delete(name)
      return result
    }
    if (result !== this.obstacles.get(name))
      this.#log.warn({ volume: name, reason: result }, 'a volume is read without a Btrfs snapshot')
    this.obstacles.set(name, result)
    return undefined
  }

  /** Each snapshot of an epoch uses the same name, so what cannot be deleted does not pile up. */
  #captureDirOf({ id, epoch }: Volume, suffix: string): string {
    return join(this.root, 'scratch', `${this.#runId}.${id}.${epoch}${suffix}`)
  }

  async #checkOut(
    { root, packs }: StoredSnapshot,
    { dir, verified }: Staged,
    options: Pick<CheckoutRequest, 'isDurable'>,
  ): Promise<void> {
    using _ = this.#packs.keep(Object.keys(packs))
    for (const hash of Object.keys(packs)) {
      if (!verified.has(hash)) await this.#packs.ensure(hash)
      verified.add(hash)
    }
    await this.run('checkOut', { ...options, dir, root, packsDir: this.#packs.dir })
  }

  #reportFullScan({ name }: Volume, reason: string | undefined): void {
    if (reason === undefined) return void this.#fullScans.delete(name)
    if (reason === this.#fullScans.get(name)) return
    this.#fullScans.set(name, reason)
    this.#log.warn({ volume: name, reason }, 'a snapshot had to check all files during its pause')
  }

  #reportDoubt({ name }: Volume, reason: string): void {
    if (reason === this.#doubts.get(name)) return
    this.#doubts.set(name, reason)
    this.#log.info({ volume: name, reason }, 'a snapshot needed more than the WAL of PostgreSQL')
  }

  #newScratchDir(epochDir?: string): string {
    const parent = join(epochDir && isSubvolume(epochDir) ? epochDir : this.root, 'scratch')
    mkdirSync(parent, { recursive: true, mode: 0o700 })
    return join(parent, crypto.randomUUID())
  }

  #listScratch(): string[] {
    const epochDirs = this.isOnBtrfs ? this.list().map(one => this.dirOf(one)) : []
    return [this.root, ...epochDirs]
      .map(dir => join(dir, 'scratch'))
      .filter(dir => existsSync(dir))
      .flatMap(dir => readdirSync(dir).map(name => join(dir, name)))
  }

  async #delete(dir: string, run = this.run): Promise<void> {
    // Btrfs frees a whole subvolume only later, and a restore needs the space of an epoch at once.
    const task = dir.endsWith(btrfsSnapshotSuffix) ? 'removeSubvolume' : 'removeTree'
    await run(task, dir).catch(({ message: reason }) => {
      if (!this.#isClosed) this.#log.warn({ dir, reason }, 'cannot delete a copy of a volume')
    })
  }

  /**
   * Runs short jobs one at a time, so that they share a thread. A job that takes longer than
   * `queueWaitMsMax` continues, but no longer holds up the queue.
   */
  #withSharedThread<T>(job: (thread: VolumeThread) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const start = () => this.#withThread(job).then(resolve, reject)
      void this.#shortJobs.run(() => withTimeout(systemClock, start(), queueWaitMsMax))
    })
  }

  async #withThread<T>(job: (thread: VolumeThread) => Promise<T>): Promise<T> {
    if (this.#isClosed) throw new FndError('shutting-down')
    const thread = this.#idle.pop() ?? new VolumeThread()
    this.#threads.add(thread)
    try {
      return await job(thread)
    } finally {
      if (thread === this.#resident) this.#idle.push(thread)
      else this.#idle.unshift(thread)
    }
  }
}
