/** Pub/sub between three nodes whose calls are delayed and lost. */
import { expect, test } from 'bun:test'
import fc from 'fast-check'
import { FndError } from '../../../src/base/errors.ts'
import type { PeerState } from '../../../src/cluster/link/types.ts'
import type { BatchHead } from '../../../src/redis/pubsub/peer-stream.ts'
import { PubSub } from '../../../src/redis/pubsub/pubsub.ts'
import type { Message } from '../../../src/redis/pubsub/topics.ts'
import { TimeShare } from '../../../src/redis/time-share.ts'
import { seeded } from '../../seed.ts'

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
  const property = fc.asyncProperty(steps, faults, async (script, given) => {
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
      const subscriber = { deliver: ({ items }: Message) => heard.push(Number(items[2])) }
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
