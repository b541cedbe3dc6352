/**
 * Divides the queue's limits between apps, and between the kinds of caller of each. Pure.
 *
 * Visitors have a quarter of each limit, and everybody else has the rest. Within its part, a share
 * may hold as much as is still free, so the first takes half at most and always leaves room for the
 * next. Calls that were accepted before command version 13 have no share, and only take up room.
 */
import type { Limits } from '../../config/queue.ts'
import type { ShareLimit } from './commands.ts'
import {
  type CallRow,
  due,
  isFinished,
  ordered,
  type QueueRows,
  shares,
  type Table,
  type Totals,
  type Usage,
  visitorCalls,
  visitorsDue,
  visitorsOrdered,
} from './rows.ts'

/**
 * The kind of caller. `trusted` is a schedule, or a caller with a token or the invoke key.
 * `route` is any request to an `--async` route that asks for nothing more. `visitor` is the rest.
 */
export type Source = 'trusted' | 'route' | 'visitor'

// These constants decide what applying a command does: changing them needs a new command version.
const visitorsPart = 1 / 4
/** Anybody can send to a route, so routes must leave room for schedules and tokens. */
const routesPart = 1 / 2

/** How large a share may become, as a multiple of the room that is then left. */
export const growth = {
  call: 1,
  /** A response is less valuable than the calls that it would keep out. */
  failedResponse: 1 / 3,
  /** Follow-ups must fit beside a full share of waiting calls, because no caller could retry. */
  followUp: 3,
} as const

const sources: readonly Source[] = ['trusted', 'route', 'visitor']
const unused: Usage = { waiting: 0, bytes: 0, keys: 0, done: 0, doneBytes: 0 }
const sharesMax = 100_000

type Counters = { -readonly [Name in keyof Usage]: number }

export function shareOf(source: Source, appId: string): string {
  return `${source}:${appId}`
}

export function sourceOf(share: string): Source {
  return isVisitors(share) ? 'visitor' : share.startsWith('route:') ? 'route' : 'trusted'
}

export function isVisitors(share: string | undefined): boolean {
  return share?.startsWith('visitor:') === true
}

export function dueIndexOf({ share }: CallRow): Table<string> {
  return isVisitors(share) ? visitorsDue : due
}

export function orderIndexOf({ share }: CallRow): Table<string> {
  return isVisitors(share) ? visitorsOrdered : ordered
}

/** The counters of the shares during one command. Only `save` changes rows. */
export class Shares {
  readonly #rows: Pick<QueueRows, 'get'>
  /** By share, and by source for the sum of its shares. */
  readonly #usage = new Map<string, Counters>()
  readonly #visitorCalls = new Map<string, number>()

  constructor(rows: Pick<QueueRows, 'get'>) {
    this.#rows = rows
  }

  /** Adds a call in its present state to the counters, or with -1 removes it. */
  count(call: CallRow, sign: 1 | -1): void {
    const { share, state, fnId } = call
    if (share === undefined) return
    const bytes = sign * call.bytes
    if (!isFinished(call)) return this.countWaiting(share, fnId, sign, bytes)
    for (const usage of this.#countersOf(share)) {
      if (state === 'failed') usage.bytes += bytes
      else {
        usage.done += sign
        usage.doneBytes += bytes
      }
    }
  }

  countWaiting(share: string, fnId: string, calls: number, bytes: number): void {
    for (const usage of this.#countersOf(share)) {
      usage.waiting += calls
      usage.bytes += bytes
    }
    if (isVisitors(share)) this.#visitorCalls.set(fnId, this.visitorCallsOf(fnId) + calls)
  }

