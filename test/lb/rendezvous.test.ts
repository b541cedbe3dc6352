import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { distanceOf, hashOf } from '../../src/lb/rendezvous.ts'
import { seeded } from '../seed.ts'

/** Returns each function's rendezvous order over nodes with these weights. */
function ordersOf(fns: readonly string[], weights: ReadonlyMap<number, number>): number[][] {
  return fns.map(fn => {
    const hash = hashOf(fn)
    const all = Array.from(weights, ([id, weight]) => ({ id, at: distanceOf(hash, id, weight) }))
    return all.sort((a, b) => a.at - b.at).map(each => each.id)
  })
}

/** Ids like fnd's, which differ only in their last characters. */
function fnIds(count: number, salt: number): string[] {
  const tail = (index: number) =>
    (salt * 100_000 + index).toString(32).toUpperCase().padStart(12, '0')
  return Array.from({ length: count }, (_, index) => `01KD000000NG8G${tail(index)}`)
}

/**
 * Chi squared of counts against their expected shares, as a normal score. With few counts its tail
 * is far from normal, so this takes the cube root (Wilson and Hilferty).
 */
function deviation(counts: readonly number[], shares: readonly number[]): number {
  const all = counts.reduce((sum, one) => sum + one, 0)
  const chi2 = counts.reduce((sum, one, index) => {
    const expected = all * (shares[index] ?? 0)
    return sum + (one - expected) ** 2 / expected
  }, 0)
  const degreesOfFreedom = counts.length - 1
  const variance = 2 / (9 * degreesOfFreedom)
  return (Math.cbrt(chi2 / degreesOfFreedom) - 1 + variance) / Math.sqrt(variance)
}

const nodeIds = fc.uniqueArray(fc.integer({ min: 1, max: 100_000 }), {
  minLength: 2,
  maxLength: 16,
})

test('first and second homes are spread by weight over 2 to 16 nodes', async () => {
  await fc.assert(
    fc.property(nodeIds, fc.nat(10_000), fc.boolean(), (ids, salt, isEven) => {
      const weights = new Map(
        ids.map((id, index) => [id, isEven ? 8000 : 1000 * (1 + (index % 4))]),
      )
      const sum = [...weights.values()].reduce((a, b) => a + b, 0)
      const orders = ordersOf(fnIds(4000, salt), weights)
      const firsts = ids.map(id => orders.filter(order => order[0] === id).length)
      expect(
        deviation(
          firsts,
          [...weights.values()].map(one => one / sum),
        ),
      ).toBeLessThan(4.8)
      // The functions of a lost node are spread evenly over the others.
      const [lost = 0] = ids
      const rest = ids.filter(id => id !== lost)
      if (!isEven || rest.length < 2) return
      const failoverNodes = orders.filter(order => order[0] === lost).map(order => order[1])
      const counts = rest.map(id => failoverNodes.filter(heir => heir === id).length)
      expect(
        deviation(
          counts,
          rest.map(() => 1 / rest.length),
        ),
      ).toBeLessThan(4.8)
    }),
    seeded(30),
  )
})

test('only functions of an added or removed node change their home', async () => {
  await fc.assert(
    fc.property(nodeIds, fc.nat(10_000), fc.nat(15), (ids, salt, pick) => {
      const all = new Map(ids.map(id => [id, 8000]))
      const gone = ids[pick % ids.length] ?? 0
      const left = new Map([...all].filter(([id]) => id !== gone))
      const fns = fnIds(300, salt)
      const [before, after] = [ordersOf(fns, all), ordersOf(fns, left)]
      expect(after).toEqual(before.map(order => order.filter(id => id !== gone)))
    }),
    seeded(100),
  )
})
