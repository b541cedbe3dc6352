/** Every command that discards a database outside a volume names it, and needs consent. */
import { expect, test } from 'bun:test'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { runOnTerminal } from './terminal.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()

/** Each instance of `web` responds with the content of its own database. */
const project = {
  'app.yaml': 'functions:\n  plain: { code: plain.js }\n  web: { code: web, volumes: [kept] }\n',
  'plain.js': `export default () => 'plain'`,
  'web/Procfile': 'web: node server.js\n',
  'web/server.js': `const fs = require('fs')
    fs.writeFileSync('shop.sqlite3', crypto.randomUUID())
    require('http').createServer((_, res) => res.end(fs.readFileSync('shop.sqlite3')))
      .listen(process.env.PORT)`,
}

test('each command asks on a terminal, and is refused in a script', async () => {
  using user = new Workspace(fnd, project)
  await user.ok('deploy . --app shop')
  const { number } = await user.json('volumes snapshot shop/web')
  const database = await user.get('/t/shop/web/')
  user.write({ 'less/app.yaml': 'functions:\n  plain: { code: plain.js }\n' })
  user.write({ 'less/plain.js': project['plain.js'], 'web/new.txt': '' })
  for (const line of [
    'stop shop',
    'restart shop/web',
    'deploy . --app shop',
    'deploy web --app shop',
    'deploy less --app shop --prune',
    'fns rm shop/web',
    'config set shop A=1',
    'secrets set shop/web B=2',
    'redis enable shop',
    'fns update shop/web --volume=',
    'fns update shop/web --no-always-on',
    'volumes cp plain.js shop/web:kept/',
    'nodes drain 1',
  ]) {
    const { code, screen } = await runOnTerminal(fnd, user, line, 'no')
    expect(screen, line).toMatch(/discards .* shop\.sqlite3.*Type "discard"/s)
    expect(code, line).toBe(2)
    expect(await user.run(line), line).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/discards .* shop\.sqlite3.*pass --yes/s),
    })
  }
  const removal = await runOnTerminal(fnd, user, 'apps rm shop --recursive', 'no')
  expect(removal.screen).toMatch(/discards .* shop\.sqlite3.*Type "shop"/s)
  expect(await user.get('/t/shop/web/')).toBe(database)
  expect(await user.get('/t/shop/plain')).toBe('plain')

  const harmless = await runOnTerminal(fnd, user, 'fns update shop/web --timeout 20', 'no')
  expect(harmless).toMatchObject({ code: 0, questions: 0 })
  const restore = await runOnTerminal(fnd, user, `volumes restore shop/web ${number} --yes`, 'no')
  expect(restore).toMatchObject({ code: 0, questions: 0 })
  expect(restore.screen).toContain('shop.sqlite3')
  expect(await user.get('/t/shop/web/')).not.toBe(database)
  const stop = await runOnTerminal(fnd, user, 'stop shop', 'discard')
  expect(stop).toMatchObject({ code: 0, questions: 1 })
  expect(stop.screen.split('shop.sqlite3')).toHaveLength(2)
  expect(await user.get('/t/shop/web/')).toBe('503')
}, 240_000)

test('with --yes, a command names the database and goes on', async () => {
  using user = new Workspace(fnd, { ...project, 'less/app.yaml': 'functions: {}\n' })
  await user.ok('deploy . --app script')
  for (const line of ['stop script', 'deploy less --app script --prune']) {
    await user.ok('start script')
    expect(await user.run(`${line} --yes`)).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/discards .* shop\.sqlite3/),
    })
  }
}, 120_000)

test('a database that goes with --yes or in a crash is saved, and fnd says where', async () => {
  const server = project['web/server.js'].replace(
    '(_, res) =>',
    `(req, res) => req.method === 'DELETE' ? process.exit(1) :`,
  )
  using user = new Workspace(fnd, { ...project, 'web/server.js': server })
  await user.ok('deploy web --app saved')
  const root = join(fnd.dataDir, 'discarded/saved/web')
  const isSaved = (content: string) =>
    [...new Bun.Glob('*Z/shop.sqlite3').scanSync(root)].some(
      path => readFileSync(join(root, path), 'utf8') === content,
    )
  const first = await user.get('/t/saved/web/')
  expect((await user.run('restart saved/web --yes')).stderr).toContain(`seven days in ${root}`)
  await until(() => existsSync(root) && isSaved(first))
  const second = await user.get('/t/saved/web/')
  await user.get('/t/saved/web/', { method: 'DELETE' })
  await until(() => isSaved(second))
  await until(async () => (await user.ok('logs saved/web')).includes(`seven days in ${root}/`))
  expect((await user.run('status')).stdout).toContain(root)
}, 120_000)

test('a database is saved after a crash of fnd, and only once', async () => {
  await using own = new Fnd()
  await own.start()
  using user = new Workspace(own, project)
  await user.ok('deploy web --app crashed')
  const content = await user.get('/t/crashed/web/')
  await until(async () => (await user.ok('logs crashed/web')).includes('shop.sqlite3'))
  await own.stop('SIGKILL')
  await own.start()
  const root = join(own.dataDir, 'discarded/crashed/web')
  const copies = () => [...new Bun.Glob('*Z/shop.sqlite3').scanSync(root)]
  expect(copies().map(path => readFileSync(join(root, path), 'utf8'))).toEqual([content])
  expect((await user.run('status')).stdout).toContain(root)
  await user.get('/t/crashed/web/')
  await until(async () => (await user.run('status')).stdout.includes('writes the database'))
  await own.stop()
  await own.start()
  expect(copies()).toHaveLength(2)
}, 120_000)

test('scaling down names only the database of the type that shrinks', async () => {
  using user = new Workspace(fnd, {
    ...project,
    'web/Procfile': `web: node server.js
idle: sleep 600
jobs: echo rows > jobs.db; echo written; sleep 600\n`,
  })
  await user.ok('deploy web --app scaled')
  await until(async () => (await user.ok('logs scaled/web')).includes('written'))
  expect((await user.run('fns scale scaled/web idle=0')).stderr).not.toContain('discards')
  expect((await user.run('fns scale scaled/web jobs=0')).stderr).toMatch(/discards .* jobs\.db/)
}, 120_000)
