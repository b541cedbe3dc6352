/** Without `any-port`, 0.9.0 has stored `instances` and ignored it. */
import { expect, test } from 'bun:test'
import { countedProject, countsOn, untilCounts } from '../../cluster-e2e/counted-service.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { binaryOf, lastRelease } from './releases.ts'

test('a stored count takes effect with the first deploy after the upgrade', async () => {
  const released = await binaryOf(lastRelease)
  await using cluster = await LocalCluster.start(3, {}, released)
  const { nodes } = cluster
  const first = cluster.node(0)
  using work = new Workspace(
    first,
    countedProject('instances: 3, idle_timeout: 3, always_on: true'),
  )
  first.client = released
  await work.ok('deploy')
  await untilCounts(nodes, [0, 0, 1])

  first.client = binary
  for (const at of [0, 1]) await cluster.restart(at, binary)
  await work.ok('deploy')
  expect(await work.fails('fns update shop/web --instances 2')).toContain(
    'a newer fnd on every node',
  )
  await untilCounts(nodes, [0, 0, 1])

  await cluster.restart(2, binary)
  const isMigrated = async (): Promise<boolean> =>
    (await work.json('fns show shop/web')).annotations['fnd.io/instances'] === undefined
  await until(isMigrated, 'the setting is removed', 60_000)
  await untilCounts(nodes, [0, 0, 1])
  await work.ok('deploy')
  expect(await countsOn(nodes)).toEqual([1, 1, 1])
}, 300_000)
