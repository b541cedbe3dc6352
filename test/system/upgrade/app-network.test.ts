/** The network settings of apps, during and after an upgrade from a release without them. */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { namePreferences } from '../../deploy/stored-network.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binaryOf, releaseOf } from './releases.ts'

test('the settings wait for every member, and older apps keep their host names', async () => {
  const released = await binaryOf(releaseOf('2d20a8e'))
  await using cluster = await LocalCluster.prepare(3)
  for (const node of cluster.nodes) await node.start(released)
  await cluster.waitUntilHealthy()
  const upgrade = async (at: number): Promise<void> => {
    await cluster.node(at).stop()
    await cluster.node(at).start()
    await cluster.waitUntilConverged()
  }
  using user = new Workspace(cluster.node(0))
  await user.ok('apps create old')
  await user.ok('apps update old --no-isolated --allow-from=')
  await user.ok('backup old.backup')
  await user.ok('restore old.backup --app old --yes')
  await user.ok('init function started')
  for (const line of ['apps update old --isolated', 'deploy started'])
    expect(await user.fails(line)).toContain('too old for the settings isolated')

  await upgrade(0)
  await user.ok('apps create mixed')
  for (const flag of ['--isolated', '--allow-from mixed'])
    expect(await user.fails(`apps update old ${flag}`)).toContain('newer fnd')

  await upgrade(1)
  await upgrade(2)
  await user.ok('apps update old --isolated')
  for (const app of ['new', 'replaced']) await user.ok(`apps create ${app} --isolated`)
  await user.ok('restore old.backup --app old --as copy')
  const { stderr } = await user.run('restore old.backup --app old --as replaced --yes')
  expect(stderr).toContain('opens the private ports of replaced')
  expect(await namePreferences(user, 'old', 'mixed', 'copy', 'replaced')).not.toContain(true)
  expect(await namePreferences(user, 'new')).toEqual([true])
  await cluster.waitUntilConverged()
}, 600_000)
