/**
 * Enqueues scheduled calls while this node is the leader. The last run is not recorded: each run
 * has an idempotency key derived from its time, so a new leader that repeats it changes nothing.
 */

import { FndError } from '../../base/errors.ts'
import { reportFault } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import type { Rollout } from '../../model/deploys/rollout.ts'
import type { Fn } from '../../model/objects.ts'
import { dueStart, nextStart } from '../../model/schedules/cron.ts'
import type { Schedule } from '../../model/schedules/schedule.ts'
import { servedSchedules } from '../../model/schedules/served-schedules.ts'
import { isStopped } from '../../model/services/stopped.ts'

interface Timetable {
  readonly schedule: Schedule
  /** Runs up to this time have been handled. */
  doneMs: number
  /** When to check again. */
  nextMs: number
  isEnqueueing?: boolean
  /** Bugs in a row. */
  faults?: number
}

/** Rejects with `FndError`. */
type Start = (fn: Fn, schedule: Schedule, atMs: number) => Promise<unknown>

type AppOf = (fn: Fn) => string | undefined

const retryMs = 5000
const retryMsMax = 300_000
/** Time zones are slow to compute, and heartbeats share the event loop. */
const sliceMs = 10

export class Scheduler {
  readonly #start: Start
  readonly #log: Logger
  readonly #appOf: AppOf
  readonly #byFn = new Map<string, { readonly fn: Fn; readonly timetables: Timetable[] }>()

  constructor(start: Start, log: Logger, appOf: AppOf = () => undefined) {
    this.#appOf = appOf
    this.#start = start
    this.#log = log
  }

  /** A function was added, changed or (`fn` undefined) removed. */
  set(fnId: string, fn: Fn | undefined, rollout?: Rollout): void {
    const before = this.#byFn.get(fnId)?.timetables ?? []
    this.#byFn.delete(fnId)
    if (fn === undefined || isStopped(fn)) return
    const active = servedSchedules(fn, rollout).filter(({ paused }) => !paused)
    const timetables = active.map(schedule => {
      const same = before.find(old => Bun.deepEquals(old.schedule, schedule))
      return same ?? { schedule, doneMs: fn.updatedMs, nextMs: 0 }
    })
    if (timetables.length > 0) this.#byFn.set(fnId, { fn, timetables })
  }

  /** When `tick` has work next. That is in the past while a run is being enqueued. */
  get nextMs(): number {
    let firstMs = Number.POSITIVE_INFINITY
    for (const { timetables } of this.#byFn.values())
      for (const { nextMs } of timetables) firstMs = Math.min(firstMs, nextMs)
    return firstMs
  }

  tick(nowMs: number): void {
    const deadlineMs = performance.now() + sliceMs
    for (const { fn, timetables } of this.#byFn.values()) {
      for (const timetable of timetables) {
        if (timetable.isEnqueueing || timetable.nextMs > nowMs) continue
        void this.#advance(fn, timetable, nowMs)
        if (performance.now() > deadlineMs) return
      }
    }
  }

  async #advance(fn: Fn, timetable: Timetable, nowMs: number): Promise<void> {
    const { schedule, doneMs } = timetable
    timetable.isEnqueueing = true
    try {
      const atMs = dueStart(schedule, doneMs, nowMs)
      if (atMs !== undefined) await this.#start(fn, schedule, atMs)
      timetable.doneMs = Math.max(doneMs, nowMs)
      timetable.nextMs = nextStart(schedule, timetable.doneMs)
      timetable.faults = 0
    } catch (error) {
      if (!(error instanceof FndError)) {
        const { faults = 0 } = timetable
        timetable.nextMs = nowMs + backoffMs(faults + 1, retryMs, retryMsMax)
        timetable.faults = faults + 1
        return void reportFault(error, { operation: 'schedule', app: this.#appOf(fn), fn: fn.name })
      }
      const fields = { fn: fn.name, schedule: schedule.name, reason: error.message }
      this.#log.warn(fields, 'failed to enqueue a scheduled call; retrying')
      timetable.nextMs = nowMs + retryMs
    } finally {
      timetable.isEnqueueing = false
    }
  }
}
