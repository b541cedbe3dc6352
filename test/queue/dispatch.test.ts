import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { Dispatch, type LaneLimits, type Lease, type Placement } from '../../src/queue/dispatch.ts'
import { seeded } from '../seed.ts'
import { anEnd, limits } from '../store/queue/calls.ts'
import { memoryQueue } from './memory-queue.ts'

const placement: Placement = {
  limitsOf: () => ({ runningMax: 3 }),
  place: (_fnId, avoid) => [1, 2].find(node => !avoid.includes(node)),
  leased() {},
  released() {},
}

test('functions take turns, each up to its limit', () => {
  const queue = memoryQueue()
  queue.keep(50, { fnId: 'a' })
  queue.keep(2, { fnId: 'b' })
  const dispatch = new Dispatch(1, queue, placement)
  const turns = Array.from({ length: 8 }, () => dispatch.grant(0, 1)).flat()
  expect(turns.map(({ id }) => id)).toEqual(['c1', 'c51', 'c2', 'c52', 'c3'])
  expect(dispatch.isReady).toBe(false)
})

test.each([
  [{ runningMax: 3 }, [1, 1, 0]],
  [{ runningMax: 1 }, [0]],
  [{ runningMax: 3, isOffered: true }, [0, 0, 0]],
])('with %j, results that are being committed make room for %j calls', (given, expected) => {
  const queue = memoryQueue()
  queue.keep(20)
  const dispatch = new Dispatch(1, queue, { ...placement, limitsOf: () => given })
  const first = dispatch.grant(0, 9)
  const more = first.map(lease => {
    dispatch.markRecording(lease)
    return dispatch.grant(0, 9).length
  })
  expect(more).toEqual(expected)
  queue.apply({ type: 'end', atMs: 0, limits, ends: first.map(({ id }) => anEnd(id)) })
  for (const lease of first) dispatch.release(lease, 'recorded')
  dispatch.grant(0, 9)
  expect(dispatch.leases.length).toBe(given.runningMax)
})

test('a returned call keeps its turn, and goes elsewhere under a new token', () => {
  const queue = memoryQueue()
  queue.keep(5)
  const dispatch = new Dispatch(1, queue, placement)
  const first = dispatch.grant(0, 9)[0] as Lease
  dispatch.release(first, 'returned')
  expect(dispatch.claim(1, first, 0)).toBeUndefined()
  expect(dispatch.grant(0, 9)).toMatchObject([{ id: first.id, node: 2, attempt: 1 }])
  expect(dispatch.claim(1, first, 0)).toBeUndefined()
})

test('a new leader adopts a grant unless it has dispatched the call again', () => {
  const queue = memoryQueue()
  queue.keep(2)
  const [reported, late] = new Dispatch(1, queue, placement).grant(0, 9) as [Lease, Lease]
  const dispatch = new Dispatch(2, queue, placement)
  expect(dispatch.claim(1, reported, 0)?.token).toBe(reported.token)
  expect(dispatch.grant(0, 9).map(({ id }) => id)).toEqual([late.id])
  expect(dispatch.claim(1, late, 0)).toBeUndefined()
})

test('the lease of a cancelled call keeps its key and its slot until it is reported', () => {
  const queue = memoryQueue()
  queue.keep(2, { orderKey: 'k' })
  queue.keep(3)
  const dispatch = new Dispatch(1, queue, placement)
  const [cancelled, other] = dispatch.grant(0, 9) as [Lease, Lease]
  const grant = () => {
    dispatch.wake('f')
    return dispatch.grant(0, 9).map(({ id }) => id)
  }
  queue.apply({ type: 'cancel', atMs: 0, keepMs: 1000, ids: [cancelled.id] })
  dispatch.ended(cancelled.id)
  expect(grant()).toEqual([])
  queue.apply({ type: 'end', atMs: 0, limits, ends: [anEnd(other.id)] })
  dispatch.ended(other.id)
  expect(grant()).toEqual(['c5'])
  dispatch.release(cancelled, 'returned')
  expect(dispatch.grant(0, 9)).toMatchObject([{ id: 'c2', node: cancelled.node }])
})

test('a call that was moved while its cancelled attempt ran starts once that has ended', () => {
  const queue = memoryQueue()
  queue.keep(1)
  const dispatch = new Dispatch(1, queue, placement)
  const [lease] = dispatch.grant(0, 9) as [Lease]
  queue.apply({ type: 'cancel', atMs: 0, keepMs: 1000, ids: [lease.id] })
  dispatch.ended(lease.id)
  queue.apply({ type: 'move', atMs: 0, limits, fnId: 'g', ids: [lease.id] })
  dispatch.wake('g')
  expect(dispatch.grant(0, 9)).toEqual([])
  dispatch.release(lease, 'returned')
  expect(dispatch.grant(0, 9)).toMatchObject([{ id: lease.id, fnId: 'g' }])
})

