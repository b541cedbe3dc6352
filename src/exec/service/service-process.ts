/** One running command of a service, of any process type: its output and what it writes. */

import { FndError, type StartFailure } from '../../base/errors.ts'
import type { Exit } from '../driver.ts'
import type { DirectoryWatches } from '../files/directory-watches.ts'
import { TreeWatch, watchedDirsMax } from '../files/tree-watch.ts'
import type { OutputReceiver } from '../process/child.ts'
import { type DiskUse, findNearlyFullLimit, nearlyFullShare } from './disk-use.ts'
import { OutputExcerpt } from './excerpt.ts'
import { withoutPreloadFrames } from './frames.ts'
import { HeldFiles } from './held-files.ts'
import type { CommandFiles, RunningCommand } from './running.ts'
import { findWritten, type WritableDir, type Written } from './written.ts'

export interface ServiceProcessOptions {
  readonly watches: DirectoryWatches
  readonly diskMb: number
  /** The grace period of a command that is stopped for exceeding `diskMb`. */
  readonly overDiskGraceMs: number
  readonly cwd: string | undefined
  /** Whether the host gives no hard limit, so that fnd must measure. */
  readonly isDiskPolled: boolean
  /** Whether to scan the command's files once more before `exited` settles. */
  readonly hasLastScan: boolean
  readonly onOutput: OutputReceiver
  /** Gets the files after the exit, before they are removed. Returns a line for the log. */
  readonly beforeRemoval?:
    | ((dirs: readonly WritableDir[], cwd: string | undefined) => Promise<string | undefined>)
    | undefined
  /** Gets the files once they have a database. The result is disposed of after `beforeRemoval`. */
  readonly onDatabase?: (dirs: readonly WritableDir[]) => Disposable | undefined
  /** Undefined if there is no need to look for data. Returns a warning for the first find. */
  readonly onData: ((path: string) => string | undefined) | undefined
}

const scanMsMin = 1000
/** The first event is usually the creation of a file that is still empty. */
const writeSettleMs = 100
/** Scans take at most about 2 % of the time. */
const scanRestFactor = 50

export class ServiceProcess<
  Command extends RunningCommand = RunningCommand,
  Files extends CommandFiles = CommandFiles,
