import { expect, test } from 'bun:test'
import { packages, readTree, sendTree, treeOf } from '../../store/sample-trees.ts'
import { confOf, World } from './world.ts'

const data = Buffer.from(crypto.getRandomValues(new Uint8Array(60_000))).toString('hex')
const first = treeOf({ ...packages, data, 'main.js': 'one' })
const second = treeOf({ ...packages, data, 'main.js': 'two' })

test('an upload reaches a majority, and nodes copy only what they lack', async () => {
  await using world = new World(confOf([1, 2, 3]), 3)
  const [origin, late] = [world.member(1), world.member(3)]
  world.net.isolate(3)
  await sendTree(origin.spread, first)
  expect(world.holders(first.hash)).toEqual([1, 2])
  const sent = origin.spread.stats.sentBytesTotal
  expect(sent).toBeGreaterThan(60_000)
  await sendTree(origin.spread, second)
  expect(origin.spread.stats.sentBytesTotal - sent).toBeLessThan(10_000)

  world.net.link(3, 2, { kind: 'good' })
  world.net.link(2, 3, { kind: 'good' })
  await late.spread.ensure(second.hash)
  const fetched = late.spread.stats.fetchedBytesTotal
  expect(fetched).toBeGreaterThan(60_000)
  const { dir } = await late.spread.ensure(first.hash)
  expect(late.spread.stats.fetchedBytesTotal - fetched).toBeLessThan(10_000)
  expect(readTree(dir)).toEqual({ 'main.js': 'one' })

  // The gate for changes of membership counts copies by these scans.
  const absent = treeOf({}).hash
  for (const hash of [first.hash, second.hash, absent]) late.referenced.add(hash)
  expect([...(await late.replicator.scan()).missing.keys()]).toEqual([`bundle/${absent}`])
})

test('without a majority an upload is refused, and can be repeated', async () => {
  await using world = new World(confOf([1, 2]), 2, { quorumMs: 1 })
  const { spread } = world.member(1)
  world.net.isolate(2)
  await expect(sendTree(spread, first)).rejects.toMatchObject({ code: 'no-quorum' })
  world.conf = confOf([1])
  expect(await sendTree(spread, first)).toEqual([])
})

test('a node whose copy arrives damaged fetches from another', async () => {
  await using world = new World(confOf([1, 2]), 3)
  await sendTree(world.member(1).spread, first)
  world.net.link(1, 3, { kind: 'spoils', at: 50_000 })
  const { spread } = world.member(3)
  expect(readTree((await spread.ensure(first.hash)).dir).data).toBe(data)
  expect(spread.stats.fetchFailuresTotal).toBe(1)
})
