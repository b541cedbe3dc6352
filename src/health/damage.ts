/** Reports damaged data on this node, and its repair: in the log, the metrics and `fnd status`. */

import type { Logger } from '../base/log.ts'
import type { Clock } from '../base/time/clock.ts'
import type { Series } from '../metrics/series.ts'
import type { MetricName } from '../metrics/table.ts'
import type { Warning } from '../model/warnings/health.ts'

const kinds = ['bundle', 'body', 'pack', 'key', 'state', 'queue', 'redis'] as const
export type DamageKind = (typeof kinds)[number]

export interface DamagedItem {
  readonly kind: DamageKind
  /** Unique within the kind. */
  readonly id: string
  /** Names the item for the operator, as the subject of "... is damaged". */
  readonly name: string
  /** What is wrong with it. */
  readonly reason: string
  readonly remedy: string
}

/** How long `fnd status` reports a repair. */
const repairShownMs = 3_600_000
/** Further items are counted, but neither listed nor logged. */
const itemsMax = 1000

export class DamageReports {
  readonly #log: Logger
  readonly #clock: Clock
  readonly #damaged = new Map<string, DamagedItem>()
  readonly #foundTotals = new Map<DamageKind, number>()
  readonly #repairedTotals = new Map<DamageKind, number>()
  #repairs: { readonly count: number; readonly name: string; readonly atMs: number } | undefined

  constructor(log: Logger, clock: Clock) {
    this.#log = log
    this.#clock = clock
  }

  /** Warns until `repaired` or `forget`. A repeated report only updates the warning. */
  found(item: DamagedItem): void {
    const { kind, id, name, reason, remedy } = item
    const key = `${kind} ${id}`
    if (!this.#damaged.has(key)) {
      increment(this.#foundTotals, kind)
      if (this.#damaged.size >= itemsMax) return
      this.#log.error({ kind, id, reason, remedy }, `${name} is damaged`)
    }
    this.#damaged.set(key, item)
  }

  /** Does nothing unless the item was reported as damaged. */
  repaired(kind: DamageKind, id: string): void {
    const name = this.#damaged.get(`${kind} ${id}`)?.name
    if (name === undefined) return
    this.forget(kind, id)
    increment(this.#repairedTotals, kind)
    const count = (this.#recentRepairs()?.count ?? 0) + 1
    this.#repairs = { count, name, atMs: this.#clock.monotonicMs() }
    this.#log.warn({ kind, id }, `${name} was damaged and has been repaired`)
  }

  /** Ends the warning about an item that was deleted. */
  forget(kind: DamageKind, id: string): void {
    this.#damaged.delete(`${kind} ${id}`)
  }

  warnings(): Warning[] {
    const damaged = Array.from(
      this.#damaged.values(),
      ({ name, reason, remedy }): Warning => ({
        code: 'data-damaged',
        message: `${name} is damaged: ${reason}`,
        hint: remedy,
      }),
    )
    const repairs = this.#recentRepairs()
    if (repairs === undefined) return damaged
    const others = repairs.count > 1 ? `, like ${repairs.count - 1} more before it` : ''
    const repaired: Warning = {
      code: 'data-repaired',
      message: `${repairs.name} was damaged and has been repaired${others}`,
      hint: 'check the disk of that node; this warning ends after an hour, or with a restart',
    }
    return [...damaged, repaired]
  }

  series(): Series[] {
    const counter = (name: MetricName, totals: Map<DamageKind, number>): Series => ({
      name,
      samples: () => kinds.map(kind => ({ labels: { kind }, value: totals.get(kind) ?? 0 })),
    })
    return [
      counter('fnd_data_damaged_total', this.#foundTotals),
      counter('fnd_data_repaired_total', this.#repairedTotals),
    ]
  }

  #recentRepairs() {
    const repairs = this.#repairs
    return repairs && this.#clock.monotonicMs() - repairs.atMs < repairShownMs ? repairs : undefined
  }
}

function increment(totals: Map<DamageKind, number>, kind: DamageKind): void {
  totals.set(kind, (totals.get(kind) ?? 0) + 1)
}
