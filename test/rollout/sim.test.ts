import { expect, setDefaultTimeout, test } from 'bun:test'
import { rounds } from '../seed.ts'
import { type Features, simulate } from './sim.ts'

setDefaultTimeout(120_000 * rounds)

/** These have found real or planted bugs. */
const pastSeeds = [40, 49, 66, 82, 88]

/**
 * Runs the given seeds and a few more. It goes on while one of the events has not occurred, because
 * any change to a timer changes which seeds reach the rare ones.
 */
async function expectInvariants(first: number[], features: Features, events: string[]) {
  const missing = new Set(events)
  const seeds = [...first, ...Array.from({ length: 24 * rounds }, (_, at) => at + 1)]
  for (const [at, seed] of seeds.entries()) {
    if (missing.size === 0 && at >= first.length + 3 * rounds) break
    const { violation, counts } = await simulate(seed, features)
    for (const what of counts.keys()) missing.delete(what)
    if (violation === undefined) continue
    const trace = (await simulate(seed, features, true)).lines.slice(-40).join('\n')
    throw new Error(`seed ${seed} fails after:\n${trace}`, { cause: violation })
  }
  expect([...missing]).toEqual([])
}

test('rollouts keep their invariants under changes, kills and a lack of memory', () => {
  const decisions = ['start', 'replace', 'rollout.fail', 'rollout.finish', 'refused rollout.finish']
  return expectInvariants(pastSeeds, {}, [...decisions, 'killed', 'leader killed'])
})

test.each<[Features, string]>([
  [{ hasWorkers: true }, 'failed by a worker'],
  [{ hasVolume: true }, 'home killed'],
  [{ hasWorkers: true, hasVolume: true }, 'failed by a worker'],
])('rollouts keep their invariants with %j', (features, event) =>
  expectInvariants([], features, ['rollout.finish', event]),
)

test('a seed gives the same run again', async () => {
  const features = { hasWorkers: true, hasVolume: true }
  expect((await simulate(3, features, true)).lines).toEqual(
    (await simulate(3, features, true)).lines,
  )
})
