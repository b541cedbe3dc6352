/** The manual's way back from an upgrade that has not reached every node. */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Ledger, ledgerFiles } from '../../volumes/ledger.ts'
import { binaryOf, lastRelease } from './releases.ts'

test('upgraded nodes go back to the last release, and lose no write', async () => {
  const released = await binaryOf(lastRelease)
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' }, released)
  const [first, second] = [cluster.node(0), cluster.node(1)]
  using user = new Workspace(first, ledgerFiles)
  const ledger = new Ledger()
  for (const at of [0, 1]) await cluster.restart(at)
  await user.ok('deploy . --app shop --name web --volume data')
  await user.ok('volumes move shop/web 2')
  await ledger.write(second)
  await user.ok('volumes snapshot shop/web')
  await ledger.write(second)

  for (const at of [1, 0]) await cluster.restart(at, released)
  await ledger.check(first)
  // The cluster must have forgotten that the first two nodes once ran the new release.
  await cluster.restart(2)
  await user.ok('volumes snapshot shop/web')
  await cluster.waitUntilConverged()
  await cluster.restart(2, released)
  await ledger.write(first)
  await ledger.check(first)
  expect(await user.ok('apps list')).toContain('shop')
}, 600_000)
