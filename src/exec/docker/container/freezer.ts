/** Pauses and resumes one container, also when the daemon leaves such a request unanswered. */

import type { Container as Handle } from 'dockerode'
import { FndError, ignoreOperational } from '../../../base/errors.ts'
import { every } from '../../../base/faults.ts'
import { Serial } from '../../../base/serial.ts'
import { systemClock } from '../../../base/time/clock.ts'
import { resolvesWithin } from '../../../base/time/wait.ts'
import { DockerError, type Engine, noResponseText } from '../daemon/engine.ts'
import { isUnavailable } from '../daemon/failures.ts'
import type { CgroupFreezer } from './cgroup-freezer.ts'

export interface FreezerTarget {
  readonly cgroup: Pick<CgroupFreezer, 'isThawed' | 'set' | 'freeze'>
  readonly engine: Pick<Engine, 'deadlineMsOf'>
  /** Rejects with `FndError` or `DockerError`. */
  request(act: (handle: Handle) => Promise<unknown>, timeoutMs: number): Promise<unknown>
  /** Undefined while the daemon does not respond. */
  isPausedNow(): Promise<boolean | undefined>
  /** Whether the container has exited, is being removed, or has been detached from this process. */
  isOver(): boolean
  remove(): Promise<void>
}

const responseMsMax = 5000
/** A stalled daemon executes pending requests when it recovers, so their results are awaited. */
const lateResponseMsMax = 600_000
const retryMs = 200
const refusalsMax = 3
/** How long the daemon gets to resume a container, before fnd thaws its cgroup. */
const thawAfterMs = 1000
/** A volume that is being written is frozen every few seconds, for much less than this. */
const longPauseMs = 250

/** The methods reject with `FndError`. */
export class Freezer {
  /** Also true while the result of a request is unknown. */
  isPaused = false
  /**
   * Runs pauses and starts of commands one at a time. Docker deadlocks if a container is paused
   * while a command starts in it.
   */
  readonly lock = new Serial()
  /** Receives the reason why the container stays frozen, and undefined once it runs again. */
  onOutage: ((reason: string | undefined) => void) | undefined
  readonly #target: FreezerTarget
  readonly #isDisposable: boolean
  /** Set until the daemon has confirmed that a container that is not disposable runs again. */
  #resuming: Promise<void> | undefined
  #thawAtMs = 0
  #isStuck = false
  #pausedSinceMs: number | undefined
  #longPauses = 0

  constructor(target: FreezerTarget, isDisposable: boolean) {
    this.#target = target
    this.#isDisposable = isDisposable
  }

