/** What `fnd rollback` and `--rollback-on-failure` do after a deploy has failed. */
import { afterAll, expect, setDefaultTimeout, test } from 'bun:test'
import { openServer } from '../../api/access/server.ts'
import type { Files } from '../base-workspace.ts'
import { InProcessWorkspace } from '../in-process-workspace.ts'

setDefaultTimeout(120_000)

const fnd = await openServer()
afterAll(() => fnd.close())

const release = (number: number) => `export default () => 'release ${number}'`
const unpackable = { 'pay.ts': `import './missing.ts'\n${release(3)}` }
const unstartable = { 'pay.ts': `throw new Error('broken')\n${release(3)}` }
const projectOf = (name: string, more = '') =>
  `name: ${name}\nfunctions:\n  pay:\n    code: pay.ts\n${more}`

let count = 0

/** An app with the good releases 1 and 2. In `line`, APP stands for its name. */
async function deployedTwice(line = 'deploy') {
  const app = `shop${++count}`
  const user = new InProcessWorkspace(fnd, { 'app.yaml': projectOf(app) })
  const deploy = line.replace('APP', app)
  for (const number of [1, 2]) {
    user.write({ 'pay.ts': release(number) })
    await user.ok(`${deploy} --no-check`)
  }
  return {
    app,
    user,
    deploy,
    fail(files: Files, flags = '') {
      user.write(files)
      return user.fails(deploy + flags)
    },
    serves: async () => (await fetch(`${fnd.url}/t/${app}/pay`)).text(),
    // A broken service would go on restarting during the later tests.
    async [Symbol.asyncDispose]() {
      await user.ok(`apps rm ${app} --recursive --yes`)
      user[Symbol.dispose]()
    },
  }
}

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

for (const [what, line, files] of earlyFailures)
  test.each(['', '/pay'])(
    `after a failure in ${what}, only the second rollback%s goes back`,
    async fn => {
      await using shop = await deployedTwice(line)
      await shop.fail(files(shop.app))
      expect(await shop.user.ok(`rollback ${shop.app}${fn}`)).toContain('has left nothing to undo')
      expect(await shop.serves()).toBe('release 2')
      await shop.user.ok(`rollback ${shop.app}${fn}`)
      expect(await shop.serves()).toBe('release 1')
    },
  )

test.each([
  ['a refused key', 'services: {web: {image: a, pid: host}}'],
  ['invalid YAML', 'services: {web: "open'],
])('a Compose file with %s counts as an attempt', async (_, text) => {
  await using shop = await deployedTwice()
  shop.user.write({ 'stack/compose.yaml': `name: ${shop.app}\n${text}` })
  await shop.user.fails('deploy stack/compose.yaml')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 2')
})

test('many failures need one rollback, and push out no good deploy', async () => {
  await using shop = await deployedTwice()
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
  await using shop = await deployedTwice()
  await shop.fail(unstartable)
  await shop.fail(unpackable)
  shop.user.write({ 'pay.ts': release(number) })
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe(`release ${number - 1}`)
})

test('a deploy of a client that reports no attempts ends the attempt before it', async () => {
  await using shop = await deployedTwice()
  await shop.fail(unpackable)
  await fnd.ok('POST /fnd/v1/projects', { name: shop.app, config: { A: '1' }, functions: [] })
  expect(await shop.user.ok(`rollback ${shop.app}`)).toContain('rolled back deploy 3')
})

test('fnd diff is no attempt, and an explicit version is not held back by one', async () => {
  await using shop = await deployedTwice()
  await shop.fail(unpackable)
  await shop.user.ok(`rollback ${shop.app}/pay v1`)
  expect(await shop.serves()).toBe('release 1')

  await using other = await deployedTwice()
  other.user.write(unpackable)
  await other.user.fails('diff')
  await other.user.ok(`rollback ${other.app}`)
  expect(await other.serves()).toBe('release 1')
})

