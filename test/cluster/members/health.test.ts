import { expect, test } from 'bun:test'
import { HealthTracker } from '../../../src/cluster/members/health.ts'

const lastContact = (ms: number | undefined) => new Map([[2, ms]])

test('a node is healthy while it responds often enough', () => {
  const tracker = new HealthTracker(100)
  tracker.sample(lastContact(1000), 1000)
  tracker.sample(lastContact(1090), 1150)
  expect(tracker.healthOf(2, 5, 1150)).toEqual({ silentMs: 60, healthyForMs: 150, lag: 5 })
  tracker.sample(lastContact(1090), 1200)
  expect(tracker.healthOf(2, 5, 1200)).toMatchObject({ silentMs: 110, healthyForMs: undefined })
  tracker.sample(lastContact(1290), 1300)
  expect(tracker.healthOf(2, 5, 1320)).toMatchObject({ silentMs: 30, healthyForMs: 20 })
})

test('a node that never responded is unhealthy, counted from when it was expected', () => {
  const tracker = new HealthTracker(100)
  expect(tracker.healthOf(2, 0, 500)).toEqual({
    silentMs: Number.POSITIVE_INFINITY,
    healthyForMs: undefined,
    lag: 0,
  })
  tracker.sample(lastContact(undefined), 500)
  expect(tracker.healthOf(2, 0, 700)).toEqual({ silentMs: 200, healthyForMs: undefined, lag: 0 })
})

test('a new leader does not count unresponsive time before its term', () => {
  const tracker = new HealthTracker(100)
  tracker.sample(lastContact(100), 5000)
  tracker.restart(5000)
  expect(tracker.healthOf(2, 0, 5010)).toEqual({ silentMs: 10, healthyForMs: undefined, lag: 0 })
})

test('a removed node is forgotten', () => {
  const tracker = new HealthTracker(100)
  tracker.sample(lastContact(100), 100)
  tracker.sample(new Map(), 150)
  expect(tracker.healthOf(2, 0, 150).silentMs).toBe(Number.POSITIVE_INFINITY)
})
