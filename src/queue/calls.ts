/**
 * Reads and manages queued calls, on any node. Reads are linearizable, so a call that one node
 * accepted is visible on all.
 */

import { FndError } from '../base/errors.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import { publicAttemptError } from '../exec/calls/public-error.ts'
import type { ShownState } from '../model/queue/call-states.ts'
import type { Policy } from '../model/queue/retry-policy.ts'
import { ifIntact } from '../store/damage/damage.ts'
import type { CancelledRun, ChangeResult, ChangeResults, Content } from '../store/queue/commands.ts'
import { callsMax } from '../store/queue/entry.ts'
import type { Queue } from '../store/queue/queue.ts'
import { type CallRow, isFinished } from '../store/queue/rows.ts'
import type { Audit } from '../store/state/kinds/access/audit.ts'
import { type CallFilter, indexFor, needsNodes, rowTestOf } from './call-filter.ts'
import type { Contents } from './contents.ts'
import {
  decodeHead,
  deliveryLane,
  type Envelope,
  fnIdOf,
  headerPairs,
  isDelivery,
  shownKeyOf,
} from './envelope.ts'
import type { ConsumerPort, LeaderPort } from './ports.ts'
import { queueRefusal } from './refusals.ts'
import { unstamped } from './remote.ts'

export interface QueuedCallsDeps {
  readonly queue: Queue
  readonly contents: Contents
  readonly leader: Pick<LeaderPort, 'commit'>
  /** Resolves when local reads are linearizable. */
  readonly linearize: () => Promise<void>
  /** The nodes that are currently reachable. */
  readonly reachable: () => readonly number[]
  readonly consumer: (node: number) => ConsumerPort
  readonly policyOf: (fnId: string) => Policy
}

/** A `caller` has only the call's signed URL, and may not read what the function printed. */
export type Audience = 'reader' | 'caller'

export interface CallView {
  readonly id: string
  readonly fnId: string
  readonly state: ShownState
  readonly row: CallRow
  readonly running: { readonly node: number; readonly sinceMs: number } | undefined
  /** Where a delivery goes. */
  readonly url: string | undefined
}

export type ChangeType = 'cancel' | 'redrive' | 'drop'

export interface ChangeOptions {
  /** A redrive moves the calls to this function. */
  readonly toFnId?: string | undefined
  /** Builds the audit record of one log entry. */
  readonly auditOf?: (fnId: string, ids: readonly string[]) => Audit | undefined
  /** Records that calls were not changed, although the entry's record may name them. */
  readonly recordRefusal?: (fnId: string, ids: readonly string[], reason: string) => Promise<void>
}

export interface StoredMessage {
  readonly headers: [string, string][]
  readonly body: Uint8Array | ReadableStream<Uint8Array>
}

/** Limit of the requests that wait for a call to finish. */
const waitersMax = 10_000
/** Limit of the rows scanned for one page. A filtered page may be short and still have a cursor. */
const scannedMax = 5000

export class QueuedCalls {
  readonly #deps: QueuedCallsDeps
  readonly #waiters = new Map<string, Set<() => void>>()
  #waiting = 0

  constructor(deps: QueuedCallsDeps) {
    this.#deps = deps
    deps.queue.onChange(({ endedIds, isReset }) =>
      this.#wake(isReset ? this.#waiters.keys() : endedIds),
    )
  }

