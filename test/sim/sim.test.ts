/** A sample of the simulation. test/system/long/sim.test.ts runs many more seeds. */
import { expect, test } from 'bun:test'
import { settingVersions } from '../../src/model/settings/settings.ts'
import { versionOfKind } from '../../src/store/state/codec.ts'
import { allCommands } from '../store/sample.ts'
import { newestSetting } from './control/oracle.ts'
import { runSeed } from './run-seed.ts'
import { controlSeeds, fileSeeds, queueSeeds, redisSeeds } from './sim.ts'
import { World } from './world.ts'

test.each([
  ['Raft and the state', 0, 3],
  ['the queue', queueSeeds, 1],
  ['files', fileSeeds, 1],
  ['Redis', redisSeeds, 1],
  ['the control plane', controlSeeds, 1],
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

test('the simulated clients use the newest command version, so the upgrade gate is tested', () => {
  // Simulated bundles have no content, so a version that adds only a manifest field does not count.
  const kinds = allCommands.map(({ type }) => type).filter(type => type !== 'cluster.note')
  expect(Math.max(...kinds.map(versionOfKind))).toBeLessThanOrEqual(newestSetting.since)
  // The codec refuses a new kind of command by itself, so only a setting depends on the gate.
  expect(newestSetting.since).toBe(Math.max(...Object.values(settingVersions.fn)))
})
