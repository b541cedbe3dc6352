/**
 * Stops instances in three steps: wait for work that outlasts its response, send SIGTERM, send
 * SIGKILL. The pool has already freed their memory, so a start cuts these steps short if the node
 * would overflow. For a service that holds state, the start waits instead.
 */

import { systemClock } from '../../base/time/clock.ts'
import { pollUntil, withTimeout } from '../../base/time/wait.ts'
import { stopTimeoutMsOf } from '../../model/settings/settings.ts'
import type { RunningInstance } from '../calls/active-call.ts'
import type { FnSpec, Instance } from '../driver.ts'
import { memoryLimitMbOf } from '../driver.ts'
import type { CutOff } from '../observers.ts'
import { type Purpose, policyOf } from '../policy.ts'
import { chooseToHurry } from '../pool/eviction.ts'

/** Time between SIGTERM and SIGKILL for an instance that failed, or has to make way. */
export const shortGraceMs = 500
/** The most that instances get after fnd's own drain timeout. systemd allows for this much. */
export const lastGraceMsMax = 10_000
/** The time for `waitUntil` work, as on Cloudflare. A longer timeout extends it. */
const backgroundMsMin = 30_000
const backgroundPollMs = 20
/** A timer may fire slightly early. */
const timerSlackMs = 10
/** The longest that a start waits for memory: stops never finish while a Docker daemon hangs. */
const memoryWaitMs = 2000

type Cause = CutOff['cause'] | 'failure'

export interface StopRequest {
  readonly running: RunningInstance
  readonly instance: Instance
  /** The function's current spec; its limits may have changed since the instance started. */
  readonly spec: FnSpec
  /** Settles when no pause or resume is under way. */
  readonly settled: Promise<void>
  readonly onCutOff: (cutOff: CutOff) => void
}

/** The grace period of a process that has failed. `usualMs` applies unless it holds state. */
export function failureGraceMsOf(spec: FnSpec, purpose: Purpose, usualMs = 0): number {
  return policyOf(spec, purpose).alwaysStopsGracefully ? stopTimeoutMsOf(spec) : usualMs
}

/** The most that these instances add to a shutdown, if they have to stop one after the other. */
export function extraStopMsOf(specs: readonly FnSpec[]): number {
  return specs.reduce((sum, spec) => sum + failureGraceMsOf(spec, 'instance'), 0)
}

export class Stops {
  /** Oldest first. */
  readonly #all = new Map<RunningInstance, Stop>()

