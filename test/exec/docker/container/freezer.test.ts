import { expect, spyOn, test } from 'bun:test'
import { Freezer } from '../../../../src/exec/docker/container/freezer.ts'

test('a start that is queued behind a pause sees the container as paused', async () => {
  const response = Promise.withResolvers<void>()
  const target = {
    cgroup: { isThawed: true, set: () => true, freeze: async () => false },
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

test('only a long pause counts against the result of a health command', async () => {
  let nowMs = 0
  using _ = spyOn(performance, 'now').mockImplementation(() => nowMs)
  const target = {
    cgroup: { isThawed: true, set: () => true, freeze: async () => false },
    engine: { deadlineMsOf: (ms: number) => ms },
    request: async () => undefined,
    isPausedNow: async () => true,
    isOver: () => false,
    remove: async () => undefined,
  }
  const freezer = new Freezer(target, false)
  const counts: number[] = []
  for (const pauseMs of [50, 2000, 50]) {
    await freezer.pause()
    nowMs += pauseMs
    counts.push(freezer.longPauses)
    await freezer.resume()
    nowMs += 1000
    counts.push(freezer.longPauses)
  }
  expect(counts).toEqual([0, 0, 1, 1, 1, 1])
})
