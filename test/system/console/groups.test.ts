/** An app's page while the members of its replica group change their roles and fail. */
import { expect, test } from 'bun:test'
import { GroupProject } from '../../rollout/groups/project.ts'
import { startScene } from './setup.ts'

test('the primary and the missing members are those of the moment', async () => {
  await using scene = await startScene({})
  const { node, tab } = scene
  using user = new GroupProject(node)
  user.describe({ count: 2 })
  await user.ok('deploy')
  await tab.go('/apps/shop')
  const cells = tab.card('Replica groups').locator('tbody td')
  const [primary, missing] = [cells.nth(1), cells.nth(3)]
  await tab.sees('db1', primary)
  await tab.sees('none', missing)
  user.primary = 'db2'
  await tab.sees('db2', primary)

  user.primary = ''
  await tab.sees('no primary', primary)
  await tab.sees('Warning', tab.page.locator('.pulse'))
  user.primary = 'db2'
  await tab.begin('Stop shop/db1')
  await tab.sees('Stopped shop/db1')
  await tab.sees('db1', missing)
  await tab.page.keyboard.press('Escape')
  user.failing.add('db1')
  await tab.begin('Start shop/db1')
  await tab.sees('shop/db1', tab.dialog.getByRole('alert'))
  await tab.button('Done').click()
  await tab.sees('db1', missing)
  user.failing.clear()
  await tab.sees('none', missing)
  expect(tab.problems).toEqual([])
}, 300_000)
