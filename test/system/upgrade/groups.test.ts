import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { GroupProject, oneByOne } from '../../rollout/groups/project.ts'
import { until } from '../../until.ts'
import { binaryOf, releaseOf } from './releases.ts'

test('services of 0.7.0 become a replica group once every node is upgraded', async () => {
  const released = await binaryOf(releaseOf('a25ffae'))
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' }, released)
  using user = new GroupProject(cluster.node(0))
  const all = ['db1', 'db2', 'db3']
  user.describe({ settings: { replica_group: undefined, primary_check: undefined } })
  await user.ok('deploy')
  user.describe()
  for (const at of [0, 1, 2]) {
    await user.untilState('up', ...all)
    user.takeEvents()
    const refusal = at === 0 ? 'replica-group is not a setting' : 'newer fnd'
    expect(await user.fails('deploy')).toContain(refusal)
    expect(user.takeEvents()).toEqual([])
    await cluster.restart(at)
  }
  await user.untilState('up', ...all)
  await until(async () => (await user.run('deploy')).code === 0, 'the setting is accepted', 120_000)
  await until(async () => new Set(await user.homes()).size === 3, 'the members spread', 120_000)
  await user.untilState('up', ...all)
  user.takeEvents()
  await user.ok('restart shop')
  expect(user.takeEvents()).toEqual(oneByOne('db2', 'db3', 'db1'))
}, 600_000)
