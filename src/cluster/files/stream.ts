/** Parsing of file requests between nodes, and supervision of their transfers. */

import type { TimerClock } from '../../base/clock.ts'
import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'

/** The `hash` of a request. Throws `FndError`. */
export function hashOf(head: unknown): string {
  const { hash } = is.fieldsOf(head)
  if (typeof hash !== 'string') throw new FndError('bundle-hash-invalid')
  return hash
}

/** Reads a field of the head of a transfer. Throws `FndError`. */
export function fieldOf<T>(head: unknown, field: string, check: is.Check<T>): T {
  const value = is.fieldsOf(head)[field]
  if (!check(value)) throw new FndError('invalid-field', { field })
  return value
}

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

/** Cancels a download that nothing reads, so that the sender does not wait for ever. */
export function discard(body: AsyncIterable<Uint8Array>): void {
  // A generator runs its clean-up only if it has been started.
  const cancel = async () => {
    for await (const _ of body) break
  }
  // It fails when the body is being read already, or was interrupted.
  cancel().catch(() => undefined)
}
