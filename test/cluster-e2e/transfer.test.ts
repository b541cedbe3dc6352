/** A planned change of leader on three real nodes. */

import { expect, test } from 'bun:test'
import { LocalCluster } from './local-cluster.ts'

test('changes through every node succeed while leadership moves', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '2s' })
  let isDone = false
  const writers = cluster.nodes.map(async (node, at) => {
    const statuses: number[] = []
    while (!isDone) {
      const name = `app-${at}-${statuses.length}`
      statuses.push((await node.request('POST', '/v2/apps', { name })).status)
    }
    return statuses
  })
  for (let round = 0; round < 6; round++) {
    const node = cluster.node(round % 3)
    await node.api('POST', '/v2/apps', { name: `round-${round}` })
    await node.api('POST', '/fnd/v1/nodes/transfer', {})
  }
  isDone = true
  // A change that was applied twice would get 409.
  expect(new Set((await Promise.all(writers)).flat())).toEqual(new Set([200]))
})
