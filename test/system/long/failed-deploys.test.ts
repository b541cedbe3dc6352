/** Rollbacks after longer histories of failed deploys, each of which starts many services. */
import { afterAll, expect, test } from 'bun:test'
import { openServer } from '../../api/access/server.ts'
import {
  deployedStack,
  deployedTwice,
  projectOf,
  release,
  stack,
  unstartable,
} from '../../deploy/failures/shop.ts'

const fnd = await openServer()
afterAll(() => fnd.close())

test('--rollback-on-failure undoes an earlier failed deploy too', async () => {
  await using shop = await deployedStack(fnd)
  await shop.fail(stack(shop.app, 4, true))
  await shop.fail(stack(shop.app, 5, true), ' --rollback-on-failure')
  expect(await shop.serves()).toBe('release 3')
})

test('a fix is undone together with the failure and the change before it', async () => {
  await using shop = await deployedStack(fnd)
  await shop.fail(stack(shop.app, 4, true, 'config: { A: "4" }\n'))
  await shop.user.run(`config set ${shop.app} HAND=1`)
  const fixed = stack(shop.app, 4, false, 'config: { A: "4", B: "5" }\n')
  shop.user.write(fixed)
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
  expect((await fnd.ok(`GET /v2/apps?name=${shop.app}`)).items[0].config?.HAND).toBeUndefined()
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 2')
})

test('a failure, its unchanged repeat and its fix are undone together', async () => {
  await using shop = await deployedStack(fnd)
  for (const _ of [1, 2]) await shop.fail(stack(shop.app, 4, true))
  shop.user.write(stack(shop.app, 4))
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
})

test('the deploys of a stopped service do not count as failed', async () => {
  await using shop = await deployedStack(fnd)
  await shop.user.ok(`stop ${shop.app}/web`)
  for (const number of [4, 5, 6]) {
    shop.user.write(stack(shop.app, number))
    await shop.user.ok('deploy')
  }
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 5')
})

test.each([
  [' --rollback-on-failure', 'to release 4', 'release 3'],
  ['', 'to undo all that this deploy has stored', 'release 4'],
])(
  'the first deploy after a restore is not taken for that of a new app:%s',
  async (flag, text, served) => {
    await using shop = await deployedStack(fnd)
    await shop.user.ok(`backup ${shop.user.dir}/saved.tar`)
    await shop.user.ok(`restore ${shop.user.dir}/saved.tar --app ${shop.app} --yes`)
    expect(await shop.fail(stack(shop.app, 4, true), flag)).toContain(text)
    expect(await shop.serves()).toBe(served)
  },
)

test('a rollback does not bring back a version that the user gave up after a failure', async () => {
  await using shop = await deployedStack(fnd)
  const web = async () => (await fetch(`${fnd.url}/t/${shop.app}/web/`)).text()
  shop.user.write(stack(shop.app, 4))
  await shop.user.ok('deploy')
  await shop.fail(stack(shop.app, 5, true))
  for (const _ of [1, 2]) await shop.user.ok(`rollback ${shop.app}/web`)
  expect(await web()).toBe('web 3')
  shop.user.write(stack(shop.app, 6))
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await web()).toBe('web 3')
})

test("another app's failure does not make a good deploy a failed one", async () => {
  await using shop = await deployedTwice(fnd)
  const filesOf = (dir: string, app: string, code: string) => ({
    [`apps/${dir}/app.yaml`]: projectOf(app),
    [`apps/${dir}/pay.ts`]: code,
  })
  const broken = filesOf('b', `${shop.app}b`, unstartable['pay.ts'])
  shop.user.write({ ...filesOf('a', shop.app, release(4)), ...broken })
  await shop.user.fails('deploy apps')
  expect(await shop.serves()).toBe('release 4')
  await shop.fail(unstartable)
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 4')
})