  countKey(share: string | undefined, sign: 1 | -1): void {
    if (share !== undefined) for (const usage of this.#countersOf(share)) usage.keys += sign
  }

  /** How many of a function's unfinished calls visitors have queued. */
  visitorCallsOf(fnId: string): number {
    return this.#visitorCalls.get(fnId) ?? this.#rows.get(visitorCalls, fnId)?.waiting ?? 0
  }

  /** The limit that keeps one more call out of a share. `all` is the use of the whole queue. */
  limitFor(
    share: string,
    call: { readonly bytes: number; readonly hasKey: boolean },
    all: Pick<Usage, 'waiting' | 'bytes' | 'keys'>,
    limits: Limits,
  ): ShareLimit | undefined {
    const { waiting, keys } = this.#usageOf(share)
    if (waiting >= this.#roomFor(share, 'waiting', all.waiting, limits.waitingMax))
      return 'share-calls-full'
    if (call.bytes > 0 && !this.fits(share, call.bytes, all.bytes, limits, growth.call))
      return 'share-bytes-full'
    if (call.hasKey && keys >= this.#roomFor(share, 'keys', all.keys, limits.idempotencyMax))
      return 'share-keys-full'
    return undefined
  }

  /** `allBytes` are those of the whole queue that cannot be evicted. */
  fits(share: string, bytes: number, allBytes: number, limits: Limits, factor: number): boolean {
    const room = this.#roomFor(share, 'bytes', allBytes, limits.bytesMax)
    return this.#usageOf(share).bytes + bytes <= factor * (room - bytes)
  }

  #roomFor(share: string, name: keyof Usage, all: number, limit: number): number {
    const source = sourceOf(share)
    const ofVisitors = this.#usageOf('visitor')[name]
    if (source === 'visitor') return Math.min(limit * visitorsPart - ofVisitors, limit - all)
    const room = limit * (1 - visitorsPart) - (all - ofVisitors)
    if (source === 'trusted') return room
    return Math.min(room, limit * routesPart - this.#usageOf('route')[name])
  }

  /** The shares that may have results to evict. */
  list(rows: Pick<QueueRows, 'keys'>): string[] {
    const keys = new Set([...rows.keys(shares, '', '', sharesMax), ...this.#usage.keys()])
    return [...keys].filter(key => key.includes(':')).sort()
  }

  /**
   * Chooses the share that loses results: the one that has most, but a visitors' share while they
   * have more than their part. Undefined stands for the calls without a share.
   */
  chooseToEvict(candidates: readonly string[], totals: Totals, limits: Limits): string | undefined {
    const name = totals.done > limits.doneMax ? 'done' : 'doneBytes'
    const visitors = this.#usageOf('visitor')
    const areVisitorsOver =
      name === 'done'
        ? visitors.done > limits.doneMax * visitorsPart
        : visitors.done > 0 && visitors.bytes + visitors.doneBytes > limits.bytesMax * visitorsPart
    const inShares = sources.reduce((sum, source) => sum + this.#usageOf(source)[name], 0)
    let most = areVisitorsOver ? 0 : totals[name] - inShares
    let chosen: string | undefined
    for (const share of areVisitorsOver ? candidates.filter(isVisitors) : candidates) {
      const amount = this.#usageOf(share)[name]
      if (amount <= most) continue
      most = amount
      chosen = share
    }
    return chosen
  }

  save(rows: Pick<QueueRows, 'put' | 'remove'>): void {
    for (const [key, usage] of this.#usage) {
      if (Object.values(usage).some(amount => amount > 0)) rows.put(shares, key, { ...usage })
      else if (this.#rows.get(shares, key) !== undefined) rows.remove(shares, key)
    }
    for (const [fnId, waiting] of this.#visitorCalls) {
      if (waiting > 0) rows.put(visitorCalls, fnId, { waiting })
      else if (this.#rows.get(visitorCalls, fnId) !== undefined) rows.remove(visitorCalls, fnId)
    }
  }

  #usageOf(key: string): Usage {
    return this.#usage.get(key) ?? this.#rows.get(shares, key) ?? unused
  }

  #countersOf(share: string): Counters[] {
    return [share, sourceOf(share)].map(key =>
      this.#usage.getOrInsertComputed(key, () => ({ ...this.#usageOf(key) })),
    )
  }
}
