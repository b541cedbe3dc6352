/** The bucket of release 0.5.0, during and after a rolling upgrade. */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { until } from '../../until.ts'
import { Site, serverEnv, withLogin } from '../offsite/site.ts'
import { S3Store } from '../offsite/store.ts'
import { binaryOf, releaseOf } from './releases.ts'

test('leaders of both releases continue one series, and every point is restored', async () => {
  await using store = await S3Store.start()
  await using cluster = await LocalCluster.start(3, serverEnv, await binaryOf(releaseOf('2d20a8e')))
  using site = new Site(cluster.node(0), store)
  await site.deploy()
  await site.change('bulk', 5e6)
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  await site.save()
  const saved: { time: string; summary: string }[] = []
  const saveOn = async (at: number): Promise<void> => {
    const leader = cluster.node(at)
    const id = at + 1
    const leads = async () => {
      await site.run(`nodes transfer ${id}`)
      return (await leader.metric('fnd_raft_is_leader')) === 1
    }
    await until(leads, `node ${id} leads`, 60_000)
    await site.summaryOn(site.node)
    const summary = await site.change(`step${saved.length}`)
    const { points, failure } = await site.save()
    expect(failure).toBeNull()
    saved.push({ time: points[0]?.created_at ?? '', summary })
  }
  await saveOn(1)
  const firstBytes = store.uploadedBytes
  await cluster.restart(2)
  await saveOn(2)
  await saveOn(1)
  for (const at of [0, 1]) await cluster.restart(at)
  const isRaised = async () =>
    (await site.node.api('GET', '/fnd/v1/status')).cluster.command_version > 8
  await until(isRaised, 'the command version is raised', 60_000)
  await saveOn(2)

  expect(store.uploadedBytes - firstBytes).toBeLessThan(1e6)
  await site.ok('offsite verify')
  for (const { time, summary } of saved) {
    await using copy = await site.restore(`--at ${time}`)
    expect(await site.summaryOn(copy)).toBe(summary)
  }
}, 600_000)
