/** Placement of many calls when each node decides alone, from stale reports. */
import { beforeEach, describe, expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { Cluster, callOf, chance, rewindChance, type SimFn } from '../../lb/cluster.ts'
import { seeded } from '../../seed.ts'

beforeEach(rewindChance)

const js: SimFn = {
  id: 'js',
  memoryMb: 128,
  concurrency: 100,
  startMs: 50,
  idleTimeoutMs: 30_000,
}

/** Enough for one instance per call. */
const memoryMb = 128_000
/** At this duration, one node can still run 1,000 calls before their wait times out. */
const runMsMax = 100

describe('a burst of first calls', () => {
  const herd = fc.record({
    nodes: fc.integer({ min: 2, max: 12 }),
    concurrency: fc.constantFrom(1, 10, 100),
    runMs: fc.integer({ min: 1, max: runMsMax }),
    withinMs: fc.integer({ min: 1, max: 200 }),
    computes: fc.boolean(),
  })

  /** The first instances of these calls expect a wait of seconds, which soon shrinks. */
  const quickCalls = { nodes: 2, concurrency: 1, runMs: 10, withinMs: 27, computes: false } as const

  function startsOf(nodes: number, given: Omit<SimFn, 'id'> & { runMs: number; withinMs: number }) {
    const cluster = new Cluster({ nodes, memoryMb })
    const fn = { ...js, ...given }
    for (let index = 0; index < 1000; index += 1) {
      const atMs = 1 + (index * given.withinMs) / 1000
      cluster.agenda.add(atMs, () => cluster.arrive(fn, given.runMs, index % nodes))
    }
    cluster.agenda.run(120_000)
    expect([cluster.times.length, cluster.failed]).toEqual([1000, 0])
    return cluster.starts
  }

  test('starts no more instances in a cluster than on a single node', async () => {
    await fc.assert(
      fc.property(herd, ({ nodes, ...given }) => {
        const fn = { ...js, ...given }
        // One pool's count jumps at its thresholds: 5 starts for calls of 10 ms, 43 for 12.5 ms.
        // Network delay can tip a cluster over one, so the baseline covers both sides.
        const slower = { ...fn, runMs: Math.min(runMsMax, 1.25 * fn.runMs) }
        const alone = Math.max(startsOf(1, fn), startsOf(1, slower))
        const together = startsOf(nodes, fn)
        // Work that would occupy all cores of one node for seconds justifies starts on other nodes.
        const isLong = given.computes && 1000 * given.runMs > 3000
        // A pool's decisions depend on timing, which forwarding shifts a little.
        expect(together).toBeLessThanOrEqual(isLong ? 1.5 * nodes * alone : 1.1 * alone + 1)
      }),
      { ...seeded(12), examples: [[quickCalls], [{ ...quickCalls, runMs: 2, computes: true }]] },
    )
  })
})

/** Schedules `perS` calls per second at random times, each to a random node. */
function steady(cluster: Cluster, fn: SimFn, perS: number, untilMs: number): void {
  const next = () => {
    if (cluster.agenda.nowMs > untilMs) return
    const open = cluster.nodes.filter(node => !node.isCut)
    const from = open[Math.floor(chance() * open.length)]
    if (from !== undefined) cluster.arrive(fn, 20, from.id)
    cluster.agenda.after((-Math.log(1 - chance()) * 1000) / perS, next)
  }
  cluster.agenda.after(chance() * 1000, next)
}

describe('functions with the same home node, while other nodes have memory,', () => {
  function begun(apartMs: number, nodes: number): Cluster {
    const cluster = new Cluster({ nodes, memoryMb: 1000 })
    const homeOf = (id: string) => cluster.nodes[0]?.place(callOf({ ...js, id }))
    const ids = Array.from({ length: 100 }, (_, index) => `fn-${index}`)
    const three = ids.filter(id => homeOf(id) === homeOf('fn-0')).slice(0, 3)
    for (const [at, id] of three.entries()) {
      const fn = { ...js, id, memoryMb: 600 }
      cluster.agenda.add(1 + at * apartMs, () => {
        cluster.arrive(fn, 20, Math.floor(chance() * 3))
        steady(cluster, fn, 5, 10_000)
      })
    }
    return cluster
  }

  test.each([0, 5, 30, 60])('evict no instance when they start %d ms apart', apartMs => {
    for (let run = 0; run < 100; run++) {
      // Leave spare capacity: between two load reports, a function may start on two nodes.
      const cluster = begun(apartMs, 5)
      cluster.agenda.run(11_000)
      expect([cluster.evicted, cluster.failed]).toEqual([0, 0])
    }
  })

  test('start once each when a load report arrives between their first calls', () => {
    for (let run = 0; run < 100; run++) {
      const cluster = begun(110, 3)
      cluster.agenda.run(11_000)
      expect([cluster.starts, cluster.evicted, cluster.failed]).toEqual([3, 0, 0])
    }
  })
})

test('a flapping node causes few extra starts', () => {
  const fns = Array.from({ length: 60 }, (_, index) => ({ ...js, id: `fn-${index}` }))
  const cluster = new Cluster({ nodes: 5, memoryMb: 16_000 })
  for (const fn of fns) steady(cluster, fn, 2, 300_000)
  cluster.agenda.run(20_000)
  const before = cluster.starts
  expect(before).toBeLessThan(70)
  for (let round = 0; round < 40; round += 1) {
    cluster.agenda.run(20_000 + round * 5000)
    cluster.cut(2)
    cluster.agenda.run(22_500 + round * 5000)
    cluster.heal(2)
  }
  cluster.agenda.run(310_000)
  expect(cluster.failed).toBe(0)
  // Functions homed on that node start elsewhere once, and stay there.
  const itsOwn = fns.filter(fn => cluster.nodes[2]?.pool.loadOf(fn.id, 0) !== undefined).length
  expect(cluster.starts - before).toBeLessThanOrEqual(2 * itsOwn)
})

test('a full cluster refuses calls after few tries, and tries no node twice', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 2, max: 10 }), fc.constantFrom(1, 10), (nodes, concurrency) => {
      const cluster = new Cluster({ nodes, memoryMb: 256, waitingMax: 20 })
      const fn = { ...js, concurrency }
      const calls = 4000
      for (let index = 0; index < calls; index += 1) {
        cluster.agenda.add(1 + index, () => cluster.arrive(fn, 3000, index % nodes))
      }
      cluster.agenda.run(200_000)
      expect(cluster.failed + cluster.times.length).toBe(calls)
      expect(cluster.failed).toBeGreaterThan(0)
      expect(cluster.repeatedAttempts).toBe(0)
      expect(cluster.attempts / calls).toBeLessThan(2.5)
    }),
    seeded(4),
  )
})

test('a CPU-bound function spreads evenly over as many nodes as it needs', () => {
  const cluster = new Cluster({ nodes: 5, memoryMb: 16_000 })
  // Five cores of ten, in calls of 20 ms.
  steady(cluster, { ...js, computes: true }, 250, 40_000)
  cluster.agenda.run(15_000)
  cluster.times.length = 0
  const starts = cluster.starts
  cluster.agenda.run(45_000)
  expect(cluster.starts - starts).toBeLessThanOrEqual(1)
  const sorted = cluster.times.sort((a, b) => a - b)
  expect(sorted[Math.floor(sorted.length * 0.99)]).toBeLessThan(200)
})
