/** Tests that members find each other after all their addresses have changed. */

import { expect, test } from 'bun:test'
import { createCa } from '../../../src/cluster/join/certificates.ts'
import { parseEndpoint } from '../../../src/cluster/link/hello.ts'
import { Discovery } from '../../../src/cluster/members/discovery.ts'
import { until } from '../../until.ts'
import { isConnectedToAll, startPeer, stopAll } from '../harness.ts'

test('members are found through --join, and through the peers found there', async () => {
  const ca = await createCa('test', Date.now())
  const [first, second, third] = await Promise.all(
    [1, 2, 3].map(nodeId => startPeer({ authority: ca, nodeId, clusterId: 'test' })),
  )
  if (first === undefined || second === undefined || third === undefined) throw new Error('none')
  const all = [first, second, third]
  // Nothing listens at the old addresses.
  const gone = [1, 2, 3].map(id => ({ id, address: `127.0.0.1:${id}` }))
  for (const { peers } of all) peers.setMembers(gone)
  let isLost = false
  const target = parseEndpoint(first.peers.address, 0)
  if (target === undefined) throw new Error('no address')
  const depsOf = (peers: typeof first.peers, targets: readonly (typeof target)[]) => ({
    targets,
    clusterId: 'test',
    ca: ca.certificate,
    isLeaderless: () => isLost,
    peers: {
      states: () => peers.states(),
      found: (id: number, address: string) => peers.found(id, address),
      // Responds as `Members` does.
      call: async (to: number) => {
        const connectedPeers = all[to - 1]?.peers.states().filter(({ isConnected }) => isConnected)
        const head = connectedPeers?.map(({ id, address }) => ({ id, address })) ?? []
        return { head, body: new Uint8Array() }
      },
    },
  })
  {
    using _second = new Discovery(depsOf(second.peers, [target]))
    using _third = new Discovery(depsOf(third.peers, [target]))
    await Bun.sleep(2500)
    expect(all.some(isConnectedToAll)).toBe(false)
    isLost = true
    await until(() => all.every(isConnectedToAll), 'the peers are connected')
  }
  stopAll(all)
})
