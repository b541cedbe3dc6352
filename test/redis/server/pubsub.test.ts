/** Pub/sub between three nodes whose calls are delayed and lost. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { FndError } from '../../../src/base/errors.ts'
import type { PeerState } from '../../../src/cluster/link/types.ts'
import type { BatchHead } from '../../../src/redis/pubsub/peer-stream.ts'
import { PubSub } from '../../../src/redis/pubsub/pubsub.ts'
import type { Message } from '../../../src/redis/pubsub/topics.ts'
import { TimeShare } from '../../../src/redis/time-share.ts'
import { seeded } from '../../seed.ts'
import { until } from '../../until.ts'

const ids = [0, 1, 2]
const turn = () => new Promise(resolve => setImmediate(resolve))

const step = fc.record({
  action: fc.constantFrom('subscribe', 'unsubscribe', 'publish', 'restart', 'probe', 'wait'),
  node: fc.nat(2),
})
const fault = fc.constantFrom('none', 'none', 'slow', 'slow response', 'lost', 'lost response')

test('messages are never repeated or reordered, and counts become exact again', async () => {
  const steps = fc.array(step, { maxLength: 40, size: 'max' })
  const faults = fc.array(fault, { maxLength: 40, size: 'max' })
  const property = fc.property(steps, faults, async (script, given) => {
    using cleanup = new DisposableStack()
    const planned = [...given]
    const share = new TimeShare(reportError, () => 1)
    const start = (id: number) => {
      const pubsub: PubSub = new PubSub(
        {
          states: () =>
            ids.filter(one => one !== id).map(one => ({ id: one, isConnected: true }) as PeerState),
          async call(to, _method, head, options) {
            const fate = planned.shift()
            if (fate === 'slow') await turn().then(turn)
            const isDead = nodes[id]?.pubsub !== pubsub
            if (fate === 'lost' || isDead) throw new FndError('peer-unreachable')
            const body = options?.body ?? new Uint8Array()
            const response = nodes[to]?.pubsub.receive(id, head as BatchHead, body)
            if (fate === 'slow response') await turn().then(turn)
            if (fate === 'lost response' || !response) throw new FndError('peer-outcome-unknown')
            return response
          },
        },
        share,
        reportError,
      )
      const heard: number[] = []
      const subscriber = {
        deliver: (message: Message) =>
          heard.push(Number(message.encode(2).text.split('\r\n').at(-2))),
      }
      return { pubsub: cleanup.use(pubsub), heard, subscriber, isSubscribed: false }
    }
    const nodes = ids.map(start)
    for (const [at, { action, node: id }] of script.entries()) {
      const node = nodes[id] as (typeof nodes)[number]
      if (action === 'wait') await turn()
      else if (action === 'probe') node.pubsub.probe()
      else if (action === 'restart') nodes[id] = start(id)
      else if (action === 'publish')
        share.start('app', 'test', node.pubsub.publish('app', 'c', String(at), false))
      else {
        node.isSubscribed = action === 'subscribe'
        node.pubsub.setSubscribed('app', 'channel', 'c', node.subscriber, node.isSubscribed)
      }
    }
    planned.length = 0
    for (let round = 0; round < 10; round++) {
      for (const { pubsub } of nodes) pubsub.probe()
      await turn()
    }
    const count = nodes.filter(node => node.isSubscribed).length
    for (const { pubsub, heard } of nodes) {
      expect(pubsub.countSubscribers('app', 'c', false)).toBe(count)
      for (const own of Map.groupBy(heard, at => script[at]?.node).values()) {
        expect(own).toEqual([...new Set(own)].sort((a, b) => a - b))
      }
    }
  })
  await fc.assert(property, seeded(300))
})

/** Two nodes on a network without faults. A slice of the second has a fixed number of steps. */
function openPair() {
  const bodyBytes: number[] = []
  let readings = 0
  const shares = [
    new TimeShare(reportError, () => 1),
    new TimeShare(reportError, () => ++readings / 50),
  ] as const
  const start = (id: 0 | 1): PubSub =>
    new PubSub(
      {
        states: () => [{ id: 1 - id, isConnected: true } as PeerState],
        async call(to, _method, head, options) {
          const body = options?.body ?? new Uint8Array()
          const response = (nodes[to] as PubSub).receive(id, head as BatchHead, body)
          bodyBytes.push(body.length, response.body.length)
          return response
        },
      },
      shares[id],
      reportError,
    )
  const nodes: [PubSub, PubSub] = [start(0), start(1)]
  const dispose = () => {
    for (const node of nodes) node[Symbol.dispose]()
  }
  return { nodes, start, share: shares[0], bodyBytes, [Symbol.dispose]: dispose }
}

test('a node that restarts is sent many counts in parts', async () => {
  using pair = openPair()
  const { nodes } = pair
  const subscriber = { deliver: () => {} }
  for (let count = 0; count < 3000; count++) {
    nodes[0].setSubscribed('app', 'channel', String(count).padEnd(1000), subscriber, true)
  }
  await nodes[0].flushed()
  nodes[1][Symbol.dispose]()
  nodes[1] = pair.start(1)
  await until(() => nodes[1].topicsOf('app').channel.size === 3000)
  expect(Math.max(...pair.bodyBytes)).toBeLessThan(1.5 * 2 ** 20)
})

test("an app's publishers wait for a slow node, and other apps' messages pass", async () => {
  using pair = openPair()
  const [near, far] = pair.nodes
  const heard = { a: 0, b: 0 }
  for (const appId of ['a', 'b'] as const) {
    far.setSubscribed(appId, 'channel', 'c', { deliver: () => heard[appId]++ }, true)
  }
  await far.flushed()
  await near.flushed()
  const publish = (appId: string) =>
    pair.share.start(appId, 'test', near.publish(appId, 'c', 'x'.repeat(1000), false))
  for (let count = 0; count < 4000; count++) publish('a')
  publish('b')
  expect([near.waitForPeers('a'), near.waitForPeers('b')]).toEqual([expect.any(Promise), undefined])
  await near.flushed()
  expect([near.waitForPeers('a'), near.waitForPeers('b')]).toEqual([expect.any(Promise), undefined])
  while (heard.b === 0) await turn()
  expect(heard.a).toBeLessThan(1000)
  for (let wait = near.waitForPeers('a'); wait; wait = near.waitForPeers('a')) await wait
  await until(() => heard.a === 4000)

  // A script does not wait.
  for (let count = 0; count < 70; count++) {
    pair.share.start('a', 'test', near.publish('a', 'c', 'x'.repeat(2 ** 20), false))
  }
  expect(near.droppedMessages).toBe(6)
  await near.flushed()
})
