/** The network settings of apps, after an upgrade from a release without them. */
import { expect, test } from 'bun:test'
import { namePreferences } from '../../deploy/stored-network.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { binaryOf, releaseOf } from './releases.ts'

test('older apps keep their host names, also when they are restored', async () => {
  await using fnd = new Fnd()
  await fnd.start(await binaryOf(releaseOf('2d20a8e')))
  using user = new Workspace(fnd)
  await user.ok('apps create old')
  await user.ok('backup old.backup')
  await fnd.stop()
  await fnd.start()
  await user.ok('apps update old --isolated')
  for (const app of ['new', 'replaced']) await user.ok(`apps create ${app} --isolated`)
  await user.ok('restore old.backup --app old --as copy')
  const { stderr } = await user.run('restore old.backup --app old --as replaced --yes')
  expect(stderr).toContain('opens the private ports of replaced')
  expect(await namePreferences(user, 'old', 'copy', 'replaced')).not.toContain(true)
  expect(await namePreferences(user, 'new')).toEqual([true])
}, 600_000)
