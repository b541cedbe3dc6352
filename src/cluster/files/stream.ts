/** Watches a transfer between nodes for progress, and ends one that has stalled. */

import { FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'

/**
 * Yields the chunks of a transfer. Throws `FndError`: `peer-unreachable` if it is interrupted or
 * nothing arrives for `stallMs`, `shutting-down` when `closing` fires.
 */
export async function* withStallTimeout(
  clock: TimerClock,
  body: AsyncIterable<Uint8Array>,
  stallMs: number,
  closing: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const chunks = body[Symbol.asyncIterator]()
  let isOver = false
  try {
    for (;;) {
      const step = await nextWithin(clock, chunks.next(), stallMs, closing)
      if (step.done === true) {
        isOver = true
        return
      }
      yield step.value
    }
  } finally {
    // Not awaited: the peer may hang, and the transfer has been aborted already.
    if (!isOver) void chunks.return?.().then(undefined, () => undefined)
  }
}

async function nextWithin<T>(
  clock: TimerClock,
  next: Promise<T>,
  ms: number,
  closing: AbortSignal,
): Promise<T> {
  const early = Promise.withResolvers<never>()
  const onClosing = () => early.reject(new FndError('shutting-down'))
  const cancel = clock.after(ms, () => {
    early.reject(new FndError('peer-unreachable', { detail: `no data received for ${ms} ms` }))
  })
  closing.addEventListener('abort', onClosing)
  if (closing.aborted) onClosing()
  try {
    return await Promise.race([next, early.promise])
  } catch (cause) {
    if (cause instanceof FndError) throw cause
    throw new FndError('peer-unreachable', { detail: 'the transfer was interrupted', cause })
  } finally {
    cancel()
    closing.removeEventListener('abort', onClosing)
  }
}

export async function* withProgress(
  chunks: AsyncIterable<Uint8Array>,
  onProgress: () => void,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    onProgress()
    yield chunk
  }
}
