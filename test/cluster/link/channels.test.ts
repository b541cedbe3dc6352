import { expect, test } from 'bun:test'
import { startCluster, stopAll, type TestPeer } from '../harness.ts'

test('a peer that refuses a channel after the handshake gives no sign of life', async () => {
  const { all } = await startCluster(2, {})
  using _ = { [Symbol.dispose]: () => stopAll(all) }
  const [first, second] = all as [TestPeer, TestPeer]
  second.peers.channels.accept = back => ({ send: () => back.close(), close: () => {} })
  const received: string[] = []
  await new Promise<void>(close => {
    first.peers.channels.connect(2, { send: one => void received.push(one), close }).send('hello')
  })
  expect(received).toEqual([])
})
