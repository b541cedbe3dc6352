/**
 * Enqueues the starts of schedules while this node leads. Nothing records the last start: each has
 * an idempotency key made of its time, so a new leader that makes it again changes nothing.
 */
import { FndError } from '../errors.ts'
import type { Logger } from '../log.ts'
import type { Fn } from '../store/state/objects.ts'
import { dueStart, nextStart, type Schedule, schedulesOf } from './schedule.ts'

interface Timetable {
  readonly schedule: Schedule
  /** Starts up to this time are dealt with. */
  doneMs: number
  /** When to look again; infinite while a start is being enqueued. */
  nextMs: number
}

/** Rejects with `FndError`. */
type Start = (fn: Fn, schedule: Schedule, atMs: number) => Promise<unknown>

const retryMs = 5000
/** Time zones are slow to compute, and heartbeats share the event loop. */
const sliceMs = 10

export class Scheduler {
  readonly #start: Start
  readonly #log: Logger
  readonly #byFn = new Map<string, { readonly fn: Fn; readonly timetables: Timetable[] }>()

  constructor(start: Start, log: Logger) {
    this.#start = start
    this.#log = log
  }

  /** A function was added, changed or (`fn` undefined) removed. */
  set(fnId: string, fn: Fn | undefined): void {
    const before = this.#byFn.get(fnId)?.timetables ?? []
    this.#byFn.delete(fnId)
    if (fn === undefined) return
    const timetables = schedulesOf(fn.annotations).map(schedule => {
      const same = before.find(old => Bun.deepEquals(old.schedule, schedule))
      return same ?? { schedule, doneMs: fn.updatedMs, nextMs: 0 }
    })
    if (timetables.length > 0) this.#byFn.set(fnId, { fn, timetables })
  }

  tick(nowMs: number): void {
    const endMs = performance.now() + sliceMs
    for (const { fn, timetables } of this.#byFn.values()) {
      for (const timetable of timetables) {
        if (timetable.nextMs > nowMs) continue
        void this.#advance(fn, timetable, nowMs)
        if (performance.now() > endMs) return
      }
    }
  }

  async #advance(fn: Fn, timetable: Timetable, nowMs: number): Promise<void> {
    const { schedule, doneMs } = timetable
    timetable.nextMs = Number.POSITIVE_INFINITY
    try {
      const atMs = dueStart(schedule, doneMs, nowMs)
      if (atMs !== undefined) await this.#start(fn, schedule, atMs)
      timetable.doneMs = Math.max(doneMs, nowMs)
      timetable.nextMs = nextStart(schedule, timetable.doneMs)
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      const fields = { fn: fn.name, schedule: schedule.name, reason: error.message }
      this.#log.warn(fields, 'a scheduled call was not enqueued; it is tried again')
      timetable.nextMs = nowMs + retryMs
    }
  }
}
