/**
 * Real processes in separate namespaces, under load and faults, with three and with five nodes.
 * `npm run chaos` runs more rounds.
 */

import { expect, test } from 'bun:test'
import { randomFrom } from '../../random.ts'
import { seed } from '../../seed.ts'
import { until } from '../../until.ts'
import { Cluster } from './member.ts'
import { faults, healAll } from './nemesis.ts'
import { describeRounds, runRounds } from './rounds.ts'
import { Workload } from './workload.ts'

for (const [nodes, rounds] of [
  [3, 10],
  [5, 5],
] as const) {
  test(`${nodes} nodes lose nothing acknowledged during faults`, async () => {
    await using cluster = await Cluster.start(nodes, seed)
    const report = await runRounds(cluster, rounds, seed + nodes)
    console.log(describeRounds(report, nodes))
    expect(report.rounds).toBe(rounds)
    // An empty history would pass any check.
    expect(report.acknowledged).toBeGreaterThan(rounds * 50)
    expect(Math.min(report.files, report.fileChecks)).toBeGreaterThan(rounds)
  }, 600_000)
}

/** Whether a value was read both before and after a write that began after `sinceMs`. */
function hasStaleRead({ history }: Workload, sinceMs: number): boolean {
  const write = history.find(
    ({ input, output, invokedAt }) =>
      input.kind === 'write' && output !== undefined && invokedAt > sinceMs,
  )
  if (write === undefined) return false
  const reads = history.filter(
    ({ input }) => input.kind === 'read' && input.key === write.input.key,
  )
  const earlier = reads.filter(read => read.returnedAt < write.invokedAt)
  const values = new Set(earlier.map(read => read.output?.before))
  return reads.some(read => read.invokedAt > write.returnedAt && values.has(read.output?.before))
}

test('the checker detects stale reads when clients request local consistency', async () => {
  await using cluster = await Cluster.start(3, seed)
  const random = randomFrom(seed)
  const workload = new Workload(cluster.members, 'stale', random, 'local')
  await workload.start(2, 1)
  const leader = await cluster.waitForLeader()
  const others = cluster.members.filter(member => member !== leader)
  await faults['partition: the leader alone']({ cluster, leader, others, random })
  // The others continue without this node, which does not see their writes.
  const hasLeader = async () => others.includes((await cluster.leader()) ?? leader)
  await until(hasLeader, 'another node leads')
  const electedMs = performance.now()
  await until(() => hasStaleRead(workload, electedMs), 'a client reads an overwritten value')
  await healAll(cluster)
  await workload.stop()
  await workload.readAll()
  expect((await workload.violations()).join('\n')).toContain('not linearizable')
})
