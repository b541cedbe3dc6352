/** An app that has its database on the host keeps it through a rolling upgrade. */
import { expect, test } from 'bun:test'
import { cli, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { withClosedHost } from '../../launcher.ts'
import { until } from '../../until.ts'
import { binaryOf, lastRelease } from './releases.ts'

test('an upgrade gives existing apps --allow-host all, and new ones nothing', async () => {
  await using database = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: () => new Response('rows', { headers: { connection: 'close' } }),
  })
  const source = `export default () =>
    fetch('${database.url}').then(one => one.text(), () => 'refused')`
  const env = { ...withClosedHost, FND_SPARE_WORKERS: '0', FND_ELECTION_TIMEOUT: '2s' }
  await using cluster = await LocalCluster.start(3, env, await binaryOf(lastRelease))
  const first = cluster.node(0)
  const readThroughAll = (app: string) =>
    Promise.all(cluster.nodes.map(async node => (await fetch(`${node.url}/t/${app}/f`)).text()))
  // Each node then runs an instance of its own, under its own rules.
  const settings = { 'min-instances': 1 }
  await first.deploy('f', { source }, { app: 'shop', settings })

  for (const [at, node] of cluster.nodes.entries()) {
    await cluster.restart(at)
    await until(async () => (await cli(node, 'status')).code === 0, 'the cluster is healthy')
    expect(await readThroughAll('shop')).toEqual(['rows', 'rows', 'rows'])
  }
  const shown = async () => JSON.parse((await cli(first, 'apps', 'show', 'shop', '--json')).stdout)
  await until(async () => (await shown()).allow_host.length > 0, 'the app is migrated')
  expect(await shown()).toMatchObject({ allow_host: ['all'], isolated: false })
  expect(await readThroughAll('shop')).toEqual(['rows', 'rows', 'rows'])
  expect((await cli(first, 'doctor')).stdout).toMatch(/--allow-host all.*shop/s)

  await first.deploy('f', { source }, { app: 'blog', settings })
  expect(await readThroughAll('blog')).toEqual(['refused', 'refused', 'refused'])
  expect((await cli(first, 'apps', 'update', 'shop', '--allow-host', '')).code).toBe(0)
  await until(async () => (await readThroughAll('shop')).every(one => one === 'refused'))
}, 600_000)