  /** Counts the pauses that could make a command fail, including one that has not ended. */
  get longPauses(): number {
    const pausedMs = performance.now() - (this.#pausedSinceMs ?? Infinity)
    return this.#longPauses + (pausedMs > longPauseMs ? 1 : 0)
  }

  /**
   * A request without a response may take effect at any time. A disposable container is then
   * removed, and any other is resumed as soon as the daemon responds again.
   */
  async pause(): Promise<void> {
    // A late resume would let the container write during a snapshot.
    if (this.#resuming !== undefined) throw this.#noResponse()
    const pausing = this.lock.run(async () => {
      this.#pausedSinceMs ??= performance.now()
      await this.#change(handle => handle.pause())
      // The flag is set under the lock, because a start that is waiting for the lock reads it next.
      this.isPaused = true
    })
    try {
      if (!(await resolvesWithin(systemClock, pausing, this.#deadlineMs))) throw this.#noResponse()
    } catch (cause) {
      if (!isUnavailable(cause)) {
        this.#endPause()
        throw cause
      }
      if (this.#isDisposable) void this.#target.remove()
      else void this.#resumeAfter(pausing)
      throw cause
    }
  }

  /**
   * Freezes the cgroup without the daemon, whose two requests take longer than a frequent snapshot.
   * Resolves with undefined if that is impossible. Nothing starts in the container meanwhile.
   */
  freezeDirectly(): Promise<AsyncDisposable | undefined> {
    const { cgroup } = this.#target
    const frozen = Promise.withResolvers<AsyncDisposable | undefined>()
    // A start that waits for a stalled daemon may hold the lock, and only `pause` gives up then.
    if (this.lock.isBusy) return Promise.resolve(undefined)
    const freezing = this.lock.run(async () => {
      if (this.isPaused || !cgroup.isThawed || !(await cgroup.freeze())) return
      this.#pausedSinceMs = performance.now()
      await new Promise<void>(unlock => {
        const thaw = async (): Promise<void> => {
          cgroup.set('thawed')
          this.#endPause()
          unlock()
        }
        frozen.resolve({ [Symbol.asyncDispose]: thaw })
      })
    })
    return Promise.race([frozen.promise, freezing.then(() => undefined)])
  }

  /** Ends a direct freeze that an earlier process of fnd has left. The daemon is unaware. */
  thawLeftover(): void {
    const { cgroup } = this.#target
    if (!cgroup.isThawed) cgroup.set('thawed')
  }

  async resume(): Promise<void> {
    if (this.#isDisposable) {
      await this.#change(handle => handle.unpause())
      this.isPaused = false
      this.#endPause()
    } else if (!(await resolvesWithin(systemClock, this.#resumeAfter(), this.#deadlineMs))) {
      throw this.#noResponse()
    }
  }

  /** Like `resume`, for a caller that can do nothing about a failure. */
  async thaw(): Promise<void> {
    await this.resume().catch(cause =>
      this.#isDisposable ? this.#target.remove() : ignoreOperational(cause),
    )
  }

  #resumeAfter(pausing?: Promise<void>): Promise<void> {
    this.isPaused = true
    this.#resuming ??= this.#resumeWithWatchdog(pausing).finally(() => {
      this.#resuming = undefined
      this.#endPause()
    })
    return this.#resuming
  }

  /**
   * A `docker exec` that starts during the pause is frozen while the daemon holds a lock for it,
   * and the daemon then never executes the resume. Only thawing the cgroup ends that deadlock.
   */
  async #resumeWithWatchdog(pausing: Promise<void> | undefined): Promise<void> {
    const { cgroup } = this.#target
    const startMs = performance.now()
    this.#thawAtMs = startMs + thawAfterMs
    using _ = every(systemClock, 'thawing a container', retryMs, () => {
      const nowMs = performance.now()
      if (nowMs < this.#thawAtMs) return
      const isThawed = cgroup.isThawed || cgroup.set('thawed')
      this.#reportStuck(!isThawed && nowMs - startMs >= this.#deadlineMs)
    })
    try {
      await Promise.allSettled([pausing])
      await this.#resumeUntilRunning()
    } finally {
      this.#reportStuck(false)
    }
  }

  async #resumeUntilRunning(): Promise<void> {
    const { cgroup } = this.#target
    let refusals = 0
    let patienceMs = thawAfterMs
    while (!this.#target.isOver()) {
      try {
        await this.#change(handle => handle.unpause())
        this.isPaused = false
        return
      } catch (cause) {
        ignoreOperational(cause)
        const isPaused = await this.#target.isPausedNow()
        this.isPaused = isPaused ?? true
        if (!this.isPaused) return
        const isRefused = isPaused === true && !isUnavailable(cause)
        // runc refuses to resume a thawed cgroup, and the daemon then still counts it as paused.
        if (isRefused && cgroup.isThawed && cgroup.set('frozen')) {
          // A daemon that is only slow must get its resume done before the next thaw.
          patienceMs *= 2
          this.#thawAtMs = performance.now() + patienceMs
          continue
        }
        if (isRefused) refusals += 1
      }
      // The container would stay frozen for good, and could not even handle its stop signal.
      if (refusals === refusalsMax) return void this.#target.remove()
      await Bun.sleep(retryMs)
    }
  }

  #endPause(): void {
    this.#longPauses = this.longPauses
    this.#pausedSinceMs = undefined
  }

  #reportStuck(isStuck: boolean): void {
    if (isStuck === this.#isStuck) return
    this.#isStuck = isStuck
    this.onOutage?.(isStuck ? 'it is frozen, and the Docker daemon does not resume it' : undefined)
  }

  async #change(act: (handle: Handle) => Promise<unknown>): Promise<void> {
    try {
      await this.#target.request(act, this.#isDisposable ? responseMsMax : lateResponseMsMax)
    } catch (cause) {
      if (!(cause instanceof DockerError)) throw cause
      throw new FndError('container-refused', { detail: cause.message, cause })
    }
  }

  get #deadlineMs(): number {
    return this.#target.engine.deadlineMsOf(responseMsMax)
  }

  #noResponse(): FndError {
    return new FndError('docker-unavailable', { detail: noResponseText(this.#deadlineMs) })
  }
}
