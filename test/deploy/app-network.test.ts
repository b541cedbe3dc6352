/** How an app's network settings are written, shown and kept. */
import { expect, test } from 'bun:test'
import { openWorkspace } from './in-process-workspace.ts'

const { fnd, work: user } = await openWorkspace({
  'id.ts': 'const id = crypto.randomUUID()\nexport default () => id',
})

async function settingsOf(app: string): Promise<unknown[]> {
  const { isolated, allow_from } = await user.json(`apps show ${app}`)
  return [isolated, ...allow_from]
}

test('the settings of a new app do not count towards the limit of annotations', async () => {
  const annotations = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`k${at}`, 1]))
  const full = await fnd.ok('POST /v2/apps', { name: 'full', annotations })
  expect(full.annotations).toEqual({
    ...annotations,
    'fnd.io/isolated': true,
    'fnd.io/allow-host': 'all',
  })
  await fnd.ok(`PUT /v2/apps/${full.id}`, { annotations: { k0: '', other: 1 } })
})

test('a new project is isolated, also after --prune', async () => {
  await user.ok('init function started')
  await user.ok('deploy started')
  await user.ok('deploy started --prune')
  expect(await settingsOf('started')).toEqual([true])
})

test('flags change the settings without a restart or a version', async () => {
  await user.ok('apps create db --no-isolated --allow-from=')
  await user.ok('deploy id.ts --app db')
  const running = async () => [await user.ok('call db/id'), await user.json('versions db/id')]
  const before = await running()
  await user.ok('apps update db --allow-from b --allow-from a,b')
  expect(await settingsOf('db')).toEqual([false, 'a', 'b'])
  await user.ok('apps update db --isolated')
  expect(await user.ok('apps show db')).toMatch(/isolated +yes\nallow from +a, b\n/)
  expect(await user.ok('audit')).toContain('allow_from none -> a,b')
  await user.ok('apps update db --allow-from=')
  expect(await settingsOf('db')).toEqual([true])
  await user.ok('apps update db --no-isolated')
  expect(await settingsOf('db')).toEqual([false])
  expect(await running()).toEqual(before)
})

test('invalid or misplaced settings are refused', async () => {
  expect(await user.fails('apps create bad --allow-from shop/web')).toContain('app names')
  for (const body of [{ annotations: { 'fnd.io/allow-from': 'a' } }, { isolated: true }])
    expect((await fnd.send(fnd.root, 'POST /v2/apps', { name: 'bad', ...body })).status).toBe(400)
  user.write({ 'bad/app.yaml': 'name: bad\nfunctions: { id: { code: ../id.ts, isolated: true } }' })
  expect(await user.fails('deploy bad')).toContain('at the top of app.yaml')
})

test('a project, its export and a restore have them, and --prune opens nothing', async () => {
  const write = (lines: string) =>
    user.write({ 'shop/app.yaml': `name: shop\n${lines}\nfunctions: { id: { code: ../id.ts } }` })
  write('isolated: false\nallow_from: []')
  await user.ok('deploy shop')
  write('isolated: true\nallow_from: blog')
  expect((await user.run('diff shop')).stdout).toContain('isolated false -> true')
  await user.ok('deploy shop')
  await user.ok('export out --app shop')
  await user.ok('deploy out/shop --app exported')
  await user.ok('backup shop.backup')
  await user.ok('restore shop.backup --app shop --as restored')
  for (const app of ['shop', 'exported', 'restored'])
    expect(await settingsOf(app)).toEqual([true, 'blog'])
  write('')
  await user.ok('deploy shop --prune')
  expect(await settingsOf('shop')).toEqual([true])
  write('isolated: false')
  await user.ok('deploy shop')
  expect(await settingsOf('shop')).toEqual([false])
})

test('a missing app gets a warning, except for a token that may not know', async () => {
  await user.ok('apps create guest')
  const { stderr } = await user.run('apps create host --allow-from guest --allow-from typo')
  expect(stderr.match(/\w+, which does not exist/g)).toEqual(['typo, which does not exist'])
  expect((await user.run('apps rm guest')).stderr).toContain('host allows connections from')
  const { token } = await user.json('tokens create host --role deploy --app host')
  const server = { url: fnd.url, token }
  expect(await user.run('apps update host --allow-from absent', { server })).toMatchObject({
    code: 0,
    stderr: '',
  })
})
