/** Tests fairness between apps on a full node, by simulating a pool in steps of 10 ms. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { idleGraceMs, lifetimeFloorMs } from '../../../src/exec/pool/fairness.ts'
import { type Demand, Pool, type PoolLimits, sweepMs } from '../../../src/exec/pool/pool.ts'
import { seed as commitSeed, seeded } from '../../seed.ts'
import { hello, limits } from './harness.ts'

interface Call {
  readonly key: string
  readonly runMs: number
  readonly sinceMs: number
  /** The caller sends the next call when this one has finished. */
  readonly repeats: boolean
  waitedMs?: number
  outcome?: 'done' | 'busy'
}

interface Instance {
  readonly demand: Demand
  readyAtMs: number | undefined
  /** Running calls, with their finish times. */
  readonly calls: Map<Call, number>
}

const stepMs = 10
const startMs = 30

class Node {
  readonly pool: Pool<Call>
  readonly instances = new Map<number, Instance>()
  readonly calls: Call[] = []
  readonly #demands = new Map<string, Demand>()
  readonly #memoryMbMax: number
  nowMs = 0
  starts = 0
  isRepeating = true

  /** Keys are `app` or `app/function`. */
  constructor(fns: Record<string, Partial<Demand>>, changes: Partial<PoolLimits> = {}) {
    const all = { ...limits, memoryMbMax: 512, ...changes }
    this.pool = new Pool(all)
    this.#memoryMbMax = all.memoryMbMax
    for (const [key, given] of Object.entries(fns)) {
      const demand = { ...hello, key, appId: key.replace(/\/.*/, ''), ...given }
      this.#demands.set(key, demand)
      this.pool.define(demand, 0)
    }
    this.#follow()
  }

  call(key: string, runMs: number, repeats = false): Call {
    const call: Call = { key, runMs, sinceMs: this.nowMs, repeats }
    this.calls.push(call)
    const placement = this.pool.acquire(key, call, this.nowMs)
    if (typeof placement === 'number') this.#begin(call, placement)
    else if (placement !== 'waiting') call.outcome = 'busy'
    this.#follow()
    return call
  }

  load(key: string, callers: number, runMs: number): this {
    for (let each = 0; each < callers; each++) this.call(key, runMs, true)
    return this
  }

  run(ms: number): this {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.nowMs += stepMs
      for (const [id, instance] of [...this.instances]) this.#advance(id, instance)
      if (this.nowMs % sweepMs === 0) this.pool.tick(this.nowMs)
      this.#follow()
    }
    return this
  }

  count(key: string): number {
    return [...this.instances.values()].filter(({ demand }) => demand.key === key).length
  }

  get refused(): Call[] {
    return this.calls.filter(({ outcome }) => outcome === 'busy')
  }

  #advance(id: number, instance: Instance): void {
    if (instance.readyAtMs !== undefined && instance.readyAtMs <= this.nowMs) {
      instance.readyAtMs = undefined
      this.pool.ready(id, this.nowMs)
      this.#follow()
    }
    for (const [call, endMs] of [...instance.calls]) {
      if (endMs > this.nowMs) continue
      instance.calls.delete(call)
      call.outcome = 'done'
      this.pool.release(id, call.runMs, 'keep', this.nowMs)
      this.#follow()
      if (call.repeats && this.isRepeating) this.call(call.key, call.runMs, true)
    }
  }

  #begin(call: Call, id: number): void {
    const instance = this.instances.get(id) as Instance
    if (call.waitedMs !== undefined) throw new Error('a call began twice')
    call.waitedMs = this.nowMs - call.sinceMs
    instance.calls.set(call, this.nowMs + call.runMs)
    if (instance.calls.size > instance.demand.concurrency) throw new Error('too many calls')
  }

  #follow(): void {
    for (const effect of this.pool.takeEffects()) {
      if (effect.do === 'assign') this.#begin(effect.call, effect.instance)
      else if (effect.do === 'fail') effect.call.outcome = 'busy'
      else if (effect.do === 'stop') {
        if (this.instances.get(effect.instance)?.calls.size !== 0)
          throw new Error('a call was killed')
        this.instances.delete(effect.instance)
      } else if (effect.do === 'start') this.#start(effect.instance, effect.key)
    }
  }

  #start(id: number, key: string): void {
    const demand = this.#demands.get(key) as Demand
    this.instances.set(id, { demand, readyAtMs: this.nowMs + startMs, calls: new Map() })
    this.starts += 1
    const usedMb = [...this.instances.values()].reduce((sum, one) => sum + one.demand.memoryMb, 0)
    if (usedMb > this.#memoryMbMax) throw new Error('the memory is used twice')
  }
}

