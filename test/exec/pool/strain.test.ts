/** Tests the pool's report of shortages that another machine could relieve. */
import { expect, test } from 'bun:test'
import type { Demand, Pool } from '../../../src/exec/pool/pool.ts'
import { type Call, call, hello, poolOf } from './harness.ts'

const quiet = { calls: 0, memoryMb: 0, waitMs: 0, memoryWaitMs: 0, isFull: false, refusedTotal: 0 }

/** Submits `count` calls at time 0; instances are ready at once. */
function submitCalls(pool: Pool<Call>, { key }: Demand, count: number): void {
  for (let index = 0; index < count; index += 1) pool.acquire(key, call(`${key}${index}`), 0)
  for (let effects = pool.takeEffects(); effects.length > 0; effects = pool.takeEffects()) {
    for (const effect of effects) if (effect.do === 'start') pool.ready(effect.instance, 1)
    pool.tick(1)
  }
}

test('an idle pool reports no shortage', () => {
  expect(poolOf([hello]).strain(1000)).toEqual(quiet)
})

test('calls that wait for memory are reported, with their wait', () => {
  const pool = poolOf([hello], { memoryMbMax: 256 })
  submitCalls(pool, hello, 5)
  const waits = { waitMs: 1000, memoryWaitMs: 1000, isFull: true }
  expect(pool.strain(1000)).toEqual({ ...quiet, calls: 5, memoryMb: 256, ...waits })
})

test('calls with no instance and no memory for one are counted as refused', () => {
  const other = { ...hello, key: 'other' }
  const pool = poolOf([hello, other], { memoryMbMax: 128 })
  submitCalls(pool, hello, 1)
  expect(pool.acquire('other', call('a'), 2)).toBe('busy')
  expect(pool.acquire('other', call('b'), 3)).toBe('busy')
  expect(pool.strain(1000)).toEqual({
    ...quiet,
    calls: 1,
    memoryMb: 128,
    isFull: true,
    refusedTotal: 2,
  })
})

test('a function at its own limit is no shortage; only its running calls count', () => {
  const single = { ...hello, instancesMax: 1 }
  const pool = poolOf([single], { memoryMbMax: 128 })
  submitCalls(pool, single, 5)
  expect(pool.strain(1000)).toEqual({ ...quiet, calls: 1, memoryMb: 128 })
})

test('waiting for a start, an image or a broken function is no shortage', () => {
  const pool = poolOf([hello], { memoryMbMax: 128 })
  pool.acquire('hello', call('a'), 0)
  expect(pool.strain(1000)).toMatchObject({ waitMs: 0, memoryWaitMs: 0 })
  pool.acquire('hello', call('b'), 0)
  pool.fetching(1, true, 0)
  expect(pool.strain(1000)).toMatchObject({ waitMs: 0, memoryWaitMs: 0 })
  pool.failed(1, 'init-failed', undefined, 1000)
  expect(pool.strain(1001)).toMatchObject({ waitMs: 0, memoryWaitMs: 0 })
})

test('there is no shortage while idle instances can be evicted', () => {
  const other = { ...hello, key: 'other' }
  const pool = poolOf([hello, other], { memoryMbMax: 128 })
  submitCalls(pool, hello, 1)
  pool.release(1, 1, 'keep', 2)
  expect(pool.acquire('other', call('a'), 3)).toBe('waiting')
  expect(pool.strain(1000)).toMatchObject({ refusedTotal: 0, memoryWaitMs: 0 })
})
