/** The buckets, and a simulation that checks the error across nodes that resources.md states. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { networkOf } from '../../src/gateway/forwarded.ts'
import { type RateCount, RateLimiter, rateReportMs } from '../../src/lb/rate-limiter.ts'
import type { Rate } from '../../src/model/settings/setting-types.ts'
import { seed } from '../seed.ts'

function take(limiter: RateLimiter, rate: Rate, nowMs: number, caller = 0, fnId = 'f'): boolean {
  if (limiter.waitMs(fnId, caller, rate, 1, nowMs) > 0) return false
  limiter.charge(fnId, caller, rate, 1, nowMs)
  limiter.note(fnId, caller, 1)
  return true
}

test.each([3, 7, 600])('%d/m allows that many at once, and the wait is exact', count => {
  const [limiter, rate, nowMs] = [new RateLimiter(), { count, periodMs: 60_000 }, 1e9 + 0.1]
  const taken = Array.from({ length: count + 5 }, () => take(limiter, rate, nowMs))
  expect(taken.filter(Boolean)).toHaveLength(count)
  const waitMs = limiter.waitMs('f', 0, rate, 3, nowMs)
  expect(waitMs).toBeCloseTo((3 * 60_000) / count, 2)
  expect(limiter.waitMs('f', 0, rate, 3, nowMs + waitMs * 0.99)).toBeGreaterThan(0)
  expect(limiter.waitMs('f', 0, rate, 3, nowMs + waitMs)).toBe(0)
})

test('a flood of callers is bounded, and frees no heavy caller and no other function', () => {
  const limiter = new RateLimiter({ bucketsMax: 100, countsMax: 20 })
  const rate = { count: 3, periodMs: 3_600_000 }
  const once = { ...rate, count: 1 }
  while (take(limiter, rate, 0));
  take(limiter, once, 0, 0, 'other')
  for (let caller = 1; caller < 5000; caller++) {
    expect(take(limiter, rate, caller, caller)).toBe(true)
    expect(limiter.size).toBeLessThanOrEqual(100)
  }
  expect([take(limiter, rate, 5000), take(limiter, once, 5000, 0, 'other')]).toEqual([false, false])
  take(limiter, rate, 5000, 0, 'late')
  const report = limiter.takeReport()
  expect([report.length, report.at(-1)]).toEqual([21, ['late', 0, 1]])
})

test('IPv6 callers are told apart by their /64', () => {
  const same = ['2001:db8:0:1::5', '2001:DB8:0000:1:a:b:c:d', '2001:db8::1:0:0:0:9']
  expect(new Set(same.map(networkOf)).size).toBe(1)
  const others = ['2001:db8:0:1::', '2001:db8:0:2::', '2001:db8::1', '192.0.2.1', '192.0.2.2']
  expect(new Set(others.map(networkOf)).size).toBe(5)
})

const stepMs = 20

/** `offered` gives the calls that arrive at a node in a step. Returns those accepted, by step. */
function simulate(
  { nodes, rate, latencyMs }: { nodes: number; rate: Rate; latencyMs: number },
  steps: number,
  offered: (node: number, step: number) => number,
): number[] {
  const limiters = Array.from({ length: nodes }, () => new RateLimiter())
  const inFlight: { from: number; dueMs: number; counts: RateCount[] }[] = []
  return Array.from({ length: steps }, (_, step) => {
    const nowMs = step * stepMs
    while ((inFlight[0]?.dueMs ?? Infinity) <= nowMs) {
      const { from, counts = [] } = inFlight.shift() ?? {}
      for (const limiter of limiters.filter((_, node) => node !== from)) {
        for (const [fnId, caller, calls] of counts) limiter.charge(fnId, caller, rate, calls, nowMs)
      }
    }
    let accepted = 0
    for (const [from, limiter] of limiters.entries()) {
      for (let left = offered(from, step); left > 0 && take(limiter, rate, nowMs); left--)
        accepted++
      if ((nowMs + from * stepMs) % rateReportMs !== 0) continue
      inFlight.push({ from, dueMs: nowMs + latencyMs, counts: limiter.takeReport() })
    }
    return accepted
  })
}

const clusters = fc.record({
  nodes: fc.integer({ min: 2, max: 7 }),
  rate: fc.record({ count: fc.constantFrom(1, 10, 100), periodMs: fc.constantFrom(1000, 60_000) }),
  latencyMs: fc.constantFrom(20, 100, 400),
})
const sum = (counts: number[]) => counts.reduce((total, count) => total + count, 0)

test(`no period has more calls than the manual's bound (FND_SEED=${seed})`, async () => {
  const phase = fc.array(fc.constantFrom(0, 0, 1, 1000), { minLength: 7, maxLength: 7 })
  const phases = fc.array(phase, { minLength: 20, maxLength: 20 })
  const property = fc.property(clusters, phases, (cluster, loads) => {
    const { nodes, rate, latencyMs } = cluster
    const perMs = rate.count / rate.periodMs
    const excessMax = nodes * rate.count + (nodes - 1) * perMs * (rateReportMs + latencyMs)
    const accepted = simulate(
      cluster,
      1000,
      (node, step) => loads[Math.floor(step / 50)]?.[node] ?? 0,
    )
    // The excess over the rate, in the worst period that ends at each step.
    let [excess, worst] = [0, 0]
    for (const count of accepted) {
      excess = Math.max(0, excess - perMs * stepMs) + count
      worst = Math.max(worst, excess)
    }
    expect(worst).toBeLessThanOrEqual(excessMax + 0.01)
  })
  await fc.assert(property, { seed, numRuns: 40 })
})

test.each([2, 3, 7])('of %d nodes, one gets the whole limit, and all together no more', nodes => {
  const cluster = { nodes, rate: { count: 100, periodMs: 1000 }, latencyMs: 20 }
  const minute = 60_000 / stepMs + 1
  expect(sum(simulate(cluster, minute, node => (node === 1 ? 1000 : 0)))).toBe(100 + 6000)
  const spread = simulate(cluster, minute, () => 1000)
  expect(spread[0]).toBe(nodes * 100)
  expect(Math.abs(sum(spread) / 6100 - 1)).toBeLessThan(0.02)
  // Steady traffic at the limit is never refused, wherever it arrives.
  const steady = simulate(cluster, minute, (node, step) => (step % nodes === node ? 2 : 0))
  expect(sum(steady)).toBe(2 * minute)
})
