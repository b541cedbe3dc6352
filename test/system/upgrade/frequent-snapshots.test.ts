/** Frequent snapshots in a cluster that is upgraded from 0.9.0, which cannot store them. */
import { expect, test } from 'bun:test'
import type { WireVolumeSnapshot } from '../../../src/wire/volumes.ts'
import { clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { Ledger, ledgerFiles } from '../../volumes/ledger.ts'
import { binaryOf, lastRelease } from './releases.ts'

test('snapshots follow the writes once the last node is upgraded, and not before', async () => {
  const env = { FND_ELECTION_TIMEOUT: '2s' }
  await using cluster = await LocalCluster.start(3, env, await binaryOf(lastRelease))
  const first = cluster.node(0)
  await cluster.restart(0)
  using user = new Workspace(first, ledgerFiles)
  const ledger = new Ledger()
  const route = '/fnd/v1/volumes/shop/web/snapshots'
  async function frequent(): Promise<WireVolumeSnapshot[]> {
    const all: WireVolumeSnapshot[] = (await first.api('GET', route)).items
    return all.filter(one => one.is_frequent)
  }
  await user.ok('deploy . --app shop --name web --volume data')
  await ledger.write(first)
  await cluster.restart(1)

  // The volume goes from this release to the last one and back, under writes.
  for (const home of [2, 3, 2]) {
    await ledger.writeDuring(first, async () => {
      await user.ok(`volumes move shop/web ${home}`)
      await Bun.sleep(3000)
    })
  }
  expect(await frequent()).toEqual([])
  await cluster.waitUntilConverged()

  await cluster.restart(2)
  await ledger.writeDuring(first, () =>
    until(async () => (await frequent()).length >= 3, 'they follow the writes', clusterTimeoutMs),
  )
  await ledger.write(first)
  const writtenMs = Date.now()
  const isSaved = async () => {
    const [volume] = (await first.api('GET', '/fnd/v1/volumes')).items
    return Date.now() - 1000 * volume.seconds_at_risk > writtenMs + 1000
  }
  await until(isSaved, 'the last write is saved', clusterTimeoutMs)

  // The node that was upgraded last takes over, with packs of both releases.
  await cluster.node(1).stop('SIGKILL')
  await until(() => user.ok('volumes move shop/web 3 --force --yes').catch(() => undefined))
  await ledger.check(first)
}, 600_000)
