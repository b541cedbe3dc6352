/** Recent synchronous `/r/` calls on this node. Kept in memory, so that a call needs no disk. */

import * as is from '../../base/shape.ts'

export type CallRecord = is.Infer<typeof isCallRecord>
export const isCallRecord = is.object({
  id: is.text,
  appId: is.text,
  path: is.text,
  status: is.text,
  error: is.optional(is.text),
  createdMs: is.number,
  startedMs: is.number,
  completedMs: is.number,
})

export type CallQuery = is.Infer<typeof isCallQuery>
export const isCallQuery = is.object({
  appId: is.text,
  id: is.optional(is.text),
  path: is.optional(is.text),
  /** Only ids below this one. */
  before: is.optional(is.text),
  fromMs: is.optional(is.number),
  toMs: is.optional(is.number),
  limit: is.number,
})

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
