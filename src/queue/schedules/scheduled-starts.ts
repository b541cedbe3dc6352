/** Puts the starts of schedules into the queue, and takes them out when a schedule is removed. */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Origin } from '../../exec/specs/visitor.ts'
import type { Fn } from '../../model/objects.ts'
import { type Schedule, schedulePrefix, schedulesOf } from '../../model/schedules/schedule.ts'
import { callsMax } from '../../store/queue/entry.ts'
import type { QueueReads } from '../../store/queue/reads.ts'
import { isFinished } from '../../store/queue/rows.ts'
import type { Audit } from '../../store/state/kinds/access/audit.ts'
import type { QueuedCalls } from '../calls.ts'
import { decodeHead, digest } from '../envelope.ts'
import type { Accepted, Intake, Submission } from '../intake.ts'
import {
  isStartOf,
  orderKeyOf,
  type Start,
  scheduledCall,
  scheduleNameIn,
} from './scheduled-call.ts'

export interface ScheduledStartsDeps {
  readonly queue: QueueReads
  readonly intake: Pick<Intake, 'submit' | 'submitAudited'>
  readonly calls: Pick<QueuedCalls, 'cancelUnstarted'>
  /** Resolves when local reads are linearizable. */
  readonly linearize: () => Promise<void>
  readonly fnOf: (fnId: string) => Fn | undefined
  /** Where visitors reach a web service; undefined for a function. */
  readonly originOf: (fnId: string) => Origin | undefined
  readonly log: Logger
}

/** A start is dropped if this many calls of its schedule are unfinished. */
const unfinishedMax = { skip: 1, queue: 2 }

/** No index finds the calls of a schedule, so this many of its function's are looked at. */
const scannedMax = 1000
const scannedPerTurn = 100

/** All methods reject with `FndError`. */
export class ScheduledStarts {
  readonly #deps: ScheduledStartsDeps

  constructor(deps: ScheduledStartsDeps) {
    this.#deps = deps
  }

  /** Enqueues the start of `atMs`, if the overlap policy allows it. For the leader. */
  async start(fn: Fn, schedule: Schedule, atMs: number): Promise<void> {
    const { queue, intake, log } = this.#deps
    const { name, overlap = 'allow' } = schedule
    if (overlap !== 'allow') {
      const max = unfinishedMax[overlap]
      const earlier = queue.withKey(fn.id, digest(orderKeyOf(name)), max)
      if (earlier.length === max) {
        const fields = { fn: fn.name, schedule: name, unfinished: earlier[0]?.id }
        return log.info(fields, 'skipped a scheduled call, because an earlier one is unfinished')
      }
    }
    try {
      await intake.submit(this.#callOf(fn, schedule, { atMs }))
    } catch (error) {
      // A leader of another release has enqueued this start, and wrote its body differently.
      if (!(error instanceof FndError && error.code === 'idempotency-key-reused')) throw error
    }
  }

  /** Never dropped, but unless overlaps are allowed it waits for the schedule's other calls. */
  startNow(fn: Fn, schedule: Schedule, audit?: Audit): Promise<Accepted> {
    const start = { atMs: Date.now(), isManual: true } as const
    return this.#deps.intake.submitAudited(this.#callOf(fn, schedule, start), audit)
  }

  #callOf(fn: Fn, schedule: Schedule, start: Start): Submission {
    return scheduledCall(fn, schedule, start, this.#deps.originOf(fn.id))
  }

  /** The ids of the unfinished calls that the clock started for a schedule, oldest first. */
  async unfinished(fnId: string, name: string): Promise<string[]> {
    const { queue } = this.#deps
    const pages = [
      (after: string) => queue.due(fnId, Number.POSITIVE_INFINITY, callsMax, after),
      (after: string) => queue.withKey(fnId, digest(orderKeyOf(name)), callsMax, after),
    ]
    const ids = new Set<string>()
    for (const read of pages) {
      for (let after: string | undefined = ''; after !== undefined; await Bun.sleep(0)) {
        const page = read(after)
        for (const { id } of page) {
          const head = queue.request(id)?.head
          if (head !== undefined && isStartOf(name, decodeHead(head))) ids.add(id)
        }
        after = page[callsMax - 1]?.position
      }
    }
    return [...ids]
  }

  /** The ids of a schedule's latest calls, including those that a user started, newest first. */
  async latest(
    fnId: string,
    name: string,
    count: number,
    which: 'all' | 'failed' = 'all',
  ): Promise<string[]> {
    const { queue } = this.#deps
    const ids: string[] = []
    let after: string | undefined = ''
    for (let scanned = 0; after !== undefined && scanned < scannedMax; scanned += scannedPerTurn) {
      const page = queue.list(fnId, which, scannedPerTurn, after)
      for (const { id } of page) {
        const head = queue.request(id)?.head
        if (head === undefined || scheduleNameIn(decodeHead(head)) !== name) continue
        ids.push(id)
        if (ids.length === count) return ids
      }
      after = page[scannedPerTurn - 1]?.position
      if (after !== undefined) await Bun.sleep(0)
    }
    return ids
  }

  /** Cancels the calls of a removed schedule, except those that are running. */
  async cancel(fnId: string, name: string): Promise<void> {
    const { calls, linearize, fnOf, log } = this.#deps
    await linearize()
    const ids = await this.unfinished(fnId, name)
    const fn = fnOf(fnId)
    // A schedule that was added again takes over the calls of its name.
    if (fn === undefined || schedulePrefix + name in fn.annotations) return
    const count = await calls.cancelUnstarted(fnId, ids)
    if (count === 0) return
    log.info({ fn: fn.name, schedule: name, count }, 'cancelled the calls of a removed schedule')
  }

  /** What has become of these calls. One that is kept for no time is gone once it is cancelled. */
  async count(ids: readonly string[]): Promise<{ cancelled: number; running: number }> {
    const { queue, linearize } = this.#deps
    await linearize()
    const rows = ids.map(id => queue.call(id))
    return {
      cancelled: rows.filter(row => row === undefined || row.state === 'cancelled').length,
      running: rows.filter(row => row !== undefined && !isFinished(row)).length,
    }
  }

  /** The leader calls this for each change of a function, whichever API made it. */
  cancelRemoved(before: Fn, after: Fn): void {
    for (const { name } of schedulesOf(before.annotations)) {
      if (schedulePrefix + name in after.annotations) continue
      this.cancel(after.id, name).catch(error => {
        if (!(error instanceof FndError)) throw error
        const fields = { fn: after.name, schedule: name, reason: error.message }
        this.#deps.log.warn(fields, 'failed to cancel the calls of a removed schedule')
      })
    }
  }
}
