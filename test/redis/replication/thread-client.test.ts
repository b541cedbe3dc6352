import { afterEach, expect, jest, spyOn, test } from 'bun:test'
import { startRedisThread } from '../../../src/redis/replication/thread-client.ts'

afterEach(() => void jest.useRealTimers())

test('a thread is not terminated before it has started, however long that takes', async () => {
  const closed = Promise.withResolvers<void>()
  const options = {
    // Without a file the thread never starts, and ends with an error.
    path: '/dev/null/redis.mdb',
    trust: new Int32Array(new SharedArrayBuffer(8)),
    countSubscribers: () => 0,
    onFault: reportError,
    onStart: closed.resolve,
  }
  using terminate = spyOn(Worker.prototype, 'terminate')
  jest.useFakeTimers()
  startRedisThread(options, undefined, { output: () => {}, died: () => {} }).stop()
  jest.advanceTimersByTime(60_000)
  jest.useRealTimers()
  await closed.promise
  expect(terminate).not.toHaveBeenCalled()
})
