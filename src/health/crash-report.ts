/**
 * Reports that the previous process on this data directory did not stop cleanly. Each process keeps
 * a record there, which `crash-cause.ts` describes, and removes it when it stops.
 */
import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { contain } from '../base/faults.ts'
import { fsyncDirSync } from '../base/files/fsync.ts'
import type { Logger } from '../base/log.ts'
import { readBootId } from '../linux/boot-id.ts'
import { isSystemError } from '../linux/errors.ts'
import type { Warning } from '../model/warnings/health.ts'
import { type Crash, crashOf, outOfMemory } from './crash-cause.ts'

/** packaging/fnd.service appends to it. */
const fileName = 'current-run'
const reportedMs = 24 * 3_600_000
const messageLengthMax = 200
/** A second SIGINT or SIGTERM asks for an immediate exit. */
const requestedExitCodes = [0, 130, 143]

export class CrashReport implements Disposable {
  readonly #dataDir: string
  readonly #path: string
  readonly #log: Logger
  readonly #startedMs = Date.now()
  #crash: Crash | undefined

  /** The data directory must be locked until this is disposed of. */
  constructor(dataDir: string, log: Logger) {
    this.#dataDir = dataDir
    this.#path = join(dataDir, fileName)
    this.#log = log
    const bootId = readBootId() ?? ''
    const record = readIfPossible(this.#path)
    this.#change(() => {
      writeFileSync(this.#path, lineOf('started', `${process.pid} ${bootId}`), { flush: true })
      fsyncDirSync(dataDir)
    })
    process.on('exit', this.#onExit)
    if (record !== undefined)
      contain({ operation: 'reporting a crash' }, () => this.#report(crashOf(record, bootId)))
  }

  /** Call it before the process exits because of this error. */
  recordFatal(cause: unknown): void {
    const [message = ''] = String(Object(cause).message ?? cause).split('\n')
    const line = lineOf('fatal', message.slice(0, messageLengthMax))
    this.#change(() => appendFileSync(this.#path, line))
  }

  warnings(): Warning[] {
    const crash = this.#crash
    if (crash === undefined || Date.now() - this.#startedMs > reportedMs) return []
    return [
      {
        code: 'fnd-crashed',
        message: this.#describe(crash),
        // The webhook reports each subject once, and must not take a new crash for the last one.
        subject: new Date(this.#startedMs).toISOString(),
        hint: 'read the logs of fnd and the kernel before that time; this warning ends after a day or with a restart',
        expected: true,
      },
    ]
  }

  [Symbol.dispose](): void {
    process.off('exit', this.#onExit)
    this.#change(() => {
      rmSync(this.#path, { force: true })
      fsyncDirSync(this.#dataDir)
    })
  }

  async #report(crash: Crash): Promise<void> {
    this.#crash = crash
    if (crash.killed !== undefined) {
      const { wasKilledForMemory } = await import('./kernel-log.ts')
      if (await wasKilledForMemory(crash.killed.pid, crash.killed.startedMs))
        this.#crash = { ...crash, cause: outOfMemory }
    }
    this.#log.warn(this.#describe(this.#crash))
  }

  #describe({ atMs, cause }: Crash): string {
    const time = new Date(atMs ?? this.#startedMs).toISOString().replace(/\.\d+/, '')
    return `fnd crashed ${atMs === undefined ? 'before its start at' : 'at'} ${time}: ${cause}`
  }

  readonly #onExit = (code: number): void => {
    if (requestedExitCodes.includes(code)) this[Symbol.dispose]()
    else this.#change(() => appendFileSync(this.#path, lineOf('exit', String(code))))
  }

  /** A full or failing disk must prevent neither a start nor a stop. */
  #change(write: () => void): void {
    try {
      write()
    } catch (err) {
      if (!isSystemError(err)) throw err
      this.#log.warn({ err }, 'cannot record this run, so the next report of a crash may be wrong')
    }
  }
}

function lineOf(kind: string, text: string): string {
  return `${kind} ${Math.floor(Date.now() / 1000)} ${text}\n`
}

function readIfPossible(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8')
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
