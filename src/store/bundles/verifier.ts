/** Decides how much of a bundle to check and in which thread, and has damage repaired. */
import { FndError } from '../../base/errors.ts'
import { joinOrRun } from '../../base/serial.ts'
import type { DamagedFiles } from '../damaged-files.ts'
import type { CheckThreads } from '../disk/check-threads.ts'
import { type Effort, TooLarge } from './compare.ts'
import { type Findings, inspectBundle, isClean, TooManyFiles } from './inspect.ts'

export interface VerifierDeps {
  readonly dir: string
  readonly damaged: DamagedFiles
  readonly threads: CheckThreads
  readonly exists: (hash: string) => boolean
  /** Checks the bundle in full, repairs it from local files if possible, and updates `damaged`. */
  readonly repair: (hash: string) => Promise<void>
}

/** A start waits for the first check of a bundle with many files. Later checks follow a start. */
const recheckAfterMs = 5000
const recheckEveryMs = 60_000

export class Verifier implements AsyncDisposable {
  readonly #deps: VerifierDeps
  /** When the last check of each bundle passed, or the next one was scheduled. */
  readonly #passedMs = new Map<string, number>()
  readonly #checks = new Map<string, Promise<void>>()
  readonly #repairs = new Map<string, Promise<void>>()
  #isClosed = false

  constructor(deps: VerifierDeps) {
    this.#deps = deps
    // Trees share objects, so others may have the same damage.
    deps.damaged.onChange(() => this.#passedMs.clear())
  }

  /** Resolves when `damaged` is up to date. Rejects with `FndError` if the check cannot be made. */
  async verify(hash: string, effort: Effort = {}): Promise<void> {
    if (!this.#deps.exists(hash)) return
    if (effort.isFull) return this.#check(hash, effort)
    const damage = this.#deps.damaged.get(hash)
    if (damage !== undefined && !damage.canRun) return this.#repairs.get(hash)
    if (!this.#passesBriefly(hash, damage !== undefined)) await this.#checkOnce(hash)
  }

  passed(): string[] {
    return [...this.#passedMs.keys()]
  }

  markPassed(hash: string): void {
    this.#passedMs.set(hash, performance.now())
  }

  forget(hash: string): void {
    this.#passedMs.delete(hash)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    await Promise.allSettled(this.#repairs.values())
  }

  #passesBriefly(hash: string, isTarDamaged: boolean): boolean {
    try {
      const findings = inspectBundle(this.#deps.dir, hash, { isBrief: true })
      return isClean(isTarDamaged ? { ...findings, originals: [] } : findings)
    } catch (cause) {
      if (cause instanceof TooManyFiles) return this.#hasPassed(hash)
      if (cause instanceof TooLarge) return isTarDamaged
      throw asStoreError(cause)
    }
  }

  #hasPassed(hash: string): boolean {
    const passedMs = this.#passedMs.get(hash)
    if (passedMs === undefined) return false
    if (performance.now() - passedMs >= recheckEveryMs) {
      this.markPassed(hash)
      // If this check cannot be made, the next start waits for one and reports the error.
      const recheck = () => this.#checkOnce(hash).catch(() => this.forget(hash))
      setTimeout(recheck, recheckAfterMs).unref()
    }
    return true
  }

  #checkOnce(hash: string): Promise<void> {
    return joinOrRun(this.#checks, hash, () => this.#check(hash, {}))
  }

  async #check(hash: string, effort: Effort): Promise<void> {
    const { dir, threads, damaged, exists, repair } = this.#deps
    const findings: Findings = await threads.inspect(dir, hash, effort)
    if (this.#isClosed) throw new FndError('shutting-down')
    if (!exists(hash)) return
    if (isClean(findings) && !damaged.has(hash)) return this.markPassed(hash)
    await joinOrRun(this.#repairs, hash, () => repair(hash)).catch(cause => {
      throw asStoreError(cause)
    })
  }
}

function asStoreError(cause: unknown): unknown {
  if (cause instanceof FndError || Object(cause).syscall === undefined) return cause
  const message = "Cannot check a bundle's files"
  return new FndError('store-failed', { message, detail: (cause as Error).message, cause })
}