test('the failure of one function does not hold back the rollback of another', async () => {
  await using shop = await deployedTwice('deploy pay.ts --app APP')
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
  await using shop = await deployedTwice()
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

/** A service with a volume has no trial start, so its deploy is stored before it fails. */
function stack(app: string, number: number, isBroken = false, more = ''): Files {
  const web = '  web:\n    code: web\n    start: node server.js\n    volumes: [data]\n'
  const server = `require('http').createServer((_, res) => res.end('web ${number}')).listen(process.env.PORT)`
  return {
    'app.yaml': `${projectOf(app)}services:\n${web}${more}`,
    'pay.ts': release(number),
    'web/server.js': isBroken ? `process.exit(1) // ${number}` : server,
  }
}

async function deployedStack() {
  const shop = await deployedTwice()
  shop.user.write(stack(shop.app, 3))
  await shop.user.ok('deploy')
  return shop
}

test('--rollback-on-failure undoes its own changes, and no rollback follows it back', async () => {
  await using shop = await deployedStack()
  const output = await shop.fail(stack(shop.app, 4, true), ' --rollback-on-failure')
  expect(output).toMatch(
    /^1 .*rolled back deploy 4 of shop.*\nerror: .*\nhint: this deploy has been/s,
  )
  expect(await shop.serves()).toBe('release 3')
  expect(await (await fetch(`${fnd.url}/t/${shop.app}/web/`)).text()).toBe('web 3')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
  expect(await shop.fail(unpackable, ' --rollback-on-failure')).toContain('nothing to roll back')
  expect(await shop.serves()).toBe('release 3')
})

test('--rollback-on-failure leaves an earlier failed deploy to fnd rollback', async () => {
  await using shop = await deployedStack()
  await shop.fail(stack(shop.app, 4, true))
  await shop.fail(stack(shop.app, 5, true), ' --rollback-on-failure')
  expect(await shop.serves()).toBe('release 4')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
})

test('a failed deploy and its unchanged repeat are undone together', async () => {
  await using shop = await deployedStack()
  for (const _ of [1, 2]) await shop.fail(stack(shop.app, 4, true))
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
})

test('a failed deploy and its fix are undone together, without what was set between', async () => {
  await using shop = await deployedStack()
  await shop.fail(stack(shop.app, 4, true, 'config: { A: "4" }\n'))
  await shop.user.run(`config set ${shop.app} HAND=1`)
  const fixed = stack(shop.app, 4, false, 'config: { A: "4", B: "5" }\n')
  shop.user.write(fixed)
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
  expect((await fnd.ok(`GET /v2/apps?name=${shop.app}`)).items[0].config).toEqual({ HAND: '1' })
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 2')
})

test('a failure, its unchanged repeat and its fix are undone together', async () => {
  await using shop = await deployedStack()
  for (const _ of [1, 2]) await shop.fail(stack(shop.app, 4, true))
  shop.user.write(stack(shop.app, 4))
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
})

test('the deploys of a stopped service do not count as failed', async () => {
  await using shop = await deployedStack()
  await shop.user.ok(`stop ${shop.app}/web`)
  for (const number of [4, 5, 6]) {
    shop.user.write(stack(shop.app, number))
    await shop.user.ok('deploy')
  }
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 5')
})

test("another app's failure does not make a good deploy a failed one", async () => {
  await using shop = await deployedTwice()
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

test('the rollback of a deploy alone leaves a version that was chosen meanwhile', async () => {
  await using shop = await deployedTwice()
  shop.user.write({ 'pay.ts': release(3) })
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}/pay v1`)
  const [{ id }] = (await fnd.ok(`GET /v2/apps?name=${shop.app}`)).items
  await fnd.ok(`POST /fnd/v1/apps/${id}/rollback`, { deploy: 3, alone: true })
  expect(await shop.serves()).toBe('release 1')
})

test('--rollback-on-failure leaves what a first deploy has stored', async () => {
  using user = new InProcessWorkspace(fnd, stack('first', 1, true))
  const output = await user.fails('deploy --rollback-on-failure')
  expect(output).toMatch(/^1 .*warning: the first deploy of first has nothing to go back to/s)
  expect(await (await fetch(`${fnd.url}/t/first/pay`)).text()).toBe('release 1')
})

test.each([
  [' --rollback-on-failure', 'rolled back deploy 1 of', 'release 3'],
  ['', 'to undo all that this deploy has stored', 'release 4'],
])(
  'the first deploy after a restore is not taken for that of a new app:%s',
  async (flag, text, served) => {
    await using shop = await deployedStack()
    await shop.user.ok(`backup ${shop.user.dir}/saved.tar`)
    await shop.user.ok(`restore ${shop.user.dir}/saved.tar --app ${shop.app} --yes`)
    expect(await shop.fail(stack(shop.app, 4, true), flag)).toContain(text)
    expect(await shop.serves()).toBe(served)
  },
)

test('a deploy warns of a required secret that an unchanged function lacks', async () => {
  await using shop = await deployedTwice()
  shop.user.write({ 'app.yaml': projectOf(shop.app, required) })
  const { code, stderr } = await shop.user.run('deploy')
  expect([code, stderr]).toEqual([0, expect.stringContaining('warning: pay needs KEY')])
})

test('a failure is undone with its fix, although one service went back between', async () => {
  await using shop = await deployedStack()
  await shop.fail(stack(shop.app, 4, true))
  await shop.user.ok(`rollback ${shop.app}/web`)
  shop.user.write(stack(shop.app, 4))
  await shop.user.ok('deploy')
  await shop.user.ok(`rollback ${shop.app}`)
  expect(await shop.serves()).toBe('release 3')
})

test('a rollback does not bring back a version that the user gave up after a failure', async () => {
  await using shop = await deployedStack()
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
