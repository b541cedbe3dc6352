/** Cancels, redrives or drops all calls that match a filter, a page at a time. */
import type { ShownState } from '../model/queue/call-states.ts'
import { callsMax } from '../store/queue/entry.ts'
import type { QueueReads } from '../store/queue/reads.ts'
import { type CallFilter, indexFor, needsNodes, rowTestOf } from './call-filter.ts'
import type { ChangeOptions, ChangeType, QueuedCalls } from './calls.ts'
import { isDelivery } from './envelope.ts'
import type { QueueFunctions } from './functions.ts'
import { isQueueLimit, queueRefusal } from './refusals.ts'

export interface BulkChangesDeps {
  readonly queue: QueueReads
  readonly calls: Pick<QueuedCalls, 'lanesOf' | 'viewsOf' | 'commit' | 'losesDelay' | 'nowMs'>
  readonly functions: Pick<QueueFunctions, 'successorOf' | 'limitsOf'>
  readonly linearize: () => Promise<void>
}

type StateFilter = CallFilter & { readonly states: readonly ShownState[] }

export interface BulkResult {
  readonly count: number
  /** Calls that a redrive left, because no function can take them. */
  readonly skipped: number
  /** Calls whose delay a redrive ended. */
  readonly early: number
}

const pollMs = 50
const stalledMs = 3000

export class BulkChanges {
  readonly #deps: BulkChangesDeps

  constructor(deps: BulkChangesDeps) {
    this.#deps = deps
  }

  /** Changes the calls that match by now. */
  async change(
    type: ChangeType,
    filter: StateFilter,
    options: ChangeOptions = {},
  ): Promise<BulkResult> {
    const { queue, calls, linearize } = this.#deps
    await linearize()
    if (type === 'redrive') await this.#waitForOrphans(filter)
    // All are found first, or calls that move would be found again in their new lane.
    const found = new Map<string, string[]>()
    for (const lane of calls.lanesOf(filter)) found.set(lane, await this.#find(lane, filter))
    let [count, skipped, early] = [0, 0, 0]
    for (const [lane, ids] of found) {
      const target = type === 'redrive' ? this.#targetOf(lane, options.toFnId) : lane
      if (target === undefined) {
        skipped += ids.length
        continue
      }
      // Calls with one key then run in their order again, and cancelling one starts no other.
      if (type === 'cancel') ids.reverse()
      for (let at = 0; at < ids.length; at += callsMax) {
        const page = await this.#stillMatching(ids.slice(at, at + callsMax), filter)
        const isEarly = page.map(
          id => type === 'redrive' && calls.losesDelay(queue.call(id), target),
        )
        const results = await calls.commit(type, lane, page, { ...options, toFnId: target })
        count += results.filter(outcome => outcome === 'ok').length
        early += results.filter((outcome, at) => outcome === 'ok' && isEarly[at]).length
        const limit = results.find(isQueueLimit)
        if (limit !== undefined) throw queueRefusal(limit, `after ${count} calls, `)
      }
    }
    return { count, skipped, early }
  }

  /** The number of calls that `change` would find. */
  async count(filter: StateFilter): Promise<number> {
    await this.#deps.linearize()
    let count = 0
    for (const lane of this.#deps.calls.lanesOf(filter)) {
      const ids = await this.#find(lane, filter)
      for (let at = 0; at < ids.length; at += callsMax, await Bun.sleep(0))
        count += (await this.#stillMatching(ids.slice(at, at + callsMax), filter)).length
    }
    return count
  }

  /** A redrive right after a removal would miss the calls that are still to be failed. */
  async #waitForOrphans(filter: CallFilter): Promise<void> {
    const { queue, calls, functions } = this.#deps
    const all = calls.lanesOf({ fnIds: filter.fnIds })
    const lanes = all.filter(lane => functions.limitsOf(lane).isDeleted)
    const countLeft = () => lanes.reduce((sum, lane) => sum + queue.function(lane).waiting, 0)
    let left = countLeft()
    // An attempt that began before the removal may run for hours.
    for (let idleMs = 0; left > 0 && idleMs < stalledMs;) {
      await Bun.sleep(pollMs)
      idleMs = countLeft() < left ? 0 : idleMs + pollMs
      left = countLeft()
    }
  }

  #targetOf(lane: string, toFnId: string | undefined): string | undefined {
    if (toFnId === undefined) return this.#deps.functions.successorOf(lane)
    return isDelivery(lane) ? undefined : toFnId
  }

  /** Returns the ids of a lane's calls that may match, the oldest first. */
  async #find(lane: string, filter: CallFilter): Promise<string[]> {
    const { queue, calls } = this.#deps
    const mayMatch = rowTestOf(filter, calls.nowMs)
    const found: { id: string; seq: number }[] = []
    for (let after: string | undefined = ''; after !== undefined; await Bun.sleep(0)) {
      const page = queue.list(lane, indexFor(filter), callsMax, after)
      for (const { id } of page) {
        const row = queue.call(id)
        if (row !== undefined && mayMatch?.(row) !== false) found.push({ id, seq: row.seq })
      }
      after = page[callsMax - 1]?.position
    }
    return found.sort((a, b) => a.seq - b.seq).map(({ id }) => id)
  }

  /** Calls start and finish while earlier pages are committed. */
  async #stillMatching(ids: readonly string[], filter: CallFilter): Promise<string[]> {
    const { queue, calls } = this.#deps
    if (needsNodes(filter)) {
      const views = await calls.viewsOf(ids)
      return views.filter(({ state }) => filter.states?.includes(state)).map(({ id }) => id)
    }
    const mayMatch = rowTestOf(filter, calls.nowMs) ?? (row => row.state === 'failed')
    return ids.filter(id => {
      const row = queue.call(id)
      return row !== undefined && mayMatch(row)
    })
  }
}
