/** Checks random sequences of pool events against the model in `exec/pool/world.ts`. */
import { test } from 'bun:test'
import * as fc from 'fast-check'
import type { Step, StepKind } from '../../exec/pool/demands.ts'
import { takeStep } from '../../exec/pool/steps.ts'
import { World } from '../../exec/pool/world.ts'
import { seed as commitSeed, rounds } from '../../seed.ts'

/** The first seed is fixed, so that a regression can be distinguished from bad luck. */
const seeds = [1, commitSeed]

/** The weights favour the most common events: arrivals, completions and starts. */
const step: fc.Arbitrary<Step> = fc.record({
  what: fc.oneof(
    { weight: 12, arbitrary: fc.constant<StepKind>('acquire') },
    { weight: 8, arbitrary: fc.constantFrom<StepKind>('keep') },
    { weight: 6, arbitrary: fc.constant<StepKind>('ready') },
    { weight: 4, arbitrary: fc.constant<StepKind>('resumed') },
    { weight: 2, arbitrary: fc.constantFrom<StepKind>('resumeFailed', 'pauseFailed') },
    { weight: 6, arbitrary: fc.constantFrom<StepKind>('tick', 'unfit', 'observe', 'fetch') },
    {
      weight: 5,
      arbitrary: fc.constantFrom<StepKind>(
        ...(['failed', 'gone', 'cancel', 'retire', 'define', 'late', 'drain'] as const),
      ),
    },
  ),
  key: fc.constantFrom('one', 'one', 'many', 'many', 'kept', 'big', 'huge'),
  pick: fc.integer({ min: 0, max: 400 }),
})

/** A regression found by a random run: a retired function must not keep an unneeded start. */
const found: Step[] = [
  { what: 'acquire', key: 'one', pick: 0 },
  { what: 'acquire', key: 'one', pick: 0 },
  { what: 'ready', key: 'one', pick: 181 },
  { what: 'retire', key: 'one', pick: 0 },
  { what: 'keep', key: 'one', pick: 0 },
]

for (const seed of seeds) {
  test(`random pool histories keep every invariant (FND_SEED=${seed})`, async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 150, size: 'max' }), steps => {
        const world = new World()
        for (const each of steps) takeStep(world, each)
        world.finish()
      }),
      { seed, numRuns: 250 * rounds, examples: [[found]] },
    )
  })
}

/** The start that a retired function no longer needs leaves its quota to another at once. */
const foundAtQuota = [
  ...['ready one 0', 'acquire many 0', 'acquire many 0', 'acquire one 0', 'ready one 0'],
  ...['ready one 0', 'keep one 189', 'unfit one 0', 'acquire one 0', 'acquire one 0'],
  ...['retire one 0', 'acquire many 0', 'keep one 9'],
].map((line): Step => {
  const [what, key = '', pick] = line.split(' ')
  return { what: what as StepKind, key, pick: Number(pick) }
})

test.each([...seeds])('they also keep an app within its memory quota (FND_SEED=%d)', async seed => {
  const quotas = fc.constantFrom(30, 50, 60, 90)
  await fc.assert(
    fc.property(quotas, fc.array(step, { maxLength: 150, size: 'max' }), (quotaMb, steps) => {
      const world = new World(quotaMb)
      for (const each of steps) takeStep(world, each)
      world.finish()
    }),
    { seed, numRuns: 100 * rounds, examples: [[90, foundAtQuota]] },
  )
})