test("a lone app fills the node, and yields to another app's first call", () => {
  const node = new Node({ greedy: {}, other: {} }).load('greedy', 32, 4000).run(2000)
  expect(node.count('greedy')).toBe(4)
  const first = node.call('other', 10)
  node.run(2200)
  expect([first.outcome, node.count('greedy'), node.starts]).toEqual(['done', 3, 5])
  node.run(idleGraceMs + 500)
  expect([node.count('greedy'), node.refused]).toEqual([4, []])
})

test('the other app keeps its instance between its calls', () => {
  const node = new Node({ greedy: {}, other: {} }).load('greedy', 32, 4000).run(2000)
  node.call('other', 10)
  node.run(3000)
  const waits = Array.from({ length: 30 }, () => node.run(3000).call('other', 10).waitedMs)
  expect([new Set(waits), node.starts]).toEqual([new Set([0]), 5])
})

test('two small apps do not evict each other while a third holds the rest', () => {
  const node = new Node({ greedy: {}, a: {}, b: {} }).load('greedy', 32, 3000).run(2000)
  for (let each = 0; each < 20; each++) node.run(2000).call(each % 2 === 0 ? 'a' : 'b', 10)
  expect([node.count('greedy'), node.starts, node.refused]).toEqual([2, 6, []])
})

test("a first call evicts an idle instance when the large app's calls never finish", () => {
  const node = new Node({ greedy: {}, a: {}, b: {} }).load('a', 1, 10).run(100)
  const first = node.load('greedy', 8, 200_000).run(2000).call('b', 10)
  node.run(5500)
  expect(first.outcome).toBe('done')
})

test('two apps with backlogs get half each, and then nothing is restarted', () => {
  const node = new Node({ a: {}, b: {} }, { memoryMbMax: 1024 })
  node.load('a', 32, 1000).run(5000).load('b', 32, 1000).run(60_000)
  expect([node.count('a'), node.count('b'), node.starts, node.refused]).toEqual([4, 4, 12, []])
})

test('many functions give an app no larger share', () => {
  const node = new Node({ 'a/1': {}, 'a/2': {}, 'a/3': {}, b: {} }, { memoryMbMax: 1024 })
  for (const key of ['a/1', 'a/2', 'a/3']) node.load(key, 16, 1000)
  node.run(5000).load('b', 32, 1000).run(30_000)
  expect([node.count('b'), node.refused]).toEqual([4, []])
})

test('memory is reserved for a large instance, and not reclaimed meanwhile', () => {
  const node = new Node({ greedy: {}, large: { memoryMb: 384 } })
  for (const runMs of [1000, 2300, 3700, 5100]) node.load('greedy', 4, runMs)
  const first = node.run(2000).call('large', 10)
  node.run(6000)
  expect([first.outcome, node.starts]).toEqual(['done', 5])
})

test('the instance whose call finishes first yields, and a long call continues', () => {
  const node = new Node({ greedy: {}, other: {} })
  const long = node.call('greedy', 200_000)
  const first = node.load('greedy', 8, 1000).run(3000).call('other', 10)
  node.run(1200)
  expect([first.outcome, long.outcome]).toEqual(['done', undefined])
})

test("an extra instance yields before a function's last one", () => {
  const node = new Node({ 'a/web': { concurrency: 10 }, 'a/batch': {}, b: {} })
  node.load('a/web', 2, 10).run(100)
  const first = node.load('a/batch', 16, 4000).run(3000).call('b', 10)
  node.run(3000)
  expect([first.outcome, node.count('a/web'), node.starts]).toEqual(['done', 1, 5])
})

test('an instance with many calls drains, and only one does', () => {
  const node = new Node({ greedy: { concurrency: 10 }, other: {} })
  for (let each = 0; each < 100; each++) node.load('greedy', 1, 2000 + 30 * each)
  const first = node.run(10_000).call('other', 10)
  node.run(6000)
  expect([first.outcome, node.count('greedy'), node.starts]).toEqual(['done', 3, 5])
})

test('a draining instance takes calls again when the other caller leaves', () => {
  const node = new Node({ greedy: { concurrency: 4, memoryMb: 512 }, other: {} })
  node.call('greedy', 100_000)
  const first = node.load('greedy', 1, 100).run(3000).call('other', 10)
  const held = node.run(500).call('greedy', 10)
  expect(held.waitedMs).toBeUndefined()
  node.pool.cancel(first, node.nowMs)
  node.run(100)
  expect([held.outcome, node.starts]).toEqual(['done', 1])
})

