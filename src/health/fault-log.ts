/** Turns the bugs that a node has contained into log lines, counts and warnings. */

import type { Unit } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { backoffMs } from '../base/time/backoff.ts'
import type { Clock } from '../base/time/clock.ts'
import type { Series } from '../metrics/series.ts'
import type { Warning } from '../model/warnings/health.ts'

interface RecentFault {
  readonly unit: Unit
  count: number
  bugs: number
  lastMs: number
  loggedCount: number
  quietUntilMs: number
  timesLogged: number
}

/** A warning ends this long after its last fault. */
const warnMs = 10 * 60_000
const quietMsMin = 1000
const quietMsMax = 60_000
/** Beyond this many, the faults of further apps are recorded by their operation alone. */
const recentMax = 200

export class FaultLog {
  readonly #log: Logger
  readonly #clock: Clock
  readonly #totals = new Map<string, number>()
  readonly #recent = new Map<string, RecentFault>()

  constructor(log: Logger, clock: Clock) {
    this.#log = log
    this.#clock = clock
  }

  /** Repeats in one app and operation are counted, and logged at growing intervals. */
  record(cause: unknown, unit: Unit): void {
    const { operation, app, fn, details } = unit
    const nowMs = this.#clock.monotonicMs()
    this.#totals.set(operation, (this.#totals.get(operation) ?? 0) + 1)
    const recent = this.#recentOf(unit, nowMs)
    recent.count += 1
    recent.lastMs = nowMs
    // A full disk or a reset connection is no bug, and has a warning of its own if it lasts.
    const isBug = Object(cause).syscall === undefined
    if (isBug) recent.bugs += 1
    // The operator must be able to find every log entry that was rejected.
    if (nowMs < recent.quietUntilMs && details?.index === undefined) return
    const count = recent.count - recent.loggedCount
    recent.loggedCount = recent.count
    recent.timesLogged += 1
    recent.quietUntilMs = nowMs + backoffMs(recent.timesLogged, quietMsMin, quietMsMax)
    this.#log.error(
      { err: cause, operation, app, fn, ...details, count },
      `${describe(unit)} failed${isBug ? ' because of a bug in fnd; other work continues' : ''}`,
    )
  }

  /** The error's text is left out: it may hold data that a reader of the status may not see. */
  warnings(): Warning[] {
    this.#forgetOld(this.#clock.monotonicMs())
    const withBugs = [...this.#recent.values()].filter(({ bugs }) => bugs > 0)
    return withBugs.map(({ unit, bugs }) => ({
      code: 'internal-error',
      message: `${describe(unit)} failed ${times(bugs)} because of a bug in fnd`,
      hint:
        'search the log of that node for "bug in fnd", and report it; if it repeats, undo the ' +
        'change that caused it',
    }))
  }

  readonly series: Series = {
    name: 'fnd_internal_errors_total',
    samples: () =>
      Array.from(this.#totals, ([operation, value]) => ({ labels: { operation }, value })),
  }

  #recentOf({ operation, app }: Unit, nowMs: number): RecentFault {
    this.#forgetOld(nowMs)
    const ownKey = `${operation}\n${app ?? ''}`
    const hasOwn = this.#recent.has(ownKey) || this.#recent.size < recentMax
    const key = hasOwn ? ownKey : `${operation}\n`
    const recent = this.#recent.get(key) ?? {
      unit: hasOwn ? { operation, app } : { operation },
      count: 0,
      bugs: 0,
      lastMs: nowMs,
      loggedCount: 0,
      quietUntilMs: nowMs,
      timesLogged: 0,
    }
    this.#recent.set(key, recent)
    return recent
  }

  #forgetOld(nowMs: number): void {
    for (const [key, { lastMs }] of this.#recent) {
      if (nowMs - lastMs >= warnMs) this.#recent.delete(key)
    }
  }
}

function times(count: number): string {
  return count === 1 ? 'once' : `${count} times`
}

function describe({ operation, app }: Unit): string {
  return app === undefined ? operation : `${operation} of the app ${app}`
}
