import { expect, test } from 'bun:test'
import type { BalancerNode } from '../../src/wiring/balancer.ts'
import type { ClusterNode } from '../../src/wiring/cluster.ts'
import { readiness } from '../../src/wiring/readiness.ts'

test('a node that is stopped while it catches up ends without an unhandled error', async () => {
  const catchingUp = Promise.withResolvers<void>()
  const confState = { voters: [1, 2], votersOutgoing: [], learners: [] }
  const store = { member: { status: () => ({ confState }) }, identity: { nodeId: 1 } }
  const cluster = { store, fresh: { current: () => catchingUp.promise } }
  const state = readiness(cluster as unknown as ClusterNode, {} as BalancerNode)
  state.isDraining = true
  catchingUp.reject(new Error('Database has closed'))
  // The test runner fails a test during which a rejection goes unhandled.
  await Bun.sleep(10)
  expect(state.isCurrent).toBe(false)
})
