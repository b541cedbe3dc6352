/** Secrets before a first deploy, and changes of variables that restart a database. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { runOnTerminal } from './terminal.ts'
import { respondsWith, Workspace } from './workspace.ts'

setDefaultTimeout(120_000)

const fnd = sharedFnd()

/** `web` responds with its secret, and with the id of the database's process and its secret. */
const shop = (name: string) => ({
  'app.yaml': `name: ${name}
services:
  db: {code: db, start: node db.js, tcp: [5432], config: {OWN: db}}
  web: {code: web, config: {DB: '$\{tcp:db:5432}'}}
stages:
  test: {functions: {mock: {code: f.ts}}}`,
  'f.ts': respondsWith('f', 'KEY'),
  'db/db.js': `const text = ' ' + crypto.randomUUID() + ' ' + process.env.KEY
    require('net').createServer(one => one.on('error', () => {}).end(text)).listen(5432)`,
  'web/Procfile': 'web: node server.js\nrelease: test -n "$KEY"\n',
  'web/server.js': `if (!process.env.KEY) throw new Error('KEY is not set')
    const [host, port] = process.env.DB.split(':')
    require('http').createServer((_, response) => {
      response.write(process.env.KEY)
      require('net').connect(port, host).on('error', () => response.end()).pipe(response)
    }).listen(process.env.PORT)`,
})

test('a service gets secrets before its first deploy, and rotates them alone', async () => {
  using work = new Workspace(fnd, shop('shop'))
  expect(await work.run('secrets set shop/web KEY=one GONE=x')).toEqual({
    code: 0,
    stdout: 'set KEY, GONE\n',
    stderr: 'created app shop\nshop/web gets its secrets with its first deploy\n',
  })
  using elsewhere = new Workspace(fnd)
  await elsewhere.ok('secrets unset shop/web GONE')
  expect(await elsewhere.json('secrets list shop/web')).toMatchObject([{ name: 'KEY' }])
  expect(await elsewhere.ok('secrets list')).toMatch(/^shop\/web +KEY /m)
  expect(await elsewhere.json('secrets list shop')).toEqual([])
  expect(await elsewhere.ok('audit shop')).toMatch(/secrets.update +shop\/web +KEY set, GONE set/)
  expect((await elsewhere.run('export out --app shop')).stderr).toContain('of shop/web: KEY')
  await elsewhere.ok('rotate secrets-key')

  await work.ok('deploy')
  const before = await work.get('/t/shop/web/')
  expect(before).toMatch(/^one \S+ undefined$/)
  expect((await work.run('secrets set shop/web KEY=two')).stderr).not.toContain('database')
  expect(await work.get('/t/shop/web/')).toBe(before.replace('one', 'two'))
  expect(await work.fails('secrets unset shop/web KEY')).toEndWith(
    'if it lacks a secret: fnd secrets set shop/web NAME\n',
  )
})

test('a rotation on the app names the service that it misses, and the hint works', async () => {
  using work = new Workspace(fnd, shop('miss'))
  await work.ok('secrets set miss/web KEY=own')
  await work.ok('deploy')
  expect((await work.run('secrets set miss OTHER=x')).stderr).not.toContain('keeps its own')
  expect((await work.run('secrets set miss KEY=shared')).stderr).toContain(
    "warning: web keeps its own secret KEY; to give it the app's: fnd secrets unset miss/web KEY\n",
  )
  expect(await work.get('/t/miss/web/')).toStartWith('own ')
  await work.ok('secrets unset miss/web KEY')
  expect(await work.get('/t/miss/web/')).toStartWith('shared ')
})

test('a name that the project does not have is an error, and creates nothing', async () => {
  using work = new Workspace(fnd, shop('typo'))
  using elsewhere = new Workspace(fnd)
  await work.ok('apps create other')
  expect(await work.fails('secrets set typo/wbe A=1')).toEndWith('hint: did you mean web?\n')
  expect(await work.fails('secrets set typo/mock A=1')).toEndWith('it has: db, web\n')
  expect(await work.fails('secrets set tpyo/web A=1')).toStartWith('5 error: there is no app')
  expect(await work.fails('secrets unset typo/web A')).toStartWith('5 error: there is no app')
  expect(await work.fails('secrets set other/web A=1')).toStartWith('5 error: there is no service')
  expect(await elsewhere.fails('secrets set other/web A=1')).toEndWith(
    'before a first deploy, set secrets in the directory of its app.yaml or Compose file, or on the app\n',
  )
  elsewhere.write({ 'app.yaml': 'a: 1\n---\nb: 2' })
  expect(await elsewhere.fails('secrets set other/web A=1')).toMatch(/^5 .*here cannot be read: /s)
  expect(await work.ok('apps list')).not.toContain('typo')
})