  /** Waits up to `waitMs` for the call to finish. Rejects with `FndError` `call-not-found`. */
  async get(id: string, waitMs = 0): Promise<CallView> {
    await this.#deps.linearize()
    if (waitMs > 0 && !isFinished(this.#requireRow(id))) await this.#waitUntilFinished(id, waitMs)
    const [view] = await this.#views([{ id, row: this.#requireRow(id) }])
    return view as CallView
  }

  /** The newest first. `next` is the `after` of the next page, undefined on the last. */
  async list(
    filter: CallFilter,
    max: number,
    after = '',
  ): Promise<{ views: CallView[]; next: string | undefined }> {
    const { queue, linearize } = this.#deps
    await linearize()
    const lanes = this.lanesOf(filter)
    const accepts = rowTestOf(filter, this.nowMs)
    const wanted = accepts === undefined ? max : scannedMax
    const count = Math.min(wanted, Math.ceil(scannedMax / lanes.length))
    const pages = lanes.map(lane => queue.list(lane, indexFor(filter), count, after))
    // After a full page, that lane may have more calls that were not read.
    let [next] = pages.flatMap(page => page[count - 1]?.position ?? []).sort()
    // Few of the calls that might be running are, so more of them are looked at.
    const foundMax = needsNodes(filter) ? callsMax : max
    const found = new Map<string, string>()
    for (const { id, position } of pages
      .flat()
      .sort((a, b) => (a.position < b.position ? -1 : 1))) {
      if (next !== undefined && position > next) break
      const row = ifIntact(() => queue.call(id))
      if (row === undefined || accepts?.(row) === false) continue
      found.set(id, position)
      if (found.size === foundMax) next = position
    }
    const all = await this.viewsOf([...found.keys()])
    const views = all.filter(({ state }) => filter.states?.includes(state) !== false)
    if (views.length > max) next = found.get((views[max - 1] as CallView).id)
    return { views: views.slice(0, max), next }
  }

  request({ id }: CallView): Promise<StoredMessage> {
    return this.#open(this.#deps.queue.request(id), new FndError('call-not-found'))
  }

  envelopeOf({ id }: CallView): Envelope {
    const request = this.#deps.queue.request(id)
    if (request === undefined) throw new FndError('call-not-found')
    return decodeHead(request.head)
  }

  /** Undefined if the call has no key, or a release accepted it that kept only the digest. */
  keyOf({ id, row }: CallView): string | undefined {
    const request = row.orderKey === '' ? undefined : ifIntact(() => this.#deps.queue.request(id))
    return request && shownKeyOf(decodeHead(request.head))
  }

  response({ id, row, state }: CallView, audience: Audience): Promise<StoredMessage> {
    const error = state === 'cancelled' ? 'it was cancelled' : (row.attempts.at(-1)?.error ?? '')
    const detail = audience === 'reader' ? error : publicAttemptError(error)
    const absent = isFinished(row)
      ? new FndError('call-without-response', { detail })
      : new FndError('call-not-ended', { detail: `it is ${state}` })
    return this.#open(isFinished(row) ? this.#deps.queue.response(id) : undefined, absent)
  }

  async change(
    type: ChangeType,
    { id, row }: CallView,
    options?: ChangeOptions,
  ): Promise<CallView> {
    const isMove = (options?.toFnId ?? row.fnId) !== row.fnId
    const refusal = isMove ? undefined : refusalByState(type, row)
    if (refusal !== undefined)
      await options?.recordRefusal?.(row.fnId, [id], errorOf(refusal).message)
    const [outcome = 'unknown'] = refusal
      ? [refusal]
      : await this.commit(type, row.fnId, [id], options)
    if (outcome !== 'ok') throw errorOf(outcome)
    await this.#deps.linearize()
    // A call that is kept for no time may be gone already.
    const last: CallRow = type === 'cancel' ? { ...row, state: 'cancelled' } : row
    const [view] = await this.#views([{ id, row: last }])
    return view as CallView
  }

  /** Changes up to `callsMax` calls of a lane in one log entry. */
  async commit(
    type: ChangeType,
    lane: string,
    ids: readonly string[],
    { toFnId = lane, auditOf, recordRefusal }: ChangeOptions = {},
  ): Promise<ChangeResults> {
    const { leader, policyOf } = this.#deps
    if (ids.length === 0) return []
    const isMove = type === 'redrive' && toFnId !== lane
    const audit = auditOf?.(fnIdOf(lane), ids)
    const runs = type === 'cancel' ? await this.#runsOf(ids) : undefined
    const { result } = await leader.commit(
      isMove
        ? { type: 'move', ...unstamped, fnId: toFnId, ids, audit }
        : {
            type,
            ...unstamped,
            keepMs: policyOf(lane).keepResultsMs,
            ids,
            ...(runs && { runs }),
            audit,
          },
    )
    const results = result as ChangeResults
    for (const outcome of new Set(results)) {
      if (outcome === 'ok') continue
      const refused = ids.filter((_, at) => results[at] === outcome)
      await recordRefusal?.(fnIdOf(lane), refused, errorOf(outcome).message)
    }
    return results
  }

  /** The result of a cancelled attempt is ignored, so the cancellation has to record it. */
  async #runsOf(ids: readonly string[]): Promise<CancelledRun[] | undefined> {
    const runs = (await this.viewsOf(ids)).flatMap(({ id, row, running }) =>
      running ? { id, attempt: row.attempt, startedMs: running.sinceMs, nodeId: running.node } : [],
    )
    return runs.length > 0 ? runs : undefined
  }

  /** Whether a redrive ends the call's delay. Only a move to another function keeps it. */
  losesDelay(row: CallRow | undefined, toFnId: string): boolean {
    return row?.fnId === toFnId && row.dueMs > this.nowMs
  }

  /** Cancels those of a function's calls, given oldest first, that are not running. */
  async cancelUnstarted(fnId: string, ids: readonly string[]): Promise<number> {
    let count = 0
    // The newest first, so that cancelling one does not let the next one start.
    for (let end = ids.length; end > 0; end -= callsMax) {
      const views = await this.viewsOf(ids.slice(Math.max(0, end - callsMax), end).reverse())
      const idle = views.flatMap(({ id, row, running }) => (running || isFinished(row) ? [] : id))
      const results = await this.commit('cancel', fnId, idle)
      count += results.filter(outcome => outcome === 'ok').length
    }
    return count
  }

  lanesOf(filter: CallFilter): readonly string[] {
    const { fnIds } = filter
    if (fnIds !== undefined) return fnIds.flatMap(fnId => [fnId, deliveryLane(fnId)])
    const lanes = this.#deps.queue.functions()
    const wantsAll = indexFor(filter) === 'all'
    return lanes.filter(({ failed }) => wantsAll || failed > 0).map(({ fnId }) => fnId)
  }

  /** Leaves out the calls that no longer exist. */
  viewsOf(ids: readonly string[]): Promise<CallView[]> {
    return this.#views(
      ids.flatMap(id => {
        const row = this.#deps.queue.call(id)
        return row === undefined ? [] : [{ id, row }]
      }),
    )
  }

  /** The time by which calls are due. An earlier leader's clock may have been ahead. */
  get nowMs(): number {
    return Math.max(Date.now(), this.#deps.queue.totals.nowMs)
  }

  #requireRow(id: string): CallRow {
    const row = /^[\dA-Z]{26}$/.test(id) ? this.#deps.queue.call(id) : undefined
    if (row === undefined) throw new FndError('call-not-found')
    return row
  }

  async #open(content: Content | undefined, absent: FndError): Promise<StoredMessage> {
    if (content === undefined) throw absent
    return { headers: headerPairs(content.head), body: await this.#deps.contents.open(content) }
  }

  /** Only the node that runs a call knows that it has begun. */
  async #views(calls: readonly { id: string; row: CallRow }[]): Promise<CallView[]> {
    const { queue, reachable, consumer } = this.#deps
    const { nowMs } = this
    const due = calls.filter(({ row }) => row.state === 'waiting' && row.dueMs <= nowMs)
    const runs = new Map<string, CallView['running']>()
    const queryNode = async (node: number) => {
      const starts = await consumer(node).running(due.map(({ id }) => id))
      for (const [id, sinceMs] of Object.entries(starts)) runs.set(id, { node, sinceMs })
    }
    // A call on a node that does not respond counts as waiting, which it is about to be.
    if (due.length > 0) await Promise.allSettled(reachable().map(queryNode))
    return calls.map(({ id, row: before }) => {
      const row = queue.call(id) ?? before
      const running = isFinished(row) ? undefined : runs.get(id)
      const open = running ? 'running' : row.dueMs > nowMs ? 'delayed' : 'waiting'
      const state = row.state === 'waiting' || row.state === 'held' ? open : row.state
      const head = isDelivery(row.fnId) ? queue.request(id)?.head : undefined
      return { id, fnId: fnIdOf(row.fnId), state, row, running, url: head && decodeHead(head).url }
    })
  }

