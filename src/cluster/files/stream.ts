/** Watches a transfer between nodes for progress, ends one that has stalled, and joins chunks. */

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

/** Joins small chunks. Each block is valid only until the next one is asked for. */
export async function* inBlocks(
  chunks: AsyncIterable<Uint8Array>,
  blockBytes: number,
): AsyncGenerator<Uint8Array> {
  const block = Buffer.allocUnsafe(blockBytes)
  let filled = 0
  for await (const chunk of chunks) {
    if (filled > 0 && filled + chunk.length > blockBytes) {
      yield block.subarray(0, filled)
      filled = 0
    }
    if (chunk.length >= blockBytes) yield chunk
    else {
      block.set(chunk, filled)
      filled += chunk.length
    }
  }
  if (filled > 0) yield block.subarray(0, filled)
}