test("a stage's function gets secrets from an app's token, however it is deployed", async () => {
  using work = new Workspace(fnd, shop('plan'))
  const { token } = await work.json('tokens create plan --role deploy --app plan-test')
  await work.ok(`secrets set plan-test/mock KEY=early --token ${token}`)
  await work.ok('deploy f.ts --app plan-test --name mock')
  expect(await work.get('/t/plan-test/mock')).toBe('f early')
})

test("a change of the app's variables names its database, and asks on a terminal", async () => {
  using work = new Workspace(fnd, shop('ask'))
  await work.ok('secrets set ask KEY=one')
  await work.ok('config set ask OLD=1')
  await work.ok('deploy')
  const before = await work.get('/t/ask/web/')
  const noteOf = (kind: string) =>
    `note: this restarts the database ask/db, because every service gets the app's ${kind}; ` +
    'to avoid that, set variables on a service'
  for (const [line, kind] of [
    ['secrets set ask KEY=two', 'secrets'],
    ['secrets unset ask KEY', 'secrets'],
    ['config set ask NEW=', 'config'],
    ['config unset ask OLD', 'config'],
    ['apps update ask --config OLD=2', 'config'],
  ] as const) {
    const { code, screen } = await runOnTerminal(fnd, work, line, 'no')
    expect([code, screen], line).toEqual([2, expect.stringContaining(noteOf(kind))])
  }
  for (const line of ['config set ask OLD=1', 'config set ask OWN=app', 'config set ask/web A=1']) {
    const { screen, ...rest } = await runOnTerminal(fnd, work, line, 'no')
    expect(rest, screen).toEqual({ code: 0, questions: 0 })
  }
  expect(await work.get('/t/ask/web/')).toBe(before)

  const agreed = await runOnTerminal(fnd, work, 'secrets set ask KEY=two', 'restart')
  expect(agreed).toMatchObject({ code: 0, questions: 1 })
  expect(await work.get('/t/ask/web/')).toMatch(/^two \S+ two$/)
  const unasked = await runOnTerminal(fnd, work, 'config set ask OLD=3 --yes', 'no')
  expect(unasked).toMatchObject({ code: 0, questions: 0 })
  expect(await work.run('config set ask OLD=4')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining(noteOf('config')),
  })
})

test('every other change that restarts a database asks once, and only those do', async () => {
  const files = shop('all')
  using work = new Workspace(fnd, files)
  await work.ok('secrets set all KEY=one')
  expect(await runOnTerminal(fnd, work, 'deploy', 'no')).toMatchObject({ code: 0, questions: 0 })
  const run = async (line: string, typed: string) => {
    const before = await work.get('/t/all/web/')
    const { code, questions, screen } = await runOnTerminal(fnd, work, line, typed)
    const notes = screen.split('this restarts the database all/db').length - 1
    return { code, questions, notes, isRestarted: before !== (await work.get('/t/all/web/')) }
  }
  const declined = { code: 2, questions: 1, notes: 1, isRestarted: false }
  const agreed = { code: 0, questions: 1, notes: 1, isRestarted: true }
  expect(await run('redis enable all', 'no')).toEqual(declined)
  work.write({ 'app.yaml': `redis: true\n${files['app.yaml']}` })
  expect(await run('deploy', 'no')).toEqual(declined)
  work.write({ 'db/new.txt': 'a second version' })
  expect(await run('deploy', 'restart')).toEqual(agreed)
  expect(await run('fns update all/db --memory 300 --yes', 'no')).toEqual({
    ...agreed,
    questions: 0,
  })
  for (const line of [
    'redis rotate all',
    'redis disable all',
    'secrets set all/db A=1',
    'fns update all/db --memory 400',
    'rollback all/db v1',
    'apps update all --syslog-url unix:///absent/syslog.sock',
  ])
    expect(await run(line, 'no'), line).toEqual(declined)
  const unasked = { code: 0, questions: 0, notes: 0, isRestarted: false }
  for (const line of ['redis enable all', 'fns update all/db --timeout 9s'])
    expect(await run(line, 'no'), line).toEqual(unasked)
  expect(await run('restart all/db', 'no')).toEqual({ ...unasked, isRestarted: true })
})

test('a rename and a restore know the secrets of a function that is not deployed yet', async () => {
  const project = (name: string) => ({
    'app.yaml': `name: next\nfunctions: {${name}: {code: f.ts}}`,
  })
  using work = new Workspace(fnd, { ...project('old'), 'f.ts': respondsWith('f', 'KEY') })
  await work.ok('secrets set next/old KEY=1 OTHER=1')
  await work.ok('deploy')
  work.write(project('new'))
  await work.ok('secrets set next/new KEY=saved')
  expect(await work.ok('diff --prune')).toContain('fnd secrets set next/new OTHER')
  await work.ok('secrets set next/new OTHER=2')
  expect(await work.ok('diff --prune')).not.toContain('fnd secrets set')

  await work.ok('backup all.fnd')
  await work.ok('apps rm next --recursive --yes')
  await work.ok('restore all.fnd --app next')
  await work.ok('deploy')
  expect(await work.get('/t/next/new')).toBe('f saved')
})
