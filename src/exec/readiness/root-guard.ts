/** Fails a start that responds to `GET /` with 5xx, if the version that it replaces does not. */
import { brokenRootText, isNotReadyStatus } from '../../model/services/start-failure.ts'
import type { FormerVersion } from '../driver.ts'

export type RootVerdict =
  { readonly do: 'accept' | 'wait' } | { readonly do: 'fail'; readonly reason: string }

/** An error that nothing explains may last for this share of the start timeout: 5 s by default. */
const errorShare = 1 / 12

export class RootGuard {
  readonly #former: FormerVersion
  readonly #timeoutMs: number
  readonly #deadlineMs: number
  /** Set once a 5xx has been seen while the former version worked. */
  #waitsUntilMs: number | undefined

  constructor(former: FormerVersion, timeoutMs: number, nowMs: number) {
    this.#former = former
    this.#timeoutMs = timeoutMs
    this.#deadlineMs = nowMs + timeoutMs
  }

  async judge(status: number, nowMs: number): Promise<RootVerdict> {
    if (status < 500) return { do: 'accept' }
    const isFirst = this.#waitsUntilMs === undefined
    if (isFirst || isNotReadyStatus(status) || this.#former.awaitsSiblings())
      this.#waitsUntilMs = nowMs + this.#timeoutMs * errorShare
    const isOver = nowMs >= Math.min(this.#waitsUntilMs ?? 0, this.#deadlineMs)
    if (!isFirst && !isOver) return { do: 'wait' }
    // The former version is asked again at the end, because a database may have gone meanwhile.
    const before = await this.#former.status()
    if (before === undefined || before >= 500) return { do: 'accept' }
    return isOver ? { do: 'fail', reason: brokenRootText(status, before) } : { do: 'wait' }
  }
}
