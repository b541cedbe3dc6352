import { expect, test } from 'bun:test'
import { LocalCluster, leaderOf } from '../cluster-e2e/local-cluster.ts'

test('three nodes that lose their leader keep their functions, and accept new ones', async () => {
  const env = { FND_ELECTION_TIMEOUT: '2s', FND_HOT_START_TIMEOUT_MSECS: '60000' }
  await using cluster = await LocalCluster.start(3, env)
  const leader = await leaderOf(cluster.nodes)
  await leader.deploy('before', { source: "export default () => 'before'" })

  await leader.stop('SIGKILL')
  const survivors = cluster.nodes.filter(node => node !== leader)
  const successor = await leaderOf(survivors)
  await successor.deploy('after', { source: "export default () => 'after'" })

  for (const node of survivors) {
    for (const name of ['before', 'after']) {
      expect(await (await fetch(`${node.url}/t/e2e/${name}`)).text()).toBe(name)
    }
  }
  await leader.start()
  await cluster.waitUntilConverged()
})
