/** The jobs of one deploy. Each runs in its step, or earlier if something may wait for it. */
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
  /** The jobs that have begun at least once. */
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

  /** Whether a further job may begin: none is running, or each has been for a long time. */
  get areAllSlow(): boolean {
    return this.#runs.values().every(({ startedMs }) => performance.now() - startedMs >= slowJobMs)
  }

  /** Resolves when the job has succeeded. Throws `CliError` if it fails. */
  async run(name: string): Promise<void> {
    await this.#runs.get(name)?.ended
    while (!this.finished.has(name)) {
      if (this.begun.has(name)) await Promise.all(this.#runs.values().map(({ ended }) => ended))
      await this.start(name)
    }
  }

  /** Beside another job, a failure is not final: this one may need what the other has yet to do. */
  start(name: string): Promise<void> {
    const { terminal } = this.#session
    const others = this.running.join(' and ')
    const { signal } = this.#disposed
    const ended = runJob(this.#session, this.#whole, { name, beside: others, signal })
      .then(() => void this.finished.add(name))
      .catch((error: Error) => {
        if (others === '' || signal.aborted) throw error
        terminal.note(`${error.message}; it runs again after ${others}`)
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
