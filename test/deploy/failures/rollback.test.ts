/** What `fnd rollback` and `--rollback-on-failure` do after a deploy has failed. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import type { WireDeployRecord } from '../../../src/wire/versions.ts'
import { serverOfFile } from '../../api/access/server.ts'
import type { Files } from '../base-workspace.ts'
import { InProcessWorkspace } from '../in-process-workspace.ts'
import {
  deployedStack,
  deployedTwice,
  projectOf,
  release,
  stack,
  unpackable,
  unstartable,
} from './shop.ts'

setDefaultTimeout(120_000)

const fnd = await serverOfFile()

const required = '    expects: { config: [{ name: KEY, required: true }] }\n'
const earlyFailures: [string, string, (app: string) => Files][] = [
  ['packing a project', 'deploy', () => unpackable],
  ['packing a file', 'deploy pay.ts --app APP', () => unpackable],
  [
    'a missing secret',
    'deploy',
    app => ({ 'app.yaml': projectOf(app, required), 'pay.ts': release(3) }),
  ],
  ['a refused field', 'deploy', app => ({ 'app.yaml': projectOf(app, '    memory: [1]\n') })],
  ['invalid YAML', 'deploy', app => ({ 'app.yaml': projectOf(app, '    host: "open\n') })],
  ['a trial start', 'deploy', () => unstartable],
]

test.each(earlyFailures)('a failure in %s holds back one rollback', async (_, line, files) => {
  await using shop = await deployedTwice(fnd, line)
  for (const target of [`${shop.app}/pay`, shop.app]) {
    await shop.fail(files(shop.app))
    expect(await shop.user.ok(`rollback ${target}`)).toBe(`${target} was not changed\n`)
    expect(await shop.serves()).toBe('release 2')
  }
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 1')
})

test.each(['deploy --biuld', 'deploy --memory lots', 'deploy --ap shop', 'deploy --app'])(
  'fnd %s holds back one rollback, unless a deploy follows',
  async line => {
    await using shop = await deployedTwice(fnd)
    shop.user.write({ '.home/.profile': '' })
    for (const target of [`${shop.app}/pay`, shop.app]) {
      expect(await shop.user.fails(line)).toStartWith('2 ')
      expect(await shop.user.ok(`rollback ${target}`)).toBe(`${target} was not changed\n`)
    }
    await shop.user.fails(line)
    await shop.user.ok('deploy')
    await shop.user.ok(`rollback ${shop.app}`)
    expect(await shop.serves()).toBe('release 1')
  },
)

test('a deploy of a project that cannot be found holds back one rollback', async () => {
  await using shop = await deployedTwice(fnd)
  shop.user.write({ '.home/.profile': '' })
  await shop.user.fails('deploy missing.yaml --stage live')
  for (const number of [2, 1]) {
    await shop.user.ok(`rollback ${shop.app}`)
    expect(await shop.serves()).toBe(`release ${number}`)
  }
})

test('after a failure, the second rollback of a function goes back', async () => {
  await using shop = await deployedTwice(fnd)
  await shop.fail(unstartable)
  for (const _ of [1, 2]) await shop.user.ok(`rollback ${shop.app}/pay`)
  expect(await shop.serves()).toBe('release 1')
})

test.each([
  ['a refused key', 'services: {web: {image: a, pid: host}}'],
  ['invalid YAML', 'services: {web: "open'],
])('a Compose file with %s counts as an attempt', async (_, text) => {
  await using shop = await deployedTwice(fnd)
  shop.user.write({ 'stack/compose.yaml': `name: ${shop.app}\n${text}` })
  await shop.user.fails('deploy stack/compose.yaml')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 2')
})

test('many failures need one rollback, and push out no good deploy', async () => {
  await using shop = await deployedTwice(fnd)
  shop.user.write({ 'pay.ts': release(3) })
  await shop.user.ok('deploy')
  for (let left = 11; left > 0; left--) await shop.fail(unstartable)
  await shop.fail(unpackable)
  for (const number of [3, 2, 1]) {
    await shop.user.ok(`rollback ${shop.app}`)
    expect(await shop.serves()).toBe(`release ${number}`)
  }
})

test.each([2, 3])('a good deploy of release %d ends the attempt before it', async number => {
  await using shop = await deployedTwice(fnd)
  await shop.fail(unstartable)
  await shop.fail(unpackable)
  shop.user.write({ 'pay.ts': release(number) })
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe(`release ${number - 1}`)
})

test('a deploy of a client that reports no attempts ends the attempt before it', async () => {
  await using shop = await deployedTwice(fnd)
  await shop.fail(unpackable)
  await fnd.ok('POST /fnd/v1/projects', { name: shop.app, config: { A: '1' }, functions: [] })
  expect(await shop.user.ok(`rollback ${shop.app}`)).toContain('to release 2')
})

test('fnd diff is no attempt, and an explicit version is not held back by one', async () => {
  await using shop = await deployedTwice(fnd)
  await shop.fail(unpackable)
  await shop.user.ok(`rollback ${shop.app}/pay v1`)
  expect(await shop.serves()).toBe('release 1')

  await using other = await deployedTwice(fnd)
  other.user.write(unpackable)
  await other.user.fails('diff')
  await other.user.ok(`rollback ${other.app}`)
  expect(await other.serves()).toBe('release 1')
})

test('the failure of one function does not hold back the rollback of another', async () => {
  await using shop = await deployedTwice(fnd, 'deploy pay.ts --app APP')
  shop.user.write({ 'mail.ts': unpackable['pay.ts'] })
  await shop.user.fails(`deploy mail.ts --app ${shop.app}`)
  await shop.user.ok(`rollback ${shop.app}/pay`)
  expect(await shop.serves()).toBe('release 1')
})

test('a failed first deploy creates no app', async () => {
  using user = new InProcessWorkspace(fnd, { 'app.yaml': projectOf('unborn'), ...unpackable })
  await user.fails('deploy --rollback-on-failure')
  user.write(unstartable)
  expect(await user.fails('deploy --rollback-on-failure')).toContain('nothing to roll back')
  expect((await fnd.ok('GET /v2/apps?name=unborn')).items).toEqual([])
})

test('a token that may only read records no attempt, and one for the app does', async () => {
  await using shop = await deployedTwice(fnd)
  shop.user.write(unpackable)
  for (const [role, next] of [
    ['read', 2],
    ['deploy', 0],
  ] as const) {
    const { token } = await fnd.ok('POST /fnd/v1/tokens', { name: role, role, app: shop.app })
    expect(await shop.user.fails('deploy', { env: { FND_TOKEN: token } })).toMatch(
      /^1 .*missing\.ts/s,
    )
    const { id } = (await fnd.ok(`GET /v2/apps?name=${shop.app}`)).items[0]
    const { deploy } = await fnd.ok(`POST /fnd/v1/apps/${id}/rollback`, { dry_run: true })
    expect(deploy.number).toBe(next)
  }
})

test.each(['--no-wait', '--watch'])('--rollback-on-failure refuses %s', async flag => {
  using user = new InProcessWorkspace(fnd, { 'pay.ts': release(1) })
  const output = await user.fails(`deploy pay.ts --rollback-on-failure ${flag}`)
  expect(output).toStartWith(`2 error: --rollback-on-failure cannot be combined with ${flag}`)
})

test('--rollback-on-failure undoes its own changes, and holds no later rollback back', async () => {
  await using shop = await deployedStack(fnd)
  const output = await shop.fail(stack(shop.app, 4, true), ' --rollback-on-failure')
  expect(output).toMatch(
    /^1 .*rolled back shop\d+ to release 3\nerror: .*\nhint: this deploy has been/s,
  )
  expect(await shop.serves()).toBe('release 3')
  expect(await (await fetch(`${fnd.url}/t/${shop.app}/web/`)).text()).toBe('web 3')
  expect(await shop.fail(unpackable, ' --rollback-on-failure')).toContain('nothing to roll back')
  expect(await shop.serves()).toBe('release 3')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 2')
})

test.each(['', ' --rollback-on-failure'])(
  'undoing a failed deploy%s leaves an earlier one of a stopped service',
  async flag => {
    await using shop = await deployedTwice(fnd)
    const more = '  idle:\n    code: idle\n    start: node server.js\n'
    const files = (number: number, isBroken = false) => ({
      ...stack(shop.app, isBroken ? 5 : 3, isBroken, more),
      'idle/server.js': stack(shop.app, number)['web/server.js'] ?? '',
    })
    shop.user.write(files(3))
    await shop.user.ok('deploy')
    await shop.user.ok(`stop ${shop.app}/idle`)
    shop.user.write(files(4))
    await shop.user.ok('deploy')
    await shop.fail(files(4, true), flag)
    if (flag === '') await shop.user.ok(`rollback ${shop.app}`)
    await shop.user.ok(`start ${shop.app}/idle`)
    expect(await shop.serves()).toBe('release 3')
    expect(await (await fetch(`${fnd.url}/t/${shop.app}/idle/`)).text()).toBe('web 4')
  },
)

test('a failed deploy and its unchanged repeat are undone together', async () => {
  await using shop = await deployedStack(fnd)
  for (const _ of [1, 2]) await shop.fail(stack(shop.app, 4, true))
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
})

test('a held rollback names the flags, and neither --to nor a later change is held', async () => {
  await using shop = await deployedTwice(fnd)
  await shop.fail(unpackable)
  const { stderr } = await shop.user.run(`rollback ${shop.app}`)
  expect(stderr).toMatch(/--to.*--rollback-on-failure/s)
  await shop.fail(unpackable)
  await shop.user.ok(`config set ${shop.app} HOST=typo`)
  expect(await shop.user.ok(`rollback ${shop.app}`)).toContain('to release 2')
  await shop.fail(unpackable)
  await shop.user.ok(`rollback ${shop.app} --to 1`)
  expect(await shop.serves()).toBe('release 1')
})

test('a failed deploy saves no release, and one that never served is passed over', async () => {
  await using shop = await deployedStack(fnd)
  await shop.fail(stack(shop.app, 4, true))
  const history = async () =>
    JSON.parse(await shop.user.ok(`versions ${shop.app} --json`)).map(
      (one: WireDeployRecord) => `${one.number} ${one.kind} ${one.served}`,
    )
  expect((await history()).slice(0, 2)).toEqual(['4 unfinished false', '3 deploy true'])
  await shop.user.fails(`config set ${shop.app} A=1`)
  shop.user.write(stack(shop.app, 5))
  await shop.user.ok('deploy')
  expect((await history()).slice(0, 2)).toEqual(['5 deploy true', '4 change false'])
  expect(await shop.user.ok(`rollback ${shop.app}`)).toContain('to release 3')
  expect(await shop.serves()).toBe('release 3')
  // The release is stored after the first try, but still does not serve.
  for (const _ of [1, 2]) await shop.user.fails(`rollback ${shop.app} --to 4`)
})

test('--rollback-on-failure leaves what a first deploy has stored', async () => {
  using user = new InProcessWorkspace(fnd, stack('first', 1, true))
  const output = await user.fails('deploy --rollback-on-failure')
  expect(output).toMatch(/^1 .*warning: the first deploy of first has nothing to go back to/s)
  expect(await (await fetch(`${fnd.url}/t/first/pay`)).text()).toBe('release 1')
})

test('a deploy warns of a required secret that an unchanged function lacks', async () => {
  await using shop = await deployedTwice(fnd)
  shop.user.write({ 'app.yaml': projectOf(shop.app, required) })
  const { code, stderr } = await shop.user.run('deploy')
  expect([code, stderr]).toEqual([0, expect.stringContaining('warning: pay needs KEY')])
})
