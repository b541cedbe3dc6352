/**
 * Tells the server when a deploy begins and how it ends, so that only a success saves a release,
 * and a rollback after a failure leaves the last good one alone. The beginning is reported ahead,
 * because a command that is killed can report nothing.
 */

import { CliError } from '../../base/cli-error.ts'
import { newIdSource } from '../../base/ids/random-ids.ts'
import type { Session } from '../session.ts'
import { noteUnreportedFailure, takeUnreportedFailure } from './unreported-failure.ts'

/** A report must not hold up the deploy, or its error, for long. */
const reportTimeoutMs = 5000

interface Attempt {
  /** Undefined if any function of the app may be concerned. */
  readonly functions: string[] | undefined
  /** The client chooses it, because the server may take a report whose response is lost. */
  readonly id: string
  /** Whether the server may have taken a report. */
  mayBeStored?: boolean
  /** Why the last report has failed, if the user should know. */
  problem?: string | undefined
}

interface Flags {
  readonly app?: string
  readonly name?: string
  readonly rollbackOnFailure?: boolean
  /** The name of the app comes from a path that does not exist. */
  readonly isGuessed?: boolean
}

export class DeployAttempts {
  /** Whether the command has begun to change an app. */
  hasBegunStoring = false
  readonly #session: Session
  readonly #flags: Flags
  /** By the name of the app. */
  readonly #open = new Map<string, Attempt>()
  readonly #ids = newIdSource()
  #hasBegun = false

  constructor(session: Session, flags: Flags) {
    this.#session = session
    this.#flags = flags
  }

  /** Call this as soon as the app is known. A repeated call does nothing. */
  async begin(app: string, functions?: readonly string[]): Promise<void> {
    if (app === '' || this.#open.has(app)) return
    const attempt: Attempt = { id: this.#ids.next(), functions: functions && [...functions] }
    this.#hasBegun = true
    takeUnreportedFailure(this.#session)
    this.#open.set(app, attempt)
    await this.#report(app, attempt)
  }

  /** The ID that the deploy's lock must have, which connects the attempt with its changes. */
  idOf(app: string): string | undefined {
    const attempt = this.#open.get(app)
    return attempt?.mayBeStored ? attempt.id : undefined
  }

  /** Reports the failure of `work` for all apps that have begun, and passes its error on. */
  async watch<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work()
    } catch (error) {
      const { app, name, rollbackOnFailure, isGuessed } = this.#flags
      if (rollbackOnFailure && !this.hasBegunStoring && this.#open.size > 0)
        this.#session.terminal.note(
          'this deploy has changed nothing, so there is nothing to roll back',
        )
      const functions = name === undefined ? undefined : [name]
      if (!this.#hasBegun && app) this.#open.set(app, { id: this.#ids.next(), functions })
      await Promise.all(Array.from(this.#open, entry => this.#fail(...entry)))
      const isReported = this.#open.values().some(one => one.mayBeStored)
      if (!this.hasBegunStoring && (!isReported || isGuessed)) noteUnreportedFailure(this.#session)
      this.#open.clear()
      throw error
    }
  }

  /** Ends the attempts of all apps, or of one, which saves a release if the lock is held. */
  async end(apps = [...this.#open.keys()]): Promise<void> {
    const { client, terminal } = this.#session
    for (const app of apps) {
      const id = this.idOf(app)
      this.#open.delete(app)
      if (id === undefined) continue
      const problem = await problemOf(async signal =>
        client.read(
          await client.open('DELETE /fnd/v1/deploy-attempts/:app/:id', { app, id, signal }),
        ),
      )
      if (problem !== undefined)
        terminal.note(
          `warning: ${app} may not have saved this deploy as a release: ${problem.message}`,
        )
    }
  }

  async #fail(app: string, attempt: Attempt): Promise<void> {
    const wasReported = attempt.mayBeStored && attempt.problem === undefined
    await this.#report(app, attempt)
    if (wasReported || attempt.problem === undefined) return
    this.#session.terminal.note(
      `warning: this failure is not recorded, so a rollback of ${app} may undo the deploy ` +
        `before it: ${attempt.problem}`,
    )
  }

  async #report(app: string, attempt: Attempt): Promise<void> {
    const body = {
      id: attempt.id,
      fns: attempt.functions,
      rolls_back: this.#flags.rollbackOnFailure,
    }
    const problem = await problemOf(async signal => {
      const { client } = this.#session
      const input = { app, body, signal }
      await client.read(await client.open('POST /fnd/v1/deploy-attempts/:app', input))
    })
    // With a problem of another kind, such as a missing right, a rollback would fail as well.
    // A server that the client has refused got no deploy at all.
    const isWorthWarning = problem?.reason === 'failed' && this.#session.client.clusterVersion > 0
    attempt.problem = isWorthWarning ? problem.message : undefined
    attempt.mayBeStored ||= problem === undefined || attempt.problem !== undefined
  }
}

async function problemOf(
  send: (signal: AbortSignal) => Promise<unknown>,
): Promise<CliError | undefined> {
  const signal = AbortSignal.timeout(reportTimeoutMs)
  try {
    await send(signal)
    return undefined
  } catch (error) {
    if (error instanceof CliError) return error
    if (!signal.aborted) throw error
    return new CliError('failed', 'the server did not respond in time')
  }
}
