import { expect, test } from 'bun:test'
import { disposeAfter } from '../../../src/base/streams/dispose-after.ts'
import { endWhenStalled } from '../../../src/base/streams/stalled-reader.ts'
import { systemClock, type TimerClock } from '../../../src/base/time/clock.ts'

test.each([0, 2])('a reader that stalls after %d chunks loses the body', async count => {
  const timers = new Set<() => void>()
  const clock: TimerClock = {
    ...systemClock,
    after(_, run) {
      timers.add(run)
      return () => void timers.delete(run)
    },
  }
  const chunks = async function* () {
    for (;;) yield new Uint8Array(1)
  }
  const released = Promise.withResolvers<void>()
  const body = disposeAfter(chunks(), { [Symbol.asyncDispose]: async () => released.resolve() })
  const reader = endWhenStalled(clock, body)[Symbol.asyncIterator]()
  for (let index = 0; index < count; index++) await reader.next()
  expect(timers.size).toBe(1)
  for (const run of timers) run()
  await released.promise
  await expect(reader.next()).rejects.toThrow('read nothing')
})
