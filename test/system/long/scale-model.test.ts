/** Checks the autoscaling hint on random usage histories, and on clusters that follow it. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { type ScaleHint, scaleHint } from '../../../src/lb/autoscale/hint.ts'
import { type NodeUsage, periodsMax, type Usage } from '../../../src/lb/autoscale/usage.ts'
import { quiet, repeatUsage, withoutCores, withoutMemory } from '../../lb/usages.ts'
import { seeded } from '../../seed.ts'

const share = fc.double({ min: 0, max: 1, noNaN: true })
const lightUsage: fc.Arbitrary<Usage> = fc.record({
  cores: fc.double({ min: 0, max: 0.7, noNaN: true }),
  own: fc.double({ min: 0, max: 0.7, noNaN: true }),
  calls: fc.double({ min: 0, max: 50, noNaN: true }),
  memoryMb: fc.nat(1000),
  waitMs: fc.nat(100),
  memoryWaitMs: fc.constant(0),
  refused: fc.constant(0),
})
const shortage = fc.constantFrom(withoutMemory, withoutCores, { ...quiet, refused: 1 })

/** Most histories have no shortage, so that all three hints occur. */
const history = fc.oneof(
  { weight: 4, arbitrary: fc.array(lightUsage, { minLength: periodsMax, maxLength: periodsMax }) },
  { weight: 1, arbitrary: fc.array(fc.oneof(lightUsage, shortage), { maxLength: periodsMax }) },
)
const node = fc.record({
  id: fc.nat(),
  name: fc.constant('n'),
  cores: fc.constantFrom(1, 2, 8),
  memoryMb: fc.constantFrom(1000, 4000),
  periods: history,
})
const view = fc.record({
  nodes: fc.array(node, { maxLength: 7 }),
  missing: fc.oneof({ weight: 3, arbitrary: fc.constant([]) }, fc.constant(['gone'])),
  voters: fc.constantFrom(1, 3, 5),
})

function choicesOf<T>(all: readonly T[], count: number): T[][] {
  if (count === 0) return [[]]
  return all.flatMap((one, at) =>
    choicesOf(all.slice(at + 1), count - 1).map(rest => [one, ...rest]),
  )
}

test('the wanted number of nodes agrees with the hint', async () => {
  await fc.assert(
    fc.property(view, seen => {
      const { hint, there, wanted, findings } = scaleHint(seen)
      expect(there).toBe(seen.nodes.length + seen.missing.length)
      expect(Math.sign(wanted - there)).toBe({ out: 1, steady: 0, in: -1 }[hint])
      expect(findings.length).toBeGreaterThan(0)
    }),
    seeded(75),
  )
})

/** Guarantees one scale-in, whatever the seed. */
const idleCluster: ReturnType<typeof view.generate>['value'] = {
  nodes: [1, 2, 3].map(id => ({
    id,
    name: 'n',
    cores: 2,
    memoryMb: 4000,
    periods: repeatUsage(periodsMax, quiet),
  })),
  missing: [],
  voters: 1,
}

test('after any scale-in, the remaining nodes could have carried the whole load', async () => {
  const seen = { in: 0 }
  await fc.assert(
    fc.property(view, ({ nodes, missing, voters }) => {
      const { hint, wanted } = scaleHint({ nodes, missing, voters })
      if (hint !== 'in') return
      seen.in += 1
      expect(missing).toEqual([])
      expect(wanted).toBeGreaterThanOrEqual(voters)
      for (const left of choicesOf(nodes, wanted)) {
        for (let at = 0; at < periodsMax; at += 1) {
          const sum = (some: readonly NodeUsage[], figure: (node: NodeUsage) => number) =>
            some.reduce((total, one) => total + figure(one), 0)
          const usageOf = ({ periods }: NodeUsage) => periods[at] as Usage
          const cores = sum(nodes, one => usageOf(one).cores * one.cores)
          expect(cores).toBeLessThan(sum(left, one => one.cores))
          const memoryMb = sum(nodes, one => usageOf(one).memoryMb)
          expect(memoryMb).toBeLessThan(sum(left, one => one.memoryMb))
          expect(sum(nodes, one => usageOf(one).own)).toBeLessThan(left.length)
        }
      }
    }),
    { ...seeded(), examples: [[idleCluster]] },
  )
  expect(seen.in).toBeGreaterThan(0)
})

