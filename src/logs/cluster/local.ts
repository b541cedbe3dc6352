/** Reads and follows this node's output, for its own clients and for peers. */

import { every } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { LogFilter, LogLine } from '../local/log-line.ts'
import type { CallOutput } from '../local/output.ts'
import { type PageRequest, pageLinesMax, type Range } from '../local/search.ts'

export type Output = Pick<CallOutput, 'store' | 'followers' | 'unfinished'>

/** Lines numbered above `after`, and not older than `sinceMs`. */
export interface TailStart {
  readonly after: number
  readonly sinceMs: number
}

export interface TailRequest extends TailStart {
  readonly filter: LogFilter
}

/** Keepalive interval, by which both ends notice a dead peer. */
export const logKeepaliveMs = 1000

export async function* pagesOf(
  { store }: Output,
  request: PageRequest,
): AsyncGenerator<readonly LogLine[]> {
  for (let range: Range | undefined = request.range; range !== undefined;) {
    const { lines, rest } = await store.page({ ...request, range })
    yield lines
    range = rest
  }
}

/**
 * The stored lines from the start on, then new ones until `signal` fires. Empty batches are
 * keepalives. Throws `FndError`.
 */
export async function* tail(
  output: Output,
  request: TailRequest,
  signal?: AbortSignal,
): AsyncGenerator<readonly LogLine[]> {
  const { after, sinceMs } = request
  const filter = { ...request.filter, sinceMs: Math.max(request.filter.sinceMs ?? 0, sinceMs) }
  let lines: readonly LogLine[] = []
  let wakeUp = Promise.withResolvers<void>()
  let taken = Promise.withResolvers<void>()
  const unsubscribe = output.followers.add(filter, batch => {
    lines = batch
    taken = Promise.withResolvers()
    wakeUp.resolve()
    return taken.promise
  })
  // Marked in the turn of the subscription, so that no line is lost or doubled.
  const range = { after, before: output.store.mark() + 1 }
  const wake = () => wakeUp.resolve()
  using _keepalive = every(systemClock, 'following logs', logKeepaliveMs, wake)
  signal?.addEventListener('abort', wake)
  try {
    yield* pagesOf(output, { filter, range, isBackward: false, linesMax: pageLinesMax })
    while (signal?.aborted !== true) {
      await wakeUp.promise
      wakeUp = Promise.withResolvers()
      const [batch, batchTaken] = [lines, taken]
      lines = []
      yield batch
      // Only after the batch is sent, so that a slow link fills the follower's bounded buffer.
      if (batch.length > 0) batchTaken.resolve()
    }
  } finally {
    signal?.removeEventListener('abort', wake)
    unsubscribe()
    taken.resolve()
  }
}