  async #waitUntilFinished(id: string, waitMs: number): Promise<void> {
    if (this.#waiting >= waitersMax) {
      throw new FndError('busy', {
        detail: 'too many requests are waiting for queued calls to finish',
      })
    }
    const { promise, resolve } = Promise.withResolvers<void>()
    const waiters = this.#waiters.getOrInsert(id, new Set())
    waiters.add(resolve)
    this.#waiting += 1
    await withTimeout(systemClock, promise, waitMs)
    this.#waiting -= 1
    waiters.delete(resolve)
    if (waiters.size === 0) this.#waiters.delete(id)
  }

  #wake(ids: Iterable<string>): void {
    if (this.#waiting === 0) return
    for (const id of ids) for (const wake of this.#waiters.get(id) ?? []) wake()
  }
}

/** The store refuses the same, but only after it has written the change's audit record. */
function refusalByState(type: ChangeType, row: CallRow): 'ended' | 'waiting' | undefined {
  if (type === 'cancel') return isFinished(row) ? 'ended' : undefined
  return isFinished(row) ? undefined : 'waiting'
}

function errorOf(outcome: Exclude<ChangeResult, 'ok'>): FndError {
  if (outcome === 'unknown') return new FndError('call-not-found')
  if (outcome === 'waiting') return new FndError('call-not-ended')
  return outcome === 'ended' || outcome === 'stale'
    ? new FndError('call-ended')
    : queueRefusal(outcome)
}