test('serial calls, and functions at their own limits, never cause a scale-out', async () => {
  const lone = fc.record({
    cores: share,
    own: share,
    calls: fc.double({ min: 0, max: 1.9, noNaN: true }),
    memoryMb: fc.nat(1000),
    waitMs: fc.nat(60_000),
    memoryWaitMs: fc.constant(0),
    refused: fc.constant(0),
  })
  const periods = fc.array(lone, { maxLength: periodsMax })
  await fc.assert(
    fc.property(fc.array(fc.record({ ...nodeFields, periods }), { maxLength: 5 }), nodes => {
      expect(scaleHint({ nodes, missing: [], voters: 1 }).hint).not.toBe('out')
    }),
    seeded(75),
  )
})

const nodeFields = {
  id: fc.nat(),
  name: fc.constant('n'),
  cores: fc.constantFrom(1, 2),
  memoryMb: fc.constant(1000),
}

test('an `out` hint lasts at least three minutes', async () => {
  const minutes = fc.array(fc.tuple(fc.boolean(), fc.integer({ min: 1, max: 12 })), {
    minLength: 10,
    maxLength: 40,
  })
  await fc.assert(
    fc.property(minutes, stretches => {
      const usages = stretches.flatMap(([isShort, count]) =>
        repeatUsage(count, isShort ? withoutMemory : quiet),
      )
      let outPeriods = Number.POSITIVE_INFINITY
      for (let end = 1; end <= usages.length; end += 1) {
        const periods = usages.slice(Math.max(0, end - periodsMax), end)
        const nodes = [{ id: 1, name: 'n1', cores: 2, memoryMb: 1000, periods }]
        if (scaleHint({ nodes, missing: [], voters: 1 }).hint === 'out') {
          outPeriods = outPeriods === Number.POSITIVE_INFINITY ? 1 : outPeriods + 1
        } else {
          expect(outPeriods).toBeGreaterThanOrEqual(18)
          outPeriods = Number.POSITIVE_INFINITY
        }
      }
    }),
    seeded(75),
  )
})

/** A cluster with constant, evenly spread load that always follows the hint. */
class HintFollower {
  readonly #coresBusy: number
  readonly #memoryMb: number
  readonly #noise: () => number
  count: number
  #periods: Usage[] = []

  constructor(count: number, coresBusy: number, memoryMb: number, noise: () => number) {
    this.count = count
    this.#coresBusy = coresBusy
    this.#memoryMb = memoryMb
    this.#noise = noise
  }

  advance(): void {
    const cores = (this.#coresBusy * this.#noise()) / (2 * this.count)
    const memoryMb = (this.#memoryMb * this.#noise()) / this.count
    const isFull = memoryMb > 1000
    const wait = isFull ? { waitMs: 5000, memoryWaitMs: 5000 } : {}
    const usage = { ...quiet, calls: 50, cores: Math.min(1, cores), ...wait }
    this.#periods = [...this.#periods, { ...usage, memoryMb: Math.min(1000, memoryMb) }].slice(-60)
  }

  followHint(voters: number): ScaleHint['hint'] {
    const one = { id: 1, name: 'n', cores: 2, memoryMb: 1000, periods: this.#periods }
    const nodes = Array.from({ length: this.count }, () => one)
    const { hint, wanted } = scaleHint({ nodes, missing: [], voters })
    if (wanted !== this.count) this.#periods = []
    this.count = wanted
    return hint
  }
}

test('a cluster that follows the hint converges and never reverses', async () => {
  // The noise repeats with the hint's window. Otherwise a load right at a threshold may cross it
  // for the first time after hours, and the hint is then right to change.
  const length = 2 * periodsMax
  const factor = fc.double({ min: 0.95, max: 1.05, noNaN: true })
  const noise = fc.array(factor, { minLength: length, maxLength: length })
  const load = fc.record({
    count: fc.integer({ min: 1, max: 20 }),
    cores: fc.double({ min: 0.1, max: 40, noNaN: true }),
    memoryMb: fc.integer({ min: 100, max: 20_000 }),
    voters: fc.constantFrom(1, 3),
  })
  await fc.assert(
    fc.property(load, noise, ({ count, cores, memoryMb, voters }, values) => {
      let draws = 0
      const next = () => values[draws++ % length] as number
      const cluster = new HintFollower(Math.max(count, voters), cores, memoryMb, next)
      const hints = new Set<string>()
      const hours = 4
      for (let minute = 0; minute < hours * 60; minute += 1) {
        for (let period = 0; period < 6; period += 1) cluster.advance()
        const hint = cluster.followHint(voters)
        hints.add(hint)
        if (minute > (hours - 1) * 60) expect(hint).toBe('steady')
      }
      expect(hints.has('out') && hints.has('in')).toBe(false)
      expect(cluster.count * 2).toBeGreaterThan(cores * 0.9)
      expect(cluster.count * 1000).toBeGreaterThan(memoryMb * 0.95)
    }),
    seeded(15),
  )
})
