/** Redis clients during faults. `npm run chaos -- --redis` runs more rounds and kinds. */
import { expect, test } from 'bun:test'
import { seed } from '../../seed.ts'
import { Cluster } from './member.ts'
import { runRedisRounds } from './redis.ts'

test('counters, pops and WATCH stay linearizable when the leader is lost', async () => {
  await using cluster = await Cluster.start(3, seed)
  const names = [
    'kill -9 of the leader',
    'partition: the leader alone',
    'SIGSTOP of the leader',
  ] as const
  expect(await runRedisRounds(cluster, names.length, seed, names)).toBeGreaterThan(150)
}, 300_000)
