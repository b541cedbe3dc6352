/**
 * Keeps the memory of a service's last instance for its successor. Pure. Without this, a service
 * that waits for memory would take it during a restart, and the restarted one would stay down.
 */
import type { Fleet, PoolInstance } from './fleet.ts'

/** Long enough for the backoff after a crash, and for the handover of a volume. */
const keptMsMax = 30_000

interface Vacancy {
  /** The version that last ran. */
  readonly key: string
  readonly memoryMb: number
  /** When the vacancy expires. Set by the next tick. */
  untilMs?: number
  /** A successor is starting. If it fails, the memory is kept for the old version. */
  isTaken: boolean
}

export class Vacancies<C extends object> {
  readonly #services: ReadonlySet<Fleet<C>>
  readonly #byFn = new Map<string | undefined, Vacancy>()

  constructor(services: ReadonlySet<Fleet<C>>) {
    this.#services = services
  }

  get isEmpty(): boolean {
    return this.#byFn.size === 0
  }

  /** Must be called before an instance is removed, unless for being idle or evicted. */
  open({ fleet, phase, memoryMb }: PoolInstance<C>): void {
    if (!this.isLastOf(fleet)) return
    const { fnId, key } = fleet.demand
    const before = this.#byFn.get(fnId)
    this.#byFn.delete(fnId)
    if (phase !== 'starting') this.#byFn.set(fnId, { key, memoryMb, isTaken: false })
    // A version gets one failed start, so that a broken service does not keep memory for ever.
    else if (before !== undefined && !fleet.restarts.hasFailedToStart) {
      this.#byFn.set(fnId, { key: before.key, memoryMb: before.memoryMb, isTaken: false })
    }
  }

  /** Whether this is a service with one instance among all its versions. */
  isLastOf({ demand, instances }: Fleet<C>): boolean {
    if (!demand.isService || demand.isIsolated || instances.size !== 1) return false
    return this.#versionsOf(demand.fnId).filter(one => one.instances.size > 0).length === 1
  }

  take({ demand }: Fleet<C>): void {
    const vacancy = this.#byFn.get(demand.fnId)
    if (vacancy !== undefined && !demand.isIsolated) vacancy.isTaken = true
  }

  /** What is left of `freeMb` for the first instance of `fleet`. */
  leftMbFor({ demand }: Fleet<C>, freeMb: number): number {
    if (!demand.isService || this.#byFn.has(demand.fnId)) return freeMb
    let leftMb = freeMb
    for (const { memoryMb, isTaken } of this.#byFn.values()) if (!isTaken) leftMb -= memoryMb
    return leftMb
  }

  /** Forgets the services that run again, are gone, have outgrown the node or took too long. */
  tick(nowMs: number, fits: (fleet: Fleet<C>) => boolean): void {
    for (const [fnId, vacancy] of this.#byFn) {
      vacancy.untilMs ??= nowMs + keptMsMax
      const versions = this.#versionsOf(fnId).filter(one => one.keepsLast && !one.demand.isStopped)
      const hasOutgrown = versions.some(one => one.demand.key === vacancy.key && !fits(one))
      const isOver = vacancy.isTaken
        ? versions.every(one => one.starting === 0)
        : versions.length === 0 || hasOutgrown || nowMs >= vacancy.untilMs
      if (isOver) this.#byFn.delete(fnId)
    }
  }

  #versionsOf(fnId: string | undefined): Fleet<C>[] {
    return [...this.#services].filter(({ demand }) => demand.fnId === fnId && !demand.isIsolated)
  }
}
