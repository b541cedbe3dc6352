/** Recent synchronous `/r/` calls on this node. Kept in memory, so that a call needs no disk. */

export interface CallRecord {
  readonly id: string
  readonly appId: string
  readonly path: string
  readonly status: string
  readonly error: string | undefined
  readonly createdMs: number
  readonly startedMs: number
  readonly completedMs: number
}

export interface CallQuery {
  readonly appId: string
  readonly id?: string
  readonly path?: string | undefined
  /** Only ids below this one. */
  readonly before?: string | undefined
  readonly fromMs?: number | undefined
  readonly toMs?: number | undefined
  readonly limit: number
}

const recordsMax = 10_000

export class CallHistory {
  readonly #ring: CallRecord[] = []
  #next = 0

  add(record: CallRecord): void {
    this.#ring[this.#next] = record
    this.#next = (this.#next + 1) % recordsMax
  }

  find(query: CallQuery): CallRecord[] {
    return newestMatches(this.#ring, query)
  }
}

export function newestMatches(records: readonly CallRecord[], query: CallQuery): CallRecord[] {
  const { appId, id, path, before, fromMs = 0, toMs = Infinity, limit } = query
  return records
    .filter(call => call.appId === appId && (id === undefined || call.id === id))
    .filter(call => (!path || call.path === path) && (!before || call.id < before))
    .filter(call => call.createdMs > fromMs && call.createdMs < toMs)
    .sort((a, b) => (a.id < b.id ? 1 : -1))
    .slice(0, limit)
}
