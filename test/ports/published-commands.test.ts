/** A process with a published port, through the commands that change or copy its settings. */
import { expect, test } from 'bun:test'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { freePort } from '../launcher.ts'
import { ask } from './tcp-client.ts'

const files = {
  'git/Procfile': 'web: node git.js',
  'git/git.js': `const id = crypto.randomUUID()
    require('net').createServer(client => client.on('error', () => {}).end(id)).listen(2200)`,
}

test('a port follows deploys, rollbacks and restores, and is never shared', async () => {
  await using fnd = await Fnd.start()
  using user = new Workspace(fnd, files)
  const [first, second] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]
  const deploy = (address: string) => {
    user.write({
      'app.yaml': `name: shop\nservices: {git: {code: git, publish: ['${address}:2200']}}`,
    })
    return user.ok('deploy .')
  }
  expect(await deploy(first)).toContain(`published on every node for git: ${first}/tcp -> 2200`)
  const instance = await ask(first)
  expect(instance).toHaveLength(36)
  expect(await user.ok('apps show shop')).toMatch(/published +\S+ -> 2200 of git/)
  await user.ok('backup shop.backup')
  await user.ok('restore shop.backup --app shop --as copy --yes')
  expect((await user.json('apps show copy')).published).toBeUndefined()

  await deploy(second)
  expect([await ask(first), await ask(second)]).toEqual(['', instance])
  expect(await user.fails(`deploy git --app other --publish ${second}:2200`)).toContain(
    'shop/git publishes it',
  )
  expect(await user.fails(`fns update shop/git --publish ${first}:2200/udp`)).toContain(
    'UDP only to containers',
  )
  await user.ok(`deploy git --app other --publish ${first}:2200`)
  expect(await user.fails('rollback shop --yes')).toContain('other/git publishes it')
  expect(await user.fails('restore shop.backup --app shop --yes')).toContain('nothing was changed')
  expect(await ask(second)).toBe(instance)

  await user.ok('apps rm other --recursive --yes')
  await user.ok('rollback shop --yes')
  expect([await ask(first), await ask(second)]).toEqual([instance, ''])
}, 180_000)
