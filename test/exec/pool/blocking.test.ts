/** Tests where calls go while a CPU-bound call blocks its instance's event loop. */
import { expect, test } from 'bun:test'
import type { ThreadReading } from '../../../src/exec/pool/blocking.ts'
import type { Demand } from '../../../src/exec/pool/pool.ts'
import { call, hello, poolOf, takeEffects } from './harness.ts'

/** A thread that gets a third of a core. */
const busyThread = (nowMs: number) => ({ isRunnable: true, cpuMs: nowMs / 3 })

/** Returns a pool on a busy host, whose only instance has run one call for 150 ms. */
function poolWithLongCall(
  threadAt: (nowMs: number) => ThreadReading,
  changes: Partial<Demand> = {},
) {
  const pool = poolOf([{ ...hello, concurrency: 100, ...changes }])
  pool.isSaturated = true
  pool.acquire('hello', call('long'), 0)
  pool.ready(1, 0)
  takeEffects(pool)
  for (const nowMs of [50, 100, 150]) pool.findBlocked(() => threadAt(nowMs), nowMs)
  return pool
}

test('the next call gets another instance, which is started only then', () => {
  const pool = poolWithLongCall(busyThread)
  expect(takeEffects(pool)).toEqual([])
  expect(pool.loadOf('hello', 150)).toMatchObject({ free: 0, running: 1 })
  pool.acquire('hello', call('a'), 160)
  pool.ready(2, 180)
  expect(takeEffects(pool)).toEqual(['start hello 2', 'assign a 2'])
  pool.release(2, 1, 'keep', 181)
  expect(pool.acquire('hello', call('b'), 190)).toBe(2)
})

test.each([
  ['waits for I/O', () => ({ isRunnable: false, cpuMs: 0 }), {}],
  ['waits for a core', () => ({ isRunnable: true, cpuMs: 0 }), {}],
  ['is the only one allowed', busyThread, { instancesMax: 1 }],
  ['leaves no memory for another', busyThread, { memoryMb: 1000 }],
])('an instance that %s keeps taking calls', (_, threadAt, changes) => {
  expect(poolWithLongCall(threadAt, changes).acquire('hello', call('a'), 160)).toBe(1)
})

test.each(['ends', 'goes on to wait'])('when the call %s, waiting calls get its instance', how => {
  const pool = poolWithLongCall(busyThread)
  for (const name of ['a', 'b']) pool.acquire('hello', call(name), 160)
  if (how === 'ends') pool.release(1, 170, 'keep', 170)
  else for (const ms of [200, 250]) pool.findBlocked(() => ({ isRunnable: false, cpuMs: 50 }), ms)
  expect(takeEffects(pool)).toEqual(['start hello 2', 'assign a 1', 'assign b 1'])
})

test('a call is recalled from a full instance too, which then stays blocked', () => {
  const pool = poolOf([{ ...hello, concurrency: 2 }])
  for (const name of ['long', 'a']) pool.acquire('hello', call(name), 0)
  pool.ready(1, 0)
  takeEffects(pool)
  expect(pool.mayRecall(1, 0)).toBe(false)
  for (const nowMs of [50, 100, 150]) pool.findBlocked(() => busyThread(nowMs), nowMs)
  expect(pool.mayRecall(1, 150)).toBe(true)
  pool.recalled(1, 150)
  pool.acquire('hello', call('a'), 150)
  expect(pool.loadOf('hello', 150)).toMatchObject({ free: 0, running: 1, waiting: 1 })
  pool.ready(2, 180)
  expect(takeEffects(pool)).toEqual(['start hello 2', 'assign a 2'])
})

test('a call that is overdue, or that the pool would refuse, is not recalled', () => {
  const [draining, full] = [poolWithLongCall(busyThread), poolWithLongCall(busyThread)]
  expect(draining.mayRecall(1, 3_600_000)).toBe(false)
  draining.drain(150)
  while (full.acquire('hello', call('a'), 150) === 'waiting');
  expect([draining.mayRecall(1, 0), full.mayRecall(1, 0)]).toEqual([false, false])
})

test('an instance that computes without a call is reused when done, or stopped', () => {
  const [done, endless] = [poolWithLongCall(busyThread), poolWithLongCall(busyThread)]
  for (const pool of [done, endless]) pool.recalled(1, 150)
  for (const ms of [200, 250]) done.findBlocked(() => ({ isRunnable: false, cpuMs: 50 }), ms)
  expect(done.acquire('hello', call('a'), 260)).toBe(1)
  const effects = [149, 150].map(ms => {
    endless.findBlocked(() => busyThread(ms + hello.idleTimeoutMs), ms + hello.idleTimeoutMs)
    return takeEffects(endless)
  })
  expect(effects).toEqual([[], ['stop hello 1 idle']])
})
