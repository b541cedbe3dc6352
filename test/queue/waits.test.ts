/** The wait of a queued call leaves out what its owner has asked for. */
import { expect, test } from 'bun:test'
import { Dispatch, type LaneLimits, type Lease } from '../../src/queue/dispatch.ts'
import { anEnd, limits } from '../store/queue/calls.ts'
import { memoryQueue } from './memory-queue.ts'

function openLane(given: LaneLimits, { dueMs = 0, leadingSinceMs = 0 } = {}) {
  const queue = memoryQueue()
  queue.keep(5, { dueMs })
  const lane = { limits: given, hasNode: true }
  const place = () => (lane.hasNode ? 1 : undefined)
  const placement = { limitsOf: () => lane.limits, place, leased() {}, released() {} }
  const dispatch = new Dispatch(1, queue, placement, leadingSinceMs)
  const grantAt = (nowMs: number) => {
    dispatch.wake('f')
    return dispatch.grant(nowMs, 9)
  }
  const finishAll = (waitMs = 0) => {
    const { leases } = dispatch
    for (const lease of leases) dispatch.markRecording(lease, waitMs)
    queue.apply({ type: 'end', atMs: 0, limits, ends: leases.map(({ id }) => anEnd(id)) })
    for (const lease of leases) dispatch.release(lease, 'recorded')
  }
  const waitsAt = (nowMs: number) => grantAt(nowMs).map(({ waitedMs }) => waitedMs)
  const giveBack = () => dispatch.release(dispatch.leases[0] as Lease, 'returned')
  return { lane, waitsAt, finishAll, giveBack }
}

const ownLimit = { runningMax: 1, hasOwnRunningMax: true }

test.each([
  ['the default limit', { runningMax: 1 }, 9000],
  ['--max-running', ownLimit, 0],
  ['--max-rate', { runningMax: 100, startIntervalMs: 9000 }, 0],
])('behind %s', (_, given, expectedMs) => {
  const { waitsAt, finishAll } = openLane(given)
  expect(waitsAt(0)).toEqual([0])
  finishAll()
  expect(waitsAt(9000)).toEqual([expectedMs])
})

test('a wait begins at the due time, and not before the leader began', () => {
  expect(openLane(ownLimit, { dueMs: 5000 }).waitsAt(5200)).toEqual([200])
  expect(openLane(ownLimit, { leadingSinceMs: 5000 }).waitsAt(5300)).toEqual([300])
})

test('within --max-running, the time without a node counts', () => {
  const { lane, waitsAt, finishAll, giveBack } = openLane(ownLimit)
  waitsAt(0)
  giveBack()
  expect(waitsAt(4000)).toEqual([4000])
  finishAll()
  lane.hasNode = false
  waitsAt(5000)
  lane.hasNode = true
  expect(waitsAt(7000)).toEqual([2000])
})

test.each([
  ['--max-running', ownLimit],
  ['--max-rate', { runningMax: 100, startIntervalMs: 5000 }],
])('%s holds nothing back while the calls that it lets through lack a slot', (_, given) => {
  const { waitsAt, finishAll } = openLane(given)
  waitsAt(0)
  finishAll(4000)
  expect(waitsAt(5000)).toEqual([0])
  finishAll(4000)
  expect(waitsAt(10_000)).toEqual([5000])
  // This one started as soon as it was granted.
  finishAll(5000)
  waitsAt(15_000)
  finishAll(10_000)
  expect(waitsAt(20_000)).toEqual([0])
})

test('a pause does not count, but the backlog after it does', () => {
  const { lane, waitsAt, finishAll, giveBack } = openLane({ runningMax: 1 })
  waitsAt(0)
  lane.limits = { runningMax: 1, isPaused: true }
  giveBack()
  expect(waitsAt(100)).toEqual([])
  lane.limits = { runningMax: 1 }
  expect(waitsAt(60_000)).toEqual([0])
  finishAll()
  expect(waitsAt(61_000)).toEqual([1000])
})
