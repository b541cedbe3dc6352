/** The waits of one start, which share a deadline and end when the process exits. */
import { FndError } from '../../base/errors.ts'
import type { ServiceProcess } from '../service/service-process.ts'

export class StartWait {
  readonly process: ServiceProcess
  readonly signal: AbortSignal
  /** A text such as "within 60 s". */
  readonly within: string
  #deadlineMs: number
  readonly #deadlineMsMax: number

  constructor(process: ServiceProcess, timeoutMs: number, signal: AbortSignal) {
    this.process = process
    this.signal = signal
    this.within = `within ${timeoutMs / 1000} s`
    this.#deadlineMs = performance.now() + timeoutMs
    this.#deadlineMsMax = this.#deadlineMs + timeoutMs
  }

  get leftMs(): number {
    return Math.max(0, this.#deadlineMs - performance.now())
  }

  /** Gives back time that was lost through no fault of the service, up to a second timeout. */
  extend(ms: number): void {
    this.#deadlineMs = Math.min(this.#deadlineMs + ms, this.#deadlineMsMax)
  }

  /** Rejects with `FndError` if the process has exited, or the start was cancelled. */
  async checkAlive(): Promise<void> {
    if (this.process.sandboxed.child.hasExited) throw await this.process.exitError()
    if (this.signal.aborted)
      throw new FndError('init-failed', { detail: 'the start was cancelled' })
  }

  /** False after `limitMs`, or else at the deadline. Rejects like `checkAlive`. */
  async poll(isMet: () => Promise<boolean>, everyMs: number, limitMs?: number): Promise<boolean> {
    const untilMs = limitMs === undefined ? undefined : performance.now() + limitMs
    for (; !(await isMet()); await Bun.sleep(everyMs)) {
      await this.checkAlive()
      if (performance.now() >= (untilMs ?? this.#deadlineMs)) return false
    }
    return true
  }
}
