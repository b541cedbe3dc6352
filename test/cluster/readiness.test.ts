import { expect, test } from 'bun:test'
import { systemClock } from '../../src/base/time/clock.ts'
import { NodeCatchUp } from '../../src/gateway/node-catch-up.ts'
import type { BalancerNode } from '../../src/node/balancer.ts'
import type { ClusterNode } from '../../src/node/cluster/cluster.ts'
import { trackReadiness } from '../../src/node/lifecycle.ts'

test('a node that is stopped while it catches up has no unhandled rejection', async () => {
  const catchingUp = Promise.withResolvers<void>()
  const confState = { voters: [1, 2], votersOutgoing: [], learners: [] }
  const store = { member: { status: () => ({ confState }) }, identity: { nodeId: 1 } }
  const cluster = {
    store,
    clock: systemClock,
    peers: { states: () => [] },
    readBarrier: { current: () => catchingUp.promise },
  }
  const state = trackReadiness(
    new NodeCatchUp(cluster as unknown as ClusterNode, {} as BalancerNode),
  )
  state.isDraining = true
  catchingUp.reject(new Error('Database has closed'))
  // The test runner fails a test during which a rejection goes unhandled.
  await Bun.sleep(10)
  expect(state.isCurrent).toBe(false)
})
