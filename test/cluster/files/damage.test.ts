/** A damaged copy is neither counted nor sent, and is replaced from a peer. */
import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Scrub } from '../../../src/cluster/files/scrub.ts'
import { readTree, sendTree, treeOf } from '../../store/sample-trees.ts'
import { until } from '../../until.ts'
import { confOf, limits, sample, World } from './world.ts'

test('a damaged copy does not count towards the majority', async () => {
  await using world = new World(confOf([1, 2, 3]), 3)
  const { hash, stream } = await sample('a')
  for (const id of [1, 2]) await world.member(id).bundles.put(hash, stream(), limits)
  const { replicator, spread } = world.member(1)
  expect(await replicator.isOnMajority(hash)).toBe(true)
  writeFileSync(join(world.member(2).dir, `${hash}.tar`), 'other bytes')
  expect(await replicator.isOnMajority(hash)).toBe(false)
  await spread.confirm(hash)
  await until(() => world.holders(hash).length === 3)
})

test('a tree is repaired from the peer that has a good copy, or else refused by name', async () => {
  await using world = new World(confOf([1, 2, 3]), 3)
  const tree = treeOf({ 'server.js': 'good' })
  const pathOn = (id: number) => world.member(id).bundles.trees.layout.files(tree.hash)
  const damage = (id: number) => writeFileSync(`${pathOn(id)}/server.js`, 'gold')
  for (const { bundles } of world.members) await sendTree(bundles, tree)
  const { spread, referenced } = world.member(1)
  referenced.add(tree.hash)
  for (const id of [1, 2]) damage(id)
  await spread.ensure(tree.hash)
  expect(readTree(pathOn(1))).toEqual({ 'server.js': 'good' })
  expect(world.holders(tree.hash)).toEqual([1, 3])
  for (const id of [1, 3]) damage(id)
  expect(await spread.ensure(tree.hash).catch(error => error)).toMatchObject({
    code: 'bundle-damaged',
    detail: `the code of app/fn (${tree.hash}): "server.js" has changed`,
  })
})

test('the scrub keeps finding damage in files that nothing reads', async () => {
  await using world = new World(confOf([1]), 1)
  const { bundles, replicator, referenced, dir } = world.member(1)
  const { hash, stream } = await sample('a')
  await bundles.put(hash, stream(), limits)
  referenced.add(hash)
  using _ = new Scrub([replicator.kind], { delayMs: 0, pauseMsMin: 1, bytesPerS: 1e9 })
  for (const name of ['first', 'second']) {
    writeFileSync(join(dir, hash, name), '')
    await until(async () => !(await Bun.file(join(dir, hash, name)).exists()))
  }
  expect(readFileSync(join(dir, hash, 'text'), 'utf8')).toBe('a')
})
