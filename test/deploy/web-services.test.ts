/** Web services as the command line deploys them. */
import { expect, test } from 'bun:test'
import { chmodSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { bareEnv } from '../cli/run-cli.ts'
import { binary, sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })

const serving = (answer: string) =>
  `require('http').createServer((req, res) => res.end(${answer})).listen(process.env.PORT)`
const scripts = (all: object) => JSON.stringify({ scripts: all })
const starts = scripts({ start: 'node server.js' })

test('--build builds first, and the deploy prints the mode and what it left out', async () => {
  using work = new Workspace(fnd, {
    'built/package.json': scripts({ build: 'cp -r src .out', start: 'node .out/server.js' }),
    'built/src/server.js': serving('req.url'),
    'built/.env': 'A=1',
  })
  const env = { npm_config_offline: 'true', npm_config_update_notifier: 'false' }
  const { code, stdout, stderr } = await work.run('deploy built --build --json', { env })
  expect(code, stderr).toBe(0)
  expect(stderr).toContain('running: npm run build\n')
  expect(stderr).toContain('mode: web service (start script): node .out/server.js\n')
  expect(stderr).toContain('left out (environment file): .env\n')
  expect(await work.get(`${JSON.parse(stdout).url}/a/b`)).toBe('/a/b')
})

test("a failure shows the service's output and a hint for its cause", async () => {
  using work = new Workspace(fnd, {
    'key/package.json': starts,
    'key/server.js': `require('fs').readFileSync('jwt.key')`,
    'key/jwt.key': '-----BEGIN PRIVATE KEY-----',
    'gone/Procfile': 'web: no-such-server',
  })
  const key = await work.fails('deploy key')
  expect(key).toMatch(/nothing was changed: exit code 1\n.*ENOENT/s)
  expect(key).toEndWith('hint: jwt.key was left out: add it with --include jwt.key\n')
  expect(await work.fails('deploy gone')).toMatch(/exit code 127\n.*no-such-server.*hint: install/s)
  expect(await work.get('/t/key/key')).toBe('404')
})

test('a project deploys, compares and exports services', async () => {
  using work = new Workspace(fnd, {
    'shop/app.yaml': 'name: shop',
    'shop/web/func.yaml': 'start: node server.js',
    'shop/web/server.js': serving(`req.url + require('fs').readdirSync('.').sort()`),
    'shop/web/config/app.yaml': 'data: 1',
    'shop/v8/func.yaml': 'name: v8',
    'shop/v8/package.json': starts,
    'shop/v8/server.js': serving(`process.versions.bun ? 'embedded' : 'node'`),
  })
  await work.ok('deploy shop')
  expect(await work.get('/t/shop/web/a')).toBe('/aconfig,server.js')
  expect(await work.get('/t/shop/v8')).toBe('node')
  await work.ok('diff shop --exit-code')
  await work.ok('deploy shop --app unchecked --no-check')
  expect(await work.get('/t/unchecked/web/b')).toStartWith('/b')
  await work.ok('export out --app shop')
  expect(existsSync(join(work.dir, 'out/shop/web/code/app/config/app.yaml'))).toBe(true)
  expect(await work.ok('diff out/shop --prune --exit-code')).toBe('shop: no changes\n')
  expect(await work.ok('deploy out/shop --app copy --no-check')).toContain('//v8.copy.localhost')
  expect(await work.get('/t/copy/v8/a')).toBe('node')
  work.write({ 'shop/web/.hidden': '' })
  const changes = await work.ok('diff shop')
  expect(changes).toContain('~ service shop/web: code changed\n')
  expect(changes).not.toContain('memory')
})

test.each(['file', 'project'])('a typo does not turn a service into a function: %s', async name => {
  using work = new Workspace(fnd, {
    [`${name}/Procfile`]: 'web: node server.js',
    [`${name}/server.js`]: serving('"service"'),
    ...(name === 'project' && { 'project/func.yaml': 'name: project' }),
  })
  const deploy = `deploy ${name} --app typo --no-check`
  await work.ok(deploy)
  work.write({ [`${name}/Procfile`]: 'web: node sever.js' })
  const { code, stderr } = await work.run(deploy)
  expect(stderr).toContain(`${name} is a web service, and would become a function: the start`)
  expect(code).toBe(1)
  await work.ok(`${deploy} --mode function`)
})

test('fnd run --watch serves a service, and reloads it for a new file', async () => {
  const server = serving(`require('fs').readdirSync('.').sort().join()`)
  using work = new Workspace(fnd, { 'site/Procfile': 'web: node a.js', 'site/a.js': server })
  const env = { ...bareEnv({ server: fnd }), HOME: join(work.dir, '.home') }
  const log = join(work.dir, 'log')
  const command = ['sh', '-c', `exec "$0" run site --watch --json >${log} 2>&1`, binary]
  await using _child = Bun.spawn(command, { cwd: work.dir, env, stdin: 'ignore' })
  const output = () =>
    Bun.file(log)
      .text()
      .catch(() => '')
  const url = await until(async () => /"url": "(.*)"/.exec(await output())?.[1], 'it serves')
  expect(await work.get(url)).toBe('Procfile,a.js')
  work.write({ 'site/b.txt': '' })
  await until(async () => (await work.get(url)) === 'Procfile,a.js,b.txt', 'it is reloaded')
})

test('a program in the format default reads its input and writes its response', async () => {
  using work = new Workspace(fnd, { upper: '#!/bin/sh\ntr a-z A-Z' })
  chmodSync(join(work.dir, 'upper'), 0o755)
  const { url } = await work.json('deploy --exec upper --format default')
  for (const body of ['a', 'b']) {
    expect(await work.get(url, { method: 'POST', body })).toBe(body.toUpperCase())
  }
})
