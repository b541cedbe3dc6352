/** The marks of a member's volume, parked and replaced, after a restore and a recovery. */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { GroupProject } from '../../rollout/groups/project.ts'

test('a backup brings back a parked member, and remembers an empty one', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  using user = new GroupProject(cluster.node(0))
  user.describe({ count: 2 })
  await user.ok('deploy')
  await user.ok('volumes move shop/db1 3')
  await user.ok('volumes move shop/db2 2')
  await user.ok('nodes drain 1')
  await user.ok('nodes drain 3')
  expect(await user.ok('volumes')).toContain('parked')
  await user.ok('stop shop/db2')
  await user.ok('volumes replace shop/db2 --yes')
  await user.ok('backup saved')
  for (const node of cluster.nodes) await node.stop()

  await using restored = new Fnd()
  await user.ok(`restore saved --data ${restored.dataDir}`)
  const recovered = cluster.node(2)
  await user.ok(`recover --data ${recovered.dataDir} --yes`)
  for (const node of [restored, recovered]) {
    await node.start()
    using operator = new GroupProject(node)
    await operator.untilState('up', 'db1')
    expect(await operator.ok('volumes')).not.toContain('parked')
    await operator.ok('stop shop/db1')
    expect(await operator.fails('volumes replace shop/db1 --yes')).toContain('no other member')
    await node.stop()
  }
}, 400_000)
