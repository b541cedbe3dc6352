/** What applications expect of a server of their own: heaps, exports, the shell and checks. */
import { expect, test } from 'bun:test'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runCli } from '../../cli/run-cli.ts'
import { sharedFnd } from '../../e2e/fnd.ts'
import { deployService, server, tryService, uploadService } from './setup.ts'

const fnd = sharedFnd({ FND_SPARE_WORKERS: '1' })

const heapMb = `require('v8').getHeapStatistics().heap_size_limit >> 20`

test.each([
  ['through a script', 'sh -c "exec node server.js"', {}, 184],
  ['with other options', 'NODE_OPTIONS=--no-warnings node server.js', {}, 184],
  [
    'unless the config says more',
    'node server.js',
    { NODE_OPTIONS: '--max-old-space-size=99' },
    123,
  ],
])("Node's heap fits the memory, %s", async (_, web, config, mb) => {
  const fields = { memory: 256, config, settings: { runtime: 'node' } }
  const { run } = await deployService(fnd, { web }, fields)
  expect(await run(heapMb)).toBe(mb)
})

/** Keeps 10 MiB alive, and replaces it many times. */
const churn = `(() => {
  const live = []
  for (let i = 0; i < 6000; i++) {
    live[i % 130] = Array.from({ length: 1000 }, (_, j) => ({ i, j, text: 'x' + i + j }))
  }
  return live.length
})()`

test('the embedded runtime collects garbage before the limit', async () => {
  const { run } = await deployService(fnd, {}, { memory: 128 })
  expect(await run(churn)).toBe(130)
  const { id } = await fnd.deploy('churn', { source: `export default () => ${churn}` })
  expect(await (await fetch(`${fnd.url}/invoke/${id}`, { method: 'POST' })).text()).toBe('130')
})

test.each([
  ['node main.js', `${server}; module.exports = { app: () => 1 }`],
  ['bun main.js', `${server}; exports.app = {}`],
  ['node main.js', `import './server.js'; export default { fetch: () => new Response('0') }`],
  ['node main.js', `export default { fetch: () => new Response('1') }`],
  ['bun main.js', `setInterval(Date, 1e6); export default { fetch: () => new Response('1') }`],
])('%s serves once, whatever it exports (%#)', async (web, main) => {
  const { run, logs } = await deployService(fnd, { web, files: { 'main.js': main } })
  expect(await run('1')).toBe(1)
  expect(await logs()).not.toMatch(/undefined|error/i)
})

test('a command may use bash', async () => {
  const files = { 'env.sh': 'export A=sourced' }
  const { run } = await deployService(fnd, { web: 'source env.sh && node server.js', files })
  expect(await run('process.env.A')).toBe('sourced')
})

const guarded = (condition: string) => ({
  files: {
    'server.js': `require('http').createServer(({ headers }, response) => {
      const { host, 'x-forwarded-proto': scheme } = headers
      response.writeHead(${condition} ? 200 : 400).end('1')
    }).listen(process.env.PORT)`,
  },
})
const annotations = { 'fnd.io/health-path': '/up', 'fnd.io/start-timeout': 20 }

test.each([
  `host === 'trial.e2e.localhost' && scheme === 'http'`,
  `host === 'localhost'`,
  `scheme === 'https'`,
])('the check of a new service passes if it wants %s', async condition => {
  const settings = { 'health-path': '/up' }
  expect(await tryService(fnd, guarded(condition), { settings })).toMatchObject({ status: 200 })
})

test('checks carry the host of the deploy, and then the stored one', async () => {
  const image = await uploadService(fnd, guarded(`host === 'shop.example'`))
  const fn = { name: 'shop', image, annotations }
  const trial = await fnd.api('POST', '/fnd/v1/trials?app=hosted&host=shop.example', fn)
  expect(trial).toMatchObject({ status: 200 })
  const functions = [{ ...fn, host: 'shop.example' }]
  await fnd.api('POST', '/fnd/v1/projects', { name: 'hosted', check: true, functions })
  const response = await fetch(fnd.url, { headers: { host: 'shop.example' } })
  expect(response.status).toBe(200)
})

test('--build sees the config of its deploy, except paths of the server', async () => {
  const cwd = join(fnd.dir, 'site')
  mkdirSync(cwd)
  const scripts = { start: 'node server.js', build: 'echo $A $B $NODE_ENV > built' }
  const files = { 'package.json': JSON.stringify({ scripts }), 'server.js': server, vars: 'B=b' }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text)
  const config = ['A=a', 'NODE_ENV=test', 'PATH=/none'].flatMap(one => ['--config', one])
  const args = ['deploy', '.', '--build', '--no-check', '--env-file', 'vars', ...config]
  const env = { HOME: fnd.dir, npm_config_offline: 'true', npm_config_update_notifier: 'false' }
  await runCli(args, { server: fnd, cwd, env })
  expect(readFileSync(join(cwd, 'built'), 'utf8')).toBe('a b test\n')
})
