import { FndError } from '../errors.ts'
import { contain } from '../faults.ts'
import type { TimerClock } from '../time/clock.ts'

const stallMs = 60_000

/**
 * Ends a body whose reader takes nothing for a minute. It is for bodies that keep an app stopped,
 * which a suspended client must not do for ever. A reader that comes back gets an error.
 */
export function endWhenStalled(
  clock: TimerClock,
  body: AsyncIterable<Uint8Array>,
): AsyncIterable<Uint8Array> {
  const source = body[Symbol.asyncIterator]()
  let hasStalled = false
  const startTimer = () =>
    clock.after(stallMs, () => {
      hasStalled = true
      contain({ operation: 'ending a stalled download' }, () => source.return?.())
    })
  let cancelTimer = startTimer()
  const iterator: AsyncIterator<Uint8Array> = {
    async next() {
      cancelTimer()
      if (hasStalled)
        throw new FndError('volume-failed', { detail: 'the client read nothing for a minute' })
      const step = await source.next()
      if (step.done !== true) cancelTimer = startTimer()
      return step
    },
    async return() {
      cancelTimer()
      await source.return?.()
      return { done: true, value: undefined }
    },
  }
  return { [Symbol.asyncIterator]: () => iterator }
}
