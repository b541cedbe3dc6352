/** A sample of the simulation. test/system/long/sim.test.ts runs hundreds of seeds. */
import { expect, test } from 'bun:test'
import { runSeed } from './run-seed.ts'
import { fileSeeds, queueSeeds, redisSeeds } from './sim.ts'
import { World } from './world.ts'

test.each([
  ['Raft and the state', 0, 8],
  ['the queue', queueSeeds, 2],
  ['files', fileSeeds, 2],
  ['Redis', redisSeeds, 4],
])('every invariant holds for %s', (_, first, count) => {
  for (let at = 1; at <= count; at++) expect(runSeed(first + at).steps).toBeGreaterThan(0)
})

test('a seed always gives the same trace, and another seed a different one', () => {
  const { traceHash } = runSeed(1)
  expect(runSeed(1).traceHash).toBe(traceHash)
  expect(runSeed(2).traceHash).not.toBe(traceHash)
})

test('a clock that stops advancing is reported, and does not hang the run', () => {
  const world = new World(1, false)
  const again = () => world.after(0, again)
  again()
  expect(() => world.runUntil(1, () => undefined)).toThrow('time stands still')
})