test('an instance that does not drain takes calls again before they time out', () => {
  const node = new Node({ greedy: { concurrency: 4, memoryMb: 512 }, other: {} })
  node.call('greedy', 1_000_000)
  const first = node.load('greedy', 1, 100).run(3000).call('other', 10)
  node.run(70_000)
  expect(node.refused).toEqual([first])
})

test('apps take turns where only one instance fits', () => {
  const node = new Node({ a: { memoryMb: 512 }, b: { memoryMb: 512 } })
  node.load('a', 4, 50).run(1000).load('b', 4, 50).run(60_000)
  expect(node.refused).toEqual([])
  expect(Math.max(...node.calls.map(({ waitedMs = 0 }) => waitedMs))).toBeLessThan(
    2 * lifetimeFloorMs,
  )
  expect(node.starts).toBeLessThanOrEqual(61_000 / lifetimeFloorMs + 1)
})

test.each([0, 4, 8])('minimum instances cannot lock another app out, with %d callers', callers => {
  const node = new Node({ greedy: { instancesMin: 4 }, other: { idleTimeoutMs: 30_000 } })
  node.load('greedy', callers, 1000)
  for (let each = 0; each < 10; each++) node.run(3000).call('other', 10)
  expect([node.count('greedy'), node.count('other'), node.starts]).toEqual([3, 1, 5])
  expect([node.run(31_000).count('greedy'), node.refused]).toEqual([4, []])
})

test.each([0, 2])(
  'a function keeps the last of its minimum instances, with %d callers',
  callers => {
    const kept = { memoryMb: 256, instancesMin: 1 }
    const node = new Node({ large: { ...kept, memoryMb: 384 }, other: kept })
    const call = node.load('large', callers, 1000).run(3000).call('other', 10)
    expect([node.run(10_000).count('large'), node.refused]).toEqual([1, [call]])
  },
)

test('minimum instances within half the node, and instances with WebSockets, do not yield', () => {
  const pinned = new Node({ a: { instancesMin: 2 }, b: { instancesMin: 2 }, other: {} })
  expect(pinned.load('a', 8, 1000).run(3000).call('other', 10).outcome).toBe('busy')
  const large = new Node({ a: { instancesMin: 4 }, 'a/own': {}, other: { memoryMb: 384 } })
  for (const key of ['a/own', 'other']) expect(large.run(3000).call(key, 10).outcome).toBe('busy')
  const open = new Node({ greedy: {}, other: {} }).load('greedy', 8, 100_000).run(3000)
  for (const id of open.instances.keys()) open.pool.countStream(id, 1)
  expect(open.call('other', 10).outcome).toBe('busy')
})

test("a full queue drops the newest calls of the largest app for another app's", () => {
  const node = new Node(
    { greedy: { instancesMax: 1 }, other: { instancesMax: 1 } },
    { waitingMax: 6 },
  )
  const greedy = Array.from({ length: 7 }, () => node.call('greedy', 1000))
  const other = Array.from({ length: 4 }, () => node.call('other', 1000))
  expect(node.refused).toEqual([...greedy.slice(3), ...other.slice(3)])
  node.run(4000)
  expect(node.calls.filter(({ outcome }) => outcome === 'done')).toHaveLength(6)
})

const app = fc.record({
  memoryMb: fc.constantFrom(64, 128, 128, 256, 512),
  concurrency: fc.constantFrom(1, 1, 3),
  callers: fc.integer({ min: 1, max: 8 }),
  runMs: fc.constantFrom(50, 300, 700, 1500),
  afterMs: fc.integer({ min: 0, max: 3000 }),
})

test.each([1, commitSeed])(
  'under random steady loads no call is refused, and instances stay if each app fits (FND_SEED=%d)',
  async seed => {
    const property = fc.property(fc.array(app, { minLength: 2, maxLength: 4 }), apps => {
      const node = new Node(Object.fromEntries(apps.map((one, at) => [`app${at}`, one])))
      for (const [at, one] of apps.entries()) {
        node.run(one.afterMs).load(`app${at}`, one.callers, one.runMs)
      }
      const settled = node.run(40_000).starts
      const restarts = node.run(40_000).starts - settled
      const allFit = apps.reduce((sum, { memoryMb }) => sum + memoryMb, 0) <= 512
      if (allFit) expect(restarts).toBeLessThanOrEqual(2)
      node.isRepeating = false
      node.run(100_000)
      expect(node.calls.filter(({ outcome }) => outcome !== 'done')).toEqual([])
      expect(node.pool.stats()).toMatchObject({ memoryMbUsed: 0, waiting: 0 })
    })
    await fc.assert(property, { ...seeded(12), seed })
  },
)
