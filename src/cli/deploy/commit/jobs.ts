/** The jobs of one deploy. Each runs in its step, or earlier if something may wait for it. */
import type { CliError } from '../../../base/cli-error.ts'
import type { Session } from '../../session.ts'
import type { DeployRequest } from '../types.ts'
import { runJob } from './release-command.ts'

/** A job that runs for longer may be waiting for a service or a job of a later step. */
const slowJobMs = 30_000

interface Run {
  readonly startedMs: number
  readonly ended: Promise<void>
}

export class Jobs implements Disposable {
  readonly finished = new Set<string>()
  /** The jobs that must not begin early: they have run, are running, or wait for a retry. */
  readonly begun = new Set<string>()
  readonly #session: Session
  readonly #whole: DeployRequest
  readonly #runs = new Map<string, Run>()
  readonly #disposed = new AbortController()

  constructor(session: Session, whole: DeployRequest) {
    this.#session = session
    this.#whole = whole
  }

  get running(): string[] {
    return [...this.#runs.keys()]
  }

  /** Whether a further job may begin: no job is running, or all have run for `slowJobMs`. */
  get areAllSlow(): boolean {
    return this.#runs.values().every(({ startedMs }) => performance.now() - startedMs >= slowJobMs)
  }

  /** Resolves when the job has succeeded. Throws `CliError` if it fails. */
  async run(name: string): Promise<void> {
    await this.#runs.get(name)?.ended
    if (!this.finished.has(name)) await this.start(name, { isEarly: false })
  }

  /** An early job that fails beside another is retried, since it may need what that one does. */
  start(name: string, { isEarly = true } = {}): Promise<void> {
    const othersEnded = Promise.allSettled(this.#runs.values().map(({ ended }) => ended))
    const { terminal } = this.#session
    const others = this.running.join(' and ')
    const { signal } = this.#disposed
    const ended = runJob(this.#session, this.#whole, { name, beside: others, signal })
      .then(() => void this.finished.add(name))
      .catch((error: CliError) => {
        // After a lost connection the job may have succeeded, or may still be running.
        if (!isEarly || others === '' || error.code !== 'exit') throw error
        terminal.note(`${error.message}; it runs again after ${others}`)
        void othersEnded.then(() => this.#runs.has(name) || this.begun.delete(name))
      })
      .finally(() => this.#runs.delete(name))
    this.begun.add(name)
    this.#runs.set(name, { startedMs: performance.now(), ended })
    return ended
  }

  /** Stops following the jobs of a failed deploy. The server lets them finish. */
  [Symbol.dispose](): void {
    const hint = `stop it with: fnd abort ${this.#whole.body.name}`
    for (const job of this.running)
      this.#session.terminal.note(`${job} may still be running; ${hint}`)
    this.#disposed.abort()
  }
}
