import { expect, test } from 'bun:test'
import { ownExtraCalls } from '../../../src/exec/pool/overbooking.ts'
import type { Pool, PoolLimits } from '../../../src/exec/pool/pool.ts'
import { type Call, call, hello, poolOf, takeEffects } from './harness.ts'

const site = { ...hello, key: 'site', concurrency: 2, instancesMin: 1, mayOverbook: true }

function acquire(pool: Pool<Call>, count: number, key = 'site', nowMs = 10) {
  return new Set(Array.from({ length: count }, () => pool.acquire(key, call('a'), nowMs)))
}

/** A pool whose instance 1 has more calls than slots. */
function overbooked(changes: Partial<PoolLimits> = {}): Pool<Call> {
  const pool = poolOf([site], changes)
  pool.ready(1, 5)
  expect(acquire(pool, 5)).toEqual(new Set([1]))
  takeEffects(pool)
  return pool
}

test('a full instance takes further calls, offers them to other nodes, and is probed', () => {
  const pool = overbooked()
  pool.tick(5000)
  expect(takeEffects(pool)).toEqual([])
  expect(pool.loadOf('site', 5000)).toMatchObject({ free: 9997, running: 2 })
  expect(pool.toProbe(0)).toEqual([1])
  expect(pool.toProbe(5000)).toEqual([])
})

test('while an instance is slow, calls wait for slots and start another', () => {
  const pool = overbooked()
  pool.probed(1, true, 3000)
  expect(pool.loadOf('site', 3000)?.free).toBe(0)
  expect(acquire(pool, 3, 'site', 3000)).toEqual(new Set(['waiting']))
  pool.tick(3200)
  expect(takeEffects(pool)).toContain('start site 2')
  pool.ready(2, 3300)
  expect(takeEffects(pool)).toEqual(['assign a 2', 'assign a 2'])
  expect(pool.toProbe(3000)).toEqual([1])
  pool.probed(1, false, 4000)
  expect(takeEffects(pool)).toHaveLength(1)
})

test('the calls that wait for a cold start all go to one instance', () => {
  const pool = overbooked()
  for (let done = 0; done < 5; done++) pool.release(1, 20_000, 'keep', 20_000)
  pool.gone(1, 20_000)
  acquire(pool, 50, 'site', 20_000)
  pool.tick(21_000)
  pool.ready(2, 21_000)
  expect(takeEffects(pool)).toEqual(['start site 2', ...Array(50).fill('assign a 2')])
})

test('a call that needs a slot waits for one, and holds up no other', () => {
  const pool = overbooked()
  expect(pool.acquire('site', call('job'), 20, { needsSlot: true })).toBe('waiting')
  expect(acquire(pool, 1)).toEqual(new Set([1]))
  expect(pool.acquireOn(1, call('visitor'), 0, 20)).toBe('assigned')
  pool.release(1, 1, 'keep', 30)
  expect(takeEffects(pool)).toEqual(['assign visitor 1'])
})

test("a service that uses up the node's extra calls leaves another its own", () => {
  const pool = overbooked({ extraCallsMax: 1503 })
  pool.define({ ...site, key: 'other' }, 10)
  pool.ready(2, 10)
  expect(acquire(pool, 1500)).toEqual(new Set([1]))
  expect(acquire(pool, 1)).toEqual(new Set(['waiting']))
  expect(acquire(pool, 2 + ownExtraCalls, 'other')).toEqual(new Set([2]))
  expect(acquire(pool, 1, 'other')).toEqual(new Set(['waiting']))
})
