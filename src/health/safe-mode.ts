/**
 * A node that keeps crashing soon after its start holds back all work of apps for a while, so that
 * the operator can reach the admin API and remove the cause.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../base/errors.ts'
import { contain, notifyAll } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import type { ReadyCheck, Warning } from '../model/warnings/health.ts'

/** A run that ends sooner than this without a shutdown counts as a crash at the start. */
const stableMs = 10_000
const crashesMin = 5
const lastsMs = 120_000

const effect = 'it runs no services, functions, workers, queued calls or Redis'

const fileName = 'unfinished-starts'

/**
 * Notes a start before the store opens, without counting it yet. Returns whether the previous one
 * did not finish. The data directory must be locked.
 */
export function noteStart(dataDir: string): boolean {
  const path = join(dataDir, fileName)
  if (existsSync(path)) return true
  try {
    writeFileSync(path, '')
  } catch {
    // `SafeMode` warns when it fails to write the same file.
  }
  return false
}

export class SafeMode implements Disposable {
  /** Counts the starts since the node last ran for `stableMs`, took a change, or stopped. */
  readonly #path: string
  readonly #log: Logger
  readonly #listeners: (() => void)[] = []
  #warning: Warning | undefined
  #timer: Timer | undefined
  #isForgotten = false

  /** The data directory must be locked. */
  constructor({ dataDir, safeMode }: Pick<Config, 'dataDir' | 'safeMode'>, log: Logger) {
    this.#path = join(dataDir, fileName)
    this.#log = log
    const crashes = this.#countStart()
    if (safeMode === 'on') {
      this.#begin('FND_SAFE_MODE is on', 'remove the variable and restart the node')
    } else if (safeMode === 'auto' && crashes >= crashesMin) {
      const until = new Date(Date.now() + lastsMs).toISOString()
      this.#begin(
        `it crashed ${crashes} times in a row soon after its start`,
        'read the log before the crashes, and remove or change what was deployed last (deploy ' +
          `with --no-check). Safe mode ends at ${until} or with a restart; FND_SAFE_MODE=on keeps it`,
      )
      this.#timer = setTimeout(() => this.#end(), lastsMs).unref()
    } else this.#awaitStable()
  }

  get isOn(): boolean {
    return this.#warning !== undefined
  }

  onEnd(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** An operator has made a change through this node, so this start came far enough. */
  onOperatorChange(): void {
    if (!this.#isForgotten) this.#forgetStarts()
  }

  throwIfOn(): void {
    if (this.isOn) throw new FndError('safe-mode')
  }

  warnings(): Warning[] {
    return this.#warning === undefined ? [] : [this.#warning]
  }

  readyChecks(): ReadyCheck[] {
    return this.isOn ? [{ name: 'safe-mode', ok: false, reason: 'the node is in safe mode' }] : []
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer)
    this.#forgetStarts()
  }

  #begin(why: string, hint: string): void {
    const message = `the node is in safe mode, because ${why}; ${effect}`
    this.#warning = { code: 'safe-mode', message, hint }
    this.#log.error(`${message}; ${hint}`)
  }

  #end(): void {
    this.#warning = undefined
    this.#log.warn('safe mode has ended')
    this.#awaitStable()
    notifyAll(this.#listeners, { operation: 'ending safe mode' })
  }

  #awaitStable(): void {
    this.#timer = setTimeout(() => this.#forgetStarts(), stableMs).unref()
  }

  /** Returns the count before this start. A full or failing disk must not prevent the start. */
  #countStart(): number {
    let crashes = 0
    try {
      crashes = Number.parseInt(readFileSync(this.#path, { encoding: 'utf8', flag: 'a+' }), 10) || 0
      writeFileSync(this.#path, `${crashes + 1}\n`)
    } catch (err) {
      this.#log.warn({ err }, 'cannot count this start, so repeated crashes would go unnoticed')
    }
    return crashes
  }

  #forgetStarts(): void {
    this.#isForgotten = true
    contain({ operation: 'counting starts' }, () => rmSync(this.#path, { force: true }))
  }
}
