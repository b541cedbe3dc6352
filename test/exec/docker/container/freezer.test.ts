import { expect, test } from 'bun:test'
import { Freezer } from '../../../../src/exec/docker/container/freezer.ts'

test('a start that is queued behind a pause sees the container as paused', async () => {
  const response = Promise.withResolvers<void>()
  const target = {
    cgroup: { isThawed: true, set: () => true },
    engine: { deadlineMsOf: (ms: number) => ms },
    request: () => response.promise,
    isPausedNow: async () => true,
    isOver: () => false,
    remove: async () => undefined,
  }
  const freezer = new Freezer(target, false)
  const pausing = freezer.pause()
  const seenByStart = freezer.lock.run(async () => freezer.isPaused)
  response.resolve()
  await pausing
  expect(await seenByStart).toBe(true)
})
