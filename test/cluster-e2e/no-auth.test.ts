import { expect, test } from 'bun:test'
import { LocalCluster } from './local-cluster.ts'

test('a node joins one that runs with --no-auth, and so has no admin token yet', async () => {
  await using cluster = await LocalCluster.prepare(2, { FND_NO_AUTH: '1' })
  for (const node of cluster.nodes) await node.start()
  expect(cluster.node(1).token).toBe(cluster.node(0).token)
  const response = await fetch(`${cluster.node(0).url}/fnd/v1/nodes`)
  expect(await response.json()).toMatchObject({ items: [{ id: 1 }, { id: 2 }] })
})
