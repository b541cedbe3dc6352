import { expect, test } from 'bun:test'
import { rounds } from '../seed.ts'
import { simulate } from './sim.ts'

/** These have found real or planted bugs. */
const pastSeeds = [40, 49, 66, 82, 88]

test(
  'rollouts keep their invariants under changes, kills and a lack of memory',
  async () => {
    const seen = new Set<string>()
    for (const seed of [...pastSeeds, ...Array.from({ length: 24 * rounds }, (_, at) => at + 1)]) {
      const { violation, counts } = await simulate(seed)
      for (const what of counts.keys()) seen.add(what)
      if (violation === undefined) continue
      const trace = (await simulate(seed, true)).lines.slice(-40).join('\n')
      throw new Error(`seed ${seed} fails after:\n${trace}`, { cause: violation })
    }
    const decisions = [
      'start',
      'replace',
      'rollout.fail',
      'rollout.finish',
      'refused rollout.finish',
    ]
    expect([...seen]).toEqual(expect.arrayContaining([...decisions, 'killed', 'leader killed']))
  },
  120_000 * rounds,
)

test('a seed gives the same run again', async () => {
  expect((await simulate(3, true)).lines).toEqual((await simulate(3, true)).lines)
}, 60_000)
