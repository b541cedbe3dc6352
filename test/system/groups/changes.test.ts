import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { GroupProject, oneByOne } from '../../rollout/groups/project.ts'

test('every kind of change takes one member at a time, and stops at one that fails', async () => {
  await using fnd = await Fnd.start()
  using user = new GroupProject(fnd)
  user.describe({ count: 2 })
  await user.ok('deploy')
  user.takeEvents()
  user.describe({ count: 2, mode: 'newer' })
  for (const line of [
    'deploy',
    'rollback shop',
    'restart shop --stop-first',
    'secrets set shop KEY',
  ]) {
    await user.ok(line, { stdin: 'value' })
    expect(user.takeEvents(), line).toEqual(oneByOne('db2', 'db1'))
  }
  for (const mode of ['broken', 'short-lived']) {
    user.describe({ count: 2, mode })
    const message = await user.fails('deploy')
    expect(message).toContain('shop/db2 does not start with this change')
    expect(message).toContain('shop/db1 was left as it is, because db2')
    await user.untilState('up', 'db2')
  }
  expect(await user.says('rollback shop')).not.toContain('this restarts')
  expect(user.takeEvents().join()).not.toContain('db1')
}, 400_000)

test('a member that is down holds back only its group, and a deploy repairs it', async () => {
  await using fnd = await Fnd.start()
  using user = new GroupProject(fnd)
  user.describe({ mode: 'broken', needsPeer: true })
  await user.fails('deploy')
  user.describe({ needsPeer: true })
  await user.ok('deploy')
  await user.untilState('up', 'db1', 'db2', 'db3')

  user.failing.add('db3')
  await user.ok('stop shop/db3')
  await user.fails('start shop/db3')
  user.takeEvents()
  user.describe({ word: 'two', needsPeer: true })
  expect(await user.says('deploy')).toContain('warning: shop/db3 is down')
  expect(await user.get('/t/shop/web/')).toBe('two')
  expect(user.takeEvents()).toEqual([])
  user.describe({ mode: 'newer' })
  expect(await user.fails('deploy --prune')).toMatch(/shop\/db3 is not up.*fnd stop shop/s)
  expect(user.takeEvents()).toEqual([])
  await user.fails('restart shop/db3')
  user.describe({ mode: 'repaired' })
  await user.ok('deploy')
  expect(user.takeEvents()).toEqual(['start db3', ...oneByOne('db2', 'db1')])
}, 400_000)
