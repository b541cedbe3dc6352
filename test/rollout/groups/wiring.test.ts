import { expect, test } from 'bun:test'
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