> {
  readonly sandboxed: Command
  readonly workspace: Files
  /** Settles when the command's processes are gone. Never rejects. */
  readonly exited: Promise<Exit>
  /** A database outside the volumes, once a scan has found one. */
  database: string | undefined
  readonly #options: ServiceProcessOptions
  readonly #dirs: readonly WritableDir[]
  readonly #tree: TreeWatch
  /** While no scan is planned: the earliest time for the next one. */
  #restsUntilMs: number | undefined
  readonly #excerpt = new OutputExcerpt()
  #isOverDisk = false
  #keptFiles: Disposable | undefined
  /** The result of the last scan, if fnd enforces the limit. */
  #polledUse: DiskUse | undefined
  /** Writes through a memory map cause no event, and can fill the holes of sparse files. */
  #mayOutgrowUnseen = false
  #timer: ReturnType<typeof setTimeout> | undefined
  #scanning: Promise<void> | undefined
  /** Settles when all searches and holders of the files are done. */
  #readers: Promise<unknown> | undefined

  constructor(sandboxed: Command, workspace: Files, options: ServiceProcessOptions) {
    this.sandboxed = sandboxed
    this.workspace = workspace
    this.#options = options
    this.#dirs = workspace.open(sandboxed.child.pid)
    sandboxed.child.deliverTo((stream, chunk) => this.#receive(stream, chunk))
    this.#tree = new TreeWatch(options.watches, 'utf8', () => this.#resumeScans())
    this.#scanAfter(scanMsMin)
    this.exited = sandboxed.released.then(async exit => {
      clearTimeout(this.#timer)
      if (options.hasLastScan) await this.#scanning
      if (options.hasLastScan) await this.#scan()
      if (this.database !== undefined || !this.#tree.isUnchanged) {
        const line = await options.beforeRemoval?.(this.#watchedDirs, options.cwd)
        if (line !== undefined) this.log(line)
      }
      this.#keptFiles?.[Symbol.dispose]()
      // A scan that is under way still uses the workspace's descriptor.
      void Promise.all([this.#scanning, this.#readers]).then(() => {
        workspace.remove()
        this.#tree[Symbol.dispose]()
      })
      return exit
    })
  }

  get pid(): number {
    return this.sandboxed.child.pid
  }

  /** Sends SIGTERM to all the command's processes, then SIGKILL after `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    await this.sandboxed.stop(graceMs)
    await this.exited
  }

  /** The files that would be lost if the command stopped now. Undefined after its exit. */
  async findWritten(): Promise<Written | undefined> {
    if (this.sandboxed.child.hasExited) return undefined
    const finding = this.#search()
    this.#readers = Promise.allSettled([this.#readers, finding])
    return finding
  }

  /** Undefined unless the command runs, and has used most of `diskMb`. */
  async findNearlyFullDisk(): Promise<DiskUse | undefined> {
    if (this.sandboxed.child.hasExited) return undefined
    if ((this.#polledUse?.share ?? 0) >= nearlyFullShare) return this.#polledUse
    const finding = findNearlyFullLimit(this.#dirs, this.#options.diskMb, this.#options.cwd)
    this.#readers = Promise.allSettled([this.#readers, finding]).then(() => undefined)
    return finding
  }

  /** Keeps the command's files until the result is disposed of. Undefined after its exit. */
  holdFiles(): HeldFiles | undefined {
    if (this.sandboxed.child.hasExited) return undefined
    if (this.workspace.hold !== undefined) return this.workspace.hold()
    const released = Promise.withResolvers<void>()
    const files = new HeldFiles(this.#dirs, this.#options.cwd ?? '.', released.resolve)
    this.#readers = Promise.allSettled([this.#readers, released.promise])
    return files
  }

  /** The beginning and the end of what the command wrote to both streams. */
  output(): string {
    const bytes = withoutPreloadFrames(this.#excerpt.bytes())
    return Bun.stripANSI(new TextDecoder().decode(bytes)).trim()
  }

  /** Adds a line of fnd's own to the command's output. */
  note(text: string): void {
    void this.#receive('stderr', Buffer.from(`fnd: ${text}\n`))
  }

  /** Like `note`, but the line is not repeated in the error of a failed start. */
  log(text: string): void {
    void this.#options.onOutput('stderr', Buffer.from(`fnd: ${text}\n`))
  }

  /** The error for a start that ended with the command's exit. */
  async exitError(): Promise<FndError> {
    const { code, signal, outOfMemory, nodeMemory } = await this.exited
    const status = signal ?? `exit code ${code}`
    const more = code === null ? {} : { exit_code: code }
    if (nodeMemory !== undefined) return this.error('node-memory', nodeMemory, more)
    if (outOfMemory) return this.error('out-of-memory', 'out of memory', more)
    if (this.#isOverDisk || /ENOSPC|No space left/.test(this.output())) {
      return this.error('disk-full', `it wrote more than ${this.#options.diskMb} MiB`, more)
    }
    return this.error(code === 127 ? 'command-not-found' : 'exit', status, more)
  }

  error(cause: StartFailure['cause'], why: string, more: Partial<StartFailure> = {}): FndError {
    const output = this.output()
    const isLate = ['not-listening', 'other-port', 'no-response'].includes(cause)
    return new FndError(isLate ? 'init-timeout' : 'init-failed', {
      detail: output === '' ? why : `${why}: ${output}`,
      failure: { cause, reason: why, output, ...more },
    })
  }

  #receive(...[stream, chunk]: Parameters<OutputReceiver>): void | Promise<void> {
    this.#excerpt.add(chunk)
    return this.#options.onOutput(stream, chunk)
  }

  #scanAfter(ms: number): void {
    const { isDiskPolled, onData } = this.#options
    const isNeeded = isDiskPolled || (onData !== undefined && this.database === undefined)
    if (!isNeeded || this.sandboxed.child.hasExited) return
    this.#timer = setTimeout(async () => {
      const startMs = performance.now()
      const startCpu = process.cpuUsage()
      this.#scanning = this.#scan()
      await this.#scanning
      // On a busy machine, most of the elapsed time is not the cost of the scan.
      const { user, system } = process.cpuUsage(startCpu)
      const costMs = Math.min(performance.now() - startMs, (user + system) / 1000)
      const restMs = Math.min(60_000, costMs * scanRestFactor)
      this.#restsUntilMs = performance.now() + Math.max(scanMsMin, restMs)
      if (!this.#tree.isUnchanged || (isDiskPolled && this.#mayOutgrowUnseen)) this.#resumeScans()
    }, ms)
  }

  #resumeScans(): void {
    if (this.#restsUntilMs === undefined) return
    this.#scanAfter(Math.max(writeSettleMs, this.#restsUntilMs - performance.now()))
    this.#restsUntilMs = undefined
  }

  get #watchedDirs(): WritableDir[] {
    return this.#dirs.filter(dir => !dir.isUnwatched)
  }

  #search(onDir: (path: string) => void = () => undefined): Promise<Written> {
    return findWritten(this.#watchedDirs, this.#options.cwd, { onDir })
  }

  async #scan(): Promise<void> {
    const { diskMb, isDiskPolled, onData, onDatabase, beforeRemoval } = this.#options
    const { bytes, holeBytes, largest, dataFile, database } = await this.#tree.scan(async () => {
      const dirs: string[] = []
      const written = await this.#search(path => {
        if (dirs.length <= watchedDirsMax) dirs.push(path)
      })
      return { ...written, dirs }
    })
    this.#mayOutgrowUnseen = bytes + holeBytes > diskMb * 2 ** 20
    this.database = database
    if (database !== undefined && beforeRemoval !== undefined && !this.sandboxed.child.hasExited)
      this.#keptFiles ??= onDatabase?.(this.#watchedDirs)
    const warning = dataFile === undefined ? undefined : onData?.(dataFile)
    if (warning !== undefined) this.note(warning)
    if (!isDiskPolled) return
    const share = bytes / (diskMb * 2 ** 20)
    this.#polledUse = { share, limitMb: diskMb, largest, stopsAtLimit: true }
    if (share <= 1) return
    if (this.#isOverDisk || this.sandboxed.child.hasExited) return
    this.#isOverDisk = true
    this.note(`stopping the instance, because it wrote more than ${diskMb} MiB; raise --disk`)
    // A fast writer never gets the warning, which would have named the file.
    if (largest !== undefined) this.note(`its largest file is ${largest.path}`)
    const { overDiskGraceMs } = this.#options
    if (overDiskGraceMs === 0) this.sandboxed.kill()
    else void this.sandboxed.stop(overDiskGraceMs)
  }
}