test('a new leader waits for the attempt of a call that was cancelled and deleted', () => {
  const queue = memoryQueue()
  queue.keep(2, { orderKey: 'k' })
  queue.keep(1, { orderKey: 'other' })
  const [{ id, attempt, token }] = new Dispatch(1, queue, placement).grant(0, 1) as [Lease]
  queue.apply({ type: 'cancel', atMs: 0, keepMs: 0, ids: [id] })
  queue.apply({ type: 'sweep', atMs: 0 })
  expect(queue.call(id)).toBeUndefined()
  const dispatch = new Dispatch(2, queue, placement)
  const lease = dispatch.claim(1, { id, attempt, token, running: { fnId: 'f', orderKey: 'k' } }, 0)
  expect(dispatch.grant(0, 9)).toMatchObject([{ id: 'c3' }])
  dispatch.release(lease as Lease, 'returned')
  expect(dispatch.grant(0, 9)).toMatchObject([{ id: 'c2' }])
})

/** A dispatcher with limits that a test can change, and what it grants up to a time. */
function limited(queue: ReturnType<typeof memoryQueue>, given: Partial<LaneLimits>) {
  const limits = { runningMax: 10_000, ...given }
  const dispatch = new Dispatch(1, queue, { ...placement, limitsOf: () => limits })
  const grantAt = (nowMs: number) => {
    const granted: Lease[] = []
    dispatch.wakeDue(nowMs)
    while (dispatch.isReady) granted.push(...dispatch.grant(nowMs, 7))
    return granted
  }
  return { limits, dispatch, grantAt }
}

test('a paused function starts nothing until it is resumed', () => {
  const queue = memoryQueue()
  queue.keep(2)
  const { limits, dispatch, grantAt } = limited(queue, { isPaused: true })
  expect(grantAt(0)).toEqual([])
  limits.isPaused = false
  dispatch.wake('f')
  expect(grantAt(0).map(({ id }) => id)).toEqual(['c1', 'c2'])
})

test('only the calls of a deleted function are given out before their time', () => {
  const queue = memoryQueue()
  queue.keep(2, { dueMs: 5000 })
  expect(limited(queue, {}).grantAt(0)).toHaveLength(0)
  expect(limited(queue, { isDeleted: true }).grantAt(0)).toHaveLength(2)
})

test.each([2, 70, 1000])('starts %i ms apart keep their rate with a coarse timer', intervalMs => {
  const queue = memoryQueue()
  queue.keep(1000)
  queue.keep(1000)
  const { grantAt } = limited(queue, { startIntervalMs: intervalMs })
  let count = 0
  for (let nowMs = 0; nowMs <= 3000; nowMs += 50) {
    count += grantAt(nowMs).length
    expect(count).toBe(1 + Math.floor(nowMs / intervalMs))
  }
  // A rest earns no burst.
  expect(grantAt(60_000)).toHaveLength(1)
})

test('a rate limit does not count a returned call, and survives a clock that is set back', () => {
  const queue = memoryQueue()
  queue.keep(5)
  const { dispatch, grantAt } = limited(queue, { startIntervalMs: 60_000 })
  dispatch.release(grantAt(1e9)[0] as Lease, 'returned')
  expect(grantAt(1e9 + 1).map(({ id }) => id)).toEqual(['c1'])
  dispatch.rewind()
  expect(grantAt(0)).toEqual([])
  expect(grantAt(60_000).map(({ id }) => id)).toEqual(['c2'])
})

test('no call is leased early or twice, and no due call waits while a slot is free', async () => {
  const step = fc.record({
    kind: fc.constantFrom('keep', 'keep', 'done', 'retry'),
    delayMs: fc.constantFrom(0, 0, 3),
    orderKey: fc.constantFrom('', 'k'),
    passedMs: fc.nat(2),
    pick: fc.nat(2),
  })
  const property = fc.property(fc.array(step, { maxLength: 60, size: 'max' }), steps => {
    const queue = memoryQueue()
    const dispatch = new Dispatch(1, queue, placement)
    const held: Lease[] = []
    let nowMs = 0
    for (const { kind, delayMs, orderKey, passedMs, pick } of steps) {
      nowMs += passedMs
      const dueMs = delayMs && nowMs + delayMs
      if (kind === 'keep')
        for (const offer of queue.keep(1, { dueMs, orderKey }).changes.offered)
          dispatch.wake(...offer)
      else
        for (const lease of held.splice(pick, 1)) {
          const ends = [anEnd(lease.id, { attempt: lease.attempt, outcome: kind, dueMs })]
          expect(queue.apply({ type: 'end', atMs: nowMs, limits, ends }).result).toEqual(['ok'])
          dispatch.release(lease, 'recorded')
        }
      dispatch.wakeDue(nowMs)
      while (dispatch.isReady) held.push(...dispatch.grant(nowMs, pick + 1))
      const due = queue.due('f', nowMs, 100)
      expect(due.filter(call => held.some(({ id }) => id === call.id))).toHaveLength(held.length)
      expect(held).toHaveLength(Math.min(3, due.length))
    }
  })
  await fc.assert(property, seeded(500))
})