  /** Resolves once the instance is cleaned up. A second request joins the first. */
  stop(request: StopRequest): Promise<void> {
    const { running } = request
    const known = this.#all.get(running)
    if (known !== undefined) return known.done
    const stop = new Stop(request)
    this.#all.set(running, stop)
    return stop.done.finally(() => this.#all.delete(running))
  }

  /** Ends all `waitUntil` work now, and leaves each instance at most `graceMs`. */
  hurryAll(graceMs: number, cause: Cause = 'shutdown'): void {
    for (const stop of this.#all.values()) stop.hurry(graceMs, cause)
  }

  /**
   * Hurries stops, except those of instances that hold state. `memory/relief.ts` ends such
   * instances when there is no time left.
   */
  hurryForMemory(stops: Iterable<Stop> = this.#all.values()): void {
    for (const stop of stops) if (!stop.isEndedLast) stop.hurry(shortGraceMs, 'memory')
  }

  /**
   * Waits for the stops that a start depends on. `roomMb` is the memory that stopping instances may
   * still use beside the new one.
   */
  async makeWayFor({ fnId, volume }: FnSpec, roomMb: number): Promise<void> {
    if (this.#all.size === 0) return
    const all = [...this.#all.values()]
    const mayOverflow = all.reduce((sum, { spec }) => sum + memoryLimitMbOf(spec), 0) > roomMb
    const inTheWay = mayOverflow ? chooseToHurry(all, roomMb) : []
    this.hurryForMemory(inTheWay)
    const stopsMs = inTheWay.map(stop => (stop.isEndedLast ? stopTimeoutMsOf(stop.spec) : 0))
    // A predecessor may be saving what the new instance will load.
    const own = all.filter(stop => stop.spec.fnId === fnId && !stop.hasBackgroundWork)
    const allDone = (stops: Stop[]) => Promise.all(stops.map(({ done }) => done))
    await Promise.all([
      withTimeout(systemClock, allDone(inTheWay), Math.max(0, ...stopsMs) + memoryWaitMs),
      withTimeout(systemClock, allDone(own), shortGraceMs),
      // With a volume, the old and the new instance would write to the same files.
      volume && allDone(all.filter(stop => stop.spec.fnId === fnId)),
    ])
  }
}

class Stop {
  readonly spec: FnSpec
  readonly done: Promise<void>
  readonly #request: StopRequest
  #cause: Cause = 'limit'
  #graceMs: number
  #hasExited = false
  /** When SIGTERM was sent. */
  #signalledMs: number | undefined
  #timer: ReturnType<typeof setTimeout> | undefined

  constructor(request: StopRequest) {
    this.#request = request
    this.spec = request.spec
    this.#graceMs = stopTimeoutMsOf(request.spec)
    void request.instance.exited.then(() => {
      this.#hasExited = true
    })
    this.done = this.#run()
  }

  get isEndedLast(): boolean {
    return policyOf(this.spec, 'instance').isEndedLast
  }

  get isHurried(): boolean {
    return this.#cause !== 'limit'
  }

  get hasBackgroundWork(): boolean {
    return this.#backgroundTasks > 0 && this.#signalledMs === undefined
  }

  get #backgroundTasks(): number {
    return this.#hasExited ? 0 : (this.#request.instance.tickets?.backgroundTasks ?? 0)
  }

  usedMb(): number {
    const bytes = this.#hasExited ? 0 : this.#request.instance.memoryBytes()
    return bytes === undefined ? this.spec.memoryMb : bytes / 2 ** 20
  }

  /** Leaves the instance at most `graceMs` from now. */
  hurry(graceMs: number, cause: Cause): void {
    if (policyOf(this.spec, 'instance').alwaysStopsGracefully) return
    const passedMs = this.#signalledMs === undefined ? 0 : performance.now() - this.#signalledMs
    const isShorter = passedMs + graceMs < this.#graceMs
    if (isShorter) this.#graceMs = passedMs + graceMs
    if (isShorter || (this.#signalledMs === undefined && !this.isHurried)) this.#cause = cause
    if (isShorter && this.#signalledMs !== undefined) this.#killAfter(graceMs)
  }

  async #run(): Promise<void> {
    const { running, instance, settled } = this.#request
    await settled
    if (this.hasBackgroundWork) await this.#waitForBackgroundWork()
    // Without a handler of the function's own, only a blocked event loop delays the exit.
    const isStuck = instance.tickets?.exitsOnSigterm === true
    if (running.isUnfit || isStuck) this.hurry(shortGraceMs, 'failure')
    // A server that stops gracefully waits for its connections.
    running.client?.retireConnections?.()
    this.#signalledMs = performance.now()
    // An instance that always stops gracefully gets no timer here. Its timeout begins when it
    // really gets the signal, which a slow Docker daemon delays.
    const { alwaysStopsGracefully } = policyOf(this.spec, 'instance')
    if (!alwaysStopsGracefully) this.#killAfter(this.#graceMs)
    await instance.stop(this.#graceMs)
    const isOverdue = performance.now() - this.#signalledMs >= this.#graceMs - timerSlackMs
    if (alwaysStopsGracefully && isOverdue && (await instance.exited).code !== 0)
      this.#report(this.#graceMs)
    this.#hasExited = true
    clearTimeout(this.#timer)
  }

  async #waitForBackgroundWork(): Promise<void> {
    const startMs = performance.now()
    const timeoutMs = Math.max(backgroundMsMin, this.#graceMs, this.spec.timeoutMs)
    const isOver = () => !this.hasBackgroundWork || this.isHurried
    await pollUntil(systemClock, isOver, { pollMs: backgroundPollMs, timeoutMs })
    const tasks = this.#backgroundTasks
    const afterMs = performance.now() - startMs
    if (tasks > 0) this.#report(afterMs, tasks)
  }

  #report(afterMs: number, tasks = 0): void {
    const cause = this.#cause
    // The failure itself was reported to its caller.
    if (cause !== 'failure') this.#request.onCutOff({ tasks, afterMs, cause })
  }

  #killAfter(ms: number): void {
    clearTimeout(this.#timer)
    if (this.#hasExited) return
    this.#timer = setTimeout(() => {
      if (this.#hasExited) return
      this.#report(this.#graceMs)
      void this.#request.instance.stop(0)
    }, ms)
  }
}
