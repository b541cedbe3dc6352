/** The queue of a cluster whose nodes are killed, partitioned and paused. */
import { expect, test } from 'bun:test'
import { seed } from '../../seed.ts'
import { runQueueRounds } from './calls/queued.ts'
import { startCluster } from './calls/rounds.ts'

test('every accepted call runs while nodes are killed, partitioned and paused', async () => {
  await using cluster = await startCluster(3, seed)
  const { faults } = await runQueueRounds(cluster, {
    calls: 600,
    rounds: 3,
    rate: 100,
    seed,
    log: console.log,
  })
  expect(faults).toEqual({
    neverRan: 0,
    ranUnderAnotherId: 0,
    failed: 0,
    wrongOutcome: 0,
    overlapped: 0,
  })
}, 400_000)
