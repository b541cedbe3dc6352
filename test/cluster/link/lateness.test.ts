import { expect, test } from 'bun:test'
import fc from 'fast-check'
import { Lateness } from '../../../src/cluster/link/requests-in.ts'
import { seeded } from '../../seed.ts'

/** Both clocks count from anywhere; the sender's as 32 bits. */
const clocks = fc.record({
  ours: fc.nat({ max: 2 ** 33 }),
  theirs: fc.nat({ max: 2 ** 33 }),
  ways: fc.array(fc.integer({ min: 1, max: 5000 }), { minLength: 1, maxLength: 50 }),
})

test('a frame is as late as it was slower than the quickest, whatever the clocks count', () => {
  const property = fc.property(clocks, ({ ours, theirs, ways }) => {
    const lateness = new Lateness()
    let least = Number.POSITIVE_INFINITY
    for (const [at, way] of ways.entries()) {
      least = Math.min(least, way)
      const sentMs = (theirs + at * 10) >>> 0
      expect(lateness.of(sentMs, ours + at * 10 + way)).toBe(way - least)
    }
  })
  fc.assert(property, seeded())
})

test('what was quickest is remembered for a minute at least, and not for ever', () => {
  const lateness = new Lateness()
  lateness.of(0, 10)
  expect(lateness.of(50_000, 50_300)).toBe(290)
  expect(lateness.of(110_000, 110_300)).toBe(290)
  lateness.of(180_000, 180_300)
  expect(lateness.of(250_000, 250_300)).toBe(0)
})
