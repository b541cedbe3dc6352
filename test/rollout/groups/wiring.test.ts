import { expect, test } from 'bun:test'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd } from '../../e2e/fnd.ts'
import { GroupProject, oneByOne } from './project.ts'

test('members start together, and a change restarts them in turn, the primary last', async () => {
  await using fnd = new Fnd()
  await fnd.start()
  using user = new GroupProject(fnd)
  user.describe({ count: 2, needsPeer: true })
  expect(await user.says('deploy')).toContain("more members than the cluster's 1 node")
  expect(user.takeEvents().sort()).toEqual(['start db1', 'start db2'])
  expect(await user.warning('replicas-share-node')).toMatchObject({ expected: true })
  expect(await user.says('config set shop LEVEL=2')).toContain('db1: waiting for its turn')
  expect(user.takeEvents()).toEqual(oneByOne('db2', 'db1'))
})

test('while a member is down, a release command is refused, and a repair goes first', async () => {
  await using fnd = new Fnd()
  await fnd.start()
  using user = new GroupProject(fnd)
  user.describe()
  await user.ok('deploy')
  await user.ok('stop shop/db3')
  user.takeEvents()
  user.write({ 'db/Procfile': 'release: true\n' })
  expect(await user.fails('deploy')).toContain('because shop/db3 is not up')
  rmSync(join(user.dir, 'db/Procfile'))
  const change = user.start('config set shop LEVEL=2')
  await change.prints('db2: waiting for its turn')
  await user.ok('start shop/db3')
  expect(await change.ended).toStartWith('0 ')
  expect(user.takeEvents()).toEqual(['start db3', ...oneByOne('db2', 'db1')])
}, 120_000)
