/** An upgraded leader checks the copies of files on nodes that still run an earlier release. */

import { expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { readdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { cli, clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { until } from '../../until.ts'
import { binaryOf, releases } from './releases.ts'

for (const release of releases) {
  test(`a removal waits until a voter of ${release.commit} has every file`, async () => {
    const older = await binaryOf(release)
    await using cluster = await LocalCluster.prepare(3)
    const [first, second] = [cluster.node(0), cluster.node(1)]
    for (const node of cluster.nodes) await node.start(older)
    await cluster.waitUntilHealthy()
    await cluster.restart(0)
    const leads = async () => {
      await cli(first, 'nodes', 'transfer', '1')
      return (await first.metric('fnd_raft_is_leader')) === 1
    }
    await until(leads, 'the upgraded node leads', clusterTimeoutMs)
    const fn = await first.deploy('f', { source: 'export default () => 1' })
    // The older nodes could not apply a Redis entry.
    const redis = await first.request('PUT', `/fnd/v1/apps/${await first.appId('shop')}/redis`)
    expect([redis.status, await redis.text()]).toEqual([409, expect.stringContaining('Redis')])
    // The first release has no queue, so its only files are bundles.
    const hasQueue = release.commit !== 'ae7da61'
    if (hasQueue) {
      const headers = { 'fn-invoke-type': 'detached', 'fnd-delay': '1h' }
      const init = { method: 'POST', headers, body: randomBytes(3_000_000) }
      expect((await fetch(fn.invokeUrl, init)).status).toBe(202)
    }
    const folder = join(second.dataDir, hasQueue ? 'bodies' : 'bundles')
    const find = () => readdirSync(folder).find(name => /[0-9a-f]{64}$/.test(name))
    await until(() => find() !== undefined, 'the older node has the file', clusterTimeoutMs)
    const missing = async () => {
      const { items } = await first.api('GET', '/fnd/v1/nodes')
      return items.map((node: { files_missing: number | null }) => node.files_missing).join()
    }
    await until(async () => (await missing()) === '0,0,0', 'all have all files', clusterTimeoutMs)

    const name = find() ?? ''
    renameSync(join(folder, name), join(second.dir, 'hidden'))
    expect((await cli(first, 'nodes', 'rm', '--no-wait', '3')).code).toBe(0)
    const isGone = async () => (await first.api('GET', '/fnd/v1/nodes')).items.length === 2
    await until(isGone, 'the third node is removed', clusterTimeoutMs)
    expect(find()).toBe(name)
  }, 300_000)
}
