/** Once a minute, every node removes unused bodies and watches backlogs. */

import { FndError } from '../base/errors.ts'
import { every } from '../base/faults.ts'
import { countOf } from '../base/format.ts'
import type { Logger } from '../base/log.ts'
import { shellWord } from '../base/shell-word.ts'
import { systemClock } from '../base/time/clock.ts'
import type { Backlog } from '../metrics/queue-metrics.ts'
import { pausedSetting, policyOf } from '../model/queue/retry-policy.ts'
import { isStopped } from '../model/services/stopped.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { Queue } from '../store/queue/queue.ts'
import type { FnRoute } from '../store/state/state.ts'
import { deliveryLane, fnIdOf } from './envelope.ts'
import { Growth, sampleEveryMs } from './growth.ts'

export interface UpkeepDeps {
  readonly queue: Queue
  /** Resolves when local reads are linearizable. */
  readonly linearize: () => Promise<void>
  readonly routeOf: (fnId: string) => FnRoute | undefined
  readonly routes: { all(): Iterable<FnRoute> }
  readonly log: Logger
}

/** A file is written before the entry that names it, and must outlast the time between. */
const fileGraceMs = 10 * 60_000
const watchedMax = 20
/** A queue whose calls start sooner than this is keeping up, however many are delayed. */
const overdueMsMin = 10_000
const retryMs = 2000

export class Upkeep implements Disposable {
  readonly #deps: UpkeepDeps
  readonly #growth = new Growth()
  readonly #sampleTimer = every(systemClock, 'sampling the queue', sampleEveryMs, () =>
    this.sample(),
  )
  #collectTimer: Timer | undefined = setTimeout(() => void this.#collectBodies(), 0)

  constructor(deps: UpkeepDeps) {
    this.#deps = deps
  }

  [Symbol.dispose](): void {
    this.#sampleTimer[Symbol.dispose]()
    clearTimeout(this.#collectTimer)
    this.#collectTimer = undefined
  }

  /** The longest queues; a function's deliveries count as its calls. */
  backlogs(max: number): readonly Backlog[] {
    const { queue } = this.#deps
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
    const { queue } = this.#deps
    const queueMs = queue.isReadable ? queue.totals.nowMs : 0
    const ahead: Warning = {
      code: 'queue-clock-ahead',
      message: `A leader's clock was ahead, at ${new Date(queueMs).toISOString()}`,
      hint: 'run an NTP client on every node; until that time, delays of queued calls are shortened',
    }
    const isAhead = queueMs > Date.now() + sampleEveryMs
    return [...this.#paused(), ...this.#growing(), ...(isAhead ? [ahead] : [])]
  }

  #paused(): readonly Warning[] {
    const { queue, routes } = this.#deps
    const paused = [...routes.all()].filter(({ fn }) => fn.annotations[pausedSetting] === 'true')
    return paused.map(({ app, fn }) => {
      const name = `${app.name}/${fn.name}`
      const count = queue.isReadable ? queue.function(fn.id).waiting : 0
      return {
        subject: name,
        code: 'function-paused',
        message: `The queue of ${name} is paused, with ${countOf(count, 'unfinished call')}`,
        hint: `to resume it, run: fnd calls resume ${shellWord(name)}`,
      }
    })
  }

  #growing(): readonly Warning[] {
    return this.#growth.growing().flatMap(({ fnId, from, to }) => {
      const route = this.#deps.routeOf(fnId)
      const { isPaused, startIntervalMs } = policyOf(route?.fn.annotations ?? {})
      if (isPaused || isStopped(route?.fn)) return []
      const limit = startIntervalMs === undefined ? '--max-running, or add a node' : '--max-rate'
      const name = route === undefined ? fnId : `${route.app.name}/${route.fn.name}`
      return {
        subject: name,
        code: 'queue-growing',
        message: `The queue of ${name} has grown for ten minutes, from ${from} to ${to} calls`,
        hint: `see fnd calls ${shellWord(name)}; raise its ${limit}`,
      }
    })
  }

  async #collectBodies(): Promise<void> {
    const { queue, linearize, log } = this.#deps
    let delayMs = sampleEveryMs
    try {
      // A node that lags does not know all calls, and others count on its copies.
      await linearize()
      if (this.#collectTimer !== undefined) await queue.bodies.collect(fileGraceMs)
    } catch (error) {
      if (error instanceof FndError) delayMs = retryMs
      else log.error({ err: error }, 'failed to remove unused bodies of queued calls')
    }
    this.#collectTimer &&= setTimeout(() => void this.#collectBodies(), delayMs)
  }
}
