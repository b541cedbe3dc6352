/** What every node does for the queue once a minute: it tends body files and watches backlogs. */
import type { BodyReplicator } from '../cluster/bodies.ts'
import type { Warning } from '../cluster/members/control.ts'
import { FndError } from '../errors.ts'
import type { Logger } from '../log.ts'
import type { Queue } from '../store/queue/queue.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { Backlog } from '../watch/queue-metrics.ts'
import { deliveryLane, fnIdOf } from './envelope.ts'
import { Growth, sampleEveryMs } from './growth.ts'

export interface UpkeepParts {
  readonly queue: Queue
  readonly files: Pick<BodyReplicator, 'repair'>
  readonly linear: () => Promise<void>
  readonly routeOf: (fnId: string) => FnRoute | undefined
  readonly log: Logger
}

/** A file is written before the entry that names it, and must outlast the time between. */
const fileGraceMs = 10 * 60_000
const watchedMax = 20
/** A queue whose calls start sooner than this is keeping up, however many are delayed. */
const overdueMsMin = 10_000
const retryMs = 2000

export class Upkeep implements Disposable {
  readonly #parts: UpkeepParts
  readonly #growth = new Growth()
  readonly #sampling = setInterval(() => this.sample(), sampleEveryMs)
  #tending: Timer | undefined = setTimeout(() => void this.#tend(), 0)

  constructor(parts: UpkeepParts) {
    this.#parts = parts
  }

  [Symbol.dispose](): void {
    clearInterval(this.#sampling)
    clearTimeout(this.#tending)
    this.#tending = undefined
  }

  /** The longest queues; a function's deliveries count as its calls. */
  backlogs(max: number): readonly Backlog[] {
    const { queue } = this.#parts
    if (!queue.isReadable) return []
    const nowMs = Date.now()
    const byFn = Map.groupBy(queue.functions(), lane => fnIdOf(lane.fnId))
    const sums = Array.from(byFn, ([fnId, lanes]) => ({
      fnId,
      waiting: lanes.reduce((sum, lane) => sum + lane.waiting, 0),
      failed: lanes.reduce((sum, lane) => sum + lane.failed, 0),
    }))
    sums.sort((a, b) => b.waiting + b.failed - (a.waiting + a.failed))
    return sums.slice(0, max).map(sum => {
      const first = [sum.fnId, deliveryLane(sum.fnId)].flatMap(lane => queue.due(lane, nowMs, 1))
      return { ...sum, overdueMs: Math.max(0, ...first.map(({ dueMs }) => nowMs - dueMs)) }
    })
  }

  sample(): void {
    const behind = this.backlogs(watchedMax).filter(({ overdueMs }) => overdueMs >= overdueMsMin)
    this.#growth.sample(behind.map(({ fnId, waiting }) => [fnId, waiting]))
  }

  warnings(): readonly Warning[] {
    const { queue } = this.#parts
    const queueMs = queue.isReadable ? queue.totals.nowMs : 0
    const ahead = {
      code: 'queue-clock-ahead',
      message: `A leader's clock was ahead, at ${new Date(queueMs).toISOString()}`,
      hint: 'set all clocks by NTP; until that time, delays of queued calls are cut short',
    }
    return [...this.#growing(), ...(queueMs > Date.now() + sampleEveryMs ? [ahead] : [])]
  }

  #growing(): readonly Warning[] {
    return this.#growth.growing().map(({ fnId, from, to }) => {
      const route = this.#parts.routeOf(fnId)
      const name = route === undefined ? fnId : `${route.app.name}/${route.fn.name}`
      return {
        code: 'queue-growing',
        message: `The queue of ${name} has grown for ten minutes, from ${from} to ${to} calls`,
        hint: `see fnd calls ${name}; raise its --max-running, or add a node`,
      }
    })
  }

  async #tend(): Promise<void> {
    const { queue, files, linear, log } = this.#parts
    let pauseMs = sampleEveryMs
    try {
      // A node that lags does not know all calls, and others count on its copies.
      await linear()
      if (this.#tending === undefined) return
      const failures = await files.repair(queue.files())
      const fields = { count: failures.length, reason: failures[0]?.message }
      if (failures.length > 0) log.warn(fields, 'bodies of queued calls could not be fetched')
      if (this.#tending !== undefined) await queue.bodies.collect(fileGraceMs)
    } catch (error) {
      if (error instanceof FndError) pauseMs = retryMs
      else log.error({ err: error }, 'the files of queued calls could not be tended')
    }
    this.#tending &&= setTimeout(() => void this.#tend(), pauseMs)
  }
}
