/** From `fnd init` over `fnd dev` and `fnd login` to a deploy. */
import { expect, test } from 'bun:test'
import { existsSync, readFileSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { binaries } from '../bundler/binaries.ts'
import { bareEnv } from '../cli/run-cli.ts'
import { binary, sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const root = join(import.meta.dir, '../..')
const node = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })

const unset = { env: { FND_URL: '', FND_TOKEN: '' } }

test('login stores a verified token, which commands then use', async () => {
  using work = new Workspace(node)
  const file = join(work.dir, '.home/.config/fnd/contexts.json')
  const login = `login ${node.url} --name prod`
  expect(await work.fails(login, { ...unset, stdin: 'wrong' })).toMatch(
    /^4 error: cannot log in to \S+ the token is not valid\n.*fnd tokens create\n$/,
  )
  expect(await work.fails(`${login.replace('http:', 'https:')} --token t`, unset)).toContain(
    `if it serves plain HTTP, use ${node.url}`,
  )
  expect(existsSync(file)).toBe(false)
  expect(await work.ok(login, { ...unset, stdin: `${node.token}\r\n` })).toContain('role admin')
  expect([file, join(file, '..')].map(path => statSync(path).mode & 0o777)).toEqual([0o600, 0o700])
  expect(await work.json('context', unset)).toEqual([
    { name: 'prod', url: node.url, current: true, logged_in: true, role: 'admin' },
  ])
  expect(await work.run('apps create mine', unset)).toMatchObject({
    code: 0,
    stderr: `using context prod (${node.url})\n`,
  })
  expect(await work.run('apps list', unset)).toMatchObject({ code: 0, stderr: '' })
  expect(await work.fails('leave', unset)).toMatch(/^2 .*say which node/)
  expect(await work.fails('restore x --data y --context prod', unset)).toContain('this machine')
  await work.ok('backup fnd.backup', unset)
  await work.ok('context use local', unset)
  await work.ok('restore fnd.backup --app mine --as copy --context prod', unset)
  expect(await work.ok('apps list')).toContain('copy')
  await work.ok('context use prod', unset)
  await work.ok('logout', unset)
  expect(readFileSync(file, 'utf8')).not.toContain(node.token)
  expect(await work.fails('apps list', unset)).toMatch(
    /^4 error: a token is required\n.*logged out of prod/,
  )
})

test("a scoped token's role is shown, and the token follows no redirect elsewhere", async () => {
  const seen: (string | null)[] = []
  const headers = { 'fnd-cluster-version': '12' }
  using other = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch(request) {
      seen.push(request.headers.get('authorization'))
      return Response.json({ items: [] }, { headers })
    },
  })
  using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: ({ url }) =>
      url.endsWith('/whoami')
        ? Response.json({ name: 'ci', role: 'deploy', app: 'shop', expires_at: null }, { headers })
        : Response.redirect(other.url.href, 307),
  })
  using work = new Workspace(node)
  expect(await work.ok(`login ${server.url} --token t`, unset)).toContain('deploy for app shop\n')
  await work.ok('apps list', unset)
  expect(seen).toEqual([null])
})

test('each template deploys and answers, and its types are those of the real context', async () => {
  using work = new Workspace(node)
  for (const name of ['function', 'service', 'job']) await work.ok(`init ${name} my-${name}`)
  await work.ok('deploy .')
  expect(await work.ok('call my-function/hello -d {"name":"Ada"}')).toContain('Hello, Ada!')
  expect(await work.ok('call my-service/web')).toBe('Hello, world!\n')
  const id = (await work.ok('schedules run my-job/report hourly')).trim()
  expect(await work.ok(`calls result ${id}`)).toContain('the last hour')

  work.write({
    'my-job/report.ts': `${readFileSync(join(work.dir, 'my-job/report.ts'))}// mine`,
    'same.ts': `import type { Context as Real } from '${root}/src/runtime/forms/context.ts'
      import type { Context } from './my-function/fnd'
      export const same = (a: Context, b: Real): [Pick<Real, keyof Real>, Context] => [a, b]`,
    'tsconfig.json': JSON.stringify({
      extends: join(root, 'tsconfig.json'),
      compilerOptions: { types: [join(root, 'node_modules/bun-types')] },
      include: ['same.ts', 'my-job/*.ts'],
    }),
  })
  expect(await work.fails('init job my-job')).toMatch(/^2 .*already has app.yaml, report.ts/)
  expect(readFileSync(join(work.dir, 'my-job/report.ts'), 'utf8')).toEndWith('// mine')
  for (const project of ['my-function', '.']) {
    const tsc = Bun.spawnSync([join(root, 'node_modules/.bin/tsc'), '-p', join(work.dir, project)])
    expect(`${tsc.exitCode} ${tsc.stdout}`).toBe('0 ')
  }
})

test('a start that fails for want of a fitting addon is explained', async () => {
  using work = new Workspace(node, {
    'a.js': "require('codec'); module.exports = () => 1",
    'node_modules/codec/index.js': "try { require('./c.node') } catch (error) { throw error }",
    'node_modules/codec/c.node': binaries.mac,
  })
  expect(await work.fails('deploy a.js')).toMatch(
    new RegExp(`error: codec has a native addon for macOS.*hint: .*--cpu=${process.arch}`, 's'),
  )
})

async function startDev(work: Workspace, ...flags: string[]) {
  const child = Bun.spawn([binary, 'dev', '--port', '0', ...flags], {
    cwd: work.dir,
    env: { ...bareEnv({}), HOME: join(work.dir, '.home'), DOCKER_HOST: 'none' },
    stderr: 'pipe',
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    void (async () => {
      for await (const chunk of stream) output += Buffer.from(chunk)
    })()
  }
  const stop = () => {
    child.kill('SIGINT')
    return child.exited
  }
  const shown = (text: string) => until(() => output.includes(text), `fnd dev prints ${text}`)
  await shown('waiting for changes').catch(error => stop().then(() => Promise.reject(error)))
  const [, url = '', data = ''] = /export FND_URL=(\S+) FND_DATA="?([^"\s]+)/.exec(output) ?? []
  const dispose = async () => void (await stop())
  return { url, data, shown, stop, output: () => output, [Symbol.asyncDispose]: dispose }
}

test('dev runs a project with Redis, its queue and .env, and follows saves', async () => {
  const code = (word: string) => `export default async () => {
    console.log('${word}', process.env.WORD, await Bun.redis.incr('calls'))
    return '${word} ' + process.env.WORD
  }`
  using work = new Workspace(node, {
    'app.yaml': `name: shop
functions:
  web: { code: lib/web.ts }
  job: { code: out/job.ts, async: true, build: ['mkdir -p out; cp job.ts out'] }`,
    'lib/web.ts': code('one'),
    'job.ts': code('queued'),
    '.env': `WORD=a\nFND_URL=${node.url}`,
  })
  await work.ok(`login ${node.url} --token ${node.token}`, unset)
  await using dev = await startDev(work)
  const { url, data, shown } = dev
  const answers = (text: string) =>
    until(async () => (await work.get(`${url}/t/shop/web`)) === text, text)
  expect(await work.ok(`call shop/web --url ${url}`, unset)).toBe('one a')
  await work.get(`${url}/t/shop/job`)
  await shown('web | one a 1')
  await shown('job | queued a 2')

  work.write({ 'lib/web.ts': 'export default (' })
  await shown('error: web: lib/web.ts:1')
  expect(await work.get(`${url}/t/shop/web`)).toBe('one a')
  work.write({ 'lib/web.ts': code('two') })
  await answers('two a')
  work.write({ '.env': 'WORD=b' })
  await answers('two b')

  expect(await dev.stop()).toBe(0)
  expect(data).toContain('fnd-run-')
  expect(existsSync(data)).toBe(false)
  expect((await node.api('GET', '/v2/apps?name=shop')).items).toEqual([])
})

test('dev keeps nothing of an earlier run or name that the project no longer has', async () => {
  const project = (name: string) => `name: ${name}\nredis: false\nfunctions: {web: {code: web.ts}}`
  using work = new Workspace(node, {
    'app.yaml': project('shop'),
    'web.ts': `export default () => { console.log(process.env.WORD, process.env.OWN); return '' }`,
    '.env': 'WORD=first',
  })
  {
    await using dev = await startDev(work, '--data', '.fnd')
    await work.ok(`secrets set shop OWN --url ${dev.url}`, { ...unset, stdin: 'mine' })
    await work.get(`${dev.url}/t/shop/web`)
    await dev.shown('web | first mine')
  }
  rmSync(join(work.dir, '.env'))
  await using dev = await startDev(work, '--data', '.fnd')
  await work.get(`${dev.url}/t/shop/web`)
  await dev.shown('web | undefined mine')
  expect(dev.output()).not.toContain('first')
  const [, command] = /fnd (console --url \S+)/.exec(dev.output()) ?? []
  expect(await work.ok(`${command} --no-open`, unset)).toStartWith('http://')

  work.write({ 'app.yaml': project('store') })
  await dev.shown('deployed store')
  expect(await work.json(`apps list --url ${dev.url}`, unset)).toMatchObject([{ name: 'store' }])
})

test('dev shows a caller without a token why a function does not start', async () => {
  using work = new Workspace(node, {
    'app.yaml': 'name: shop\nfunctions:\n  web: { code: web.js }',
    'web.js': 'export default () => 1',
    'broken.js': "throw new Error('no such table'); export default () => 1",
  })
  await using dev = await startDev(work)
  const errorAt = async (url: string) => (await fetch(`${url}/t/default/broken`)).text()
  const env = { ...unset.env, FND_URL: dev.url, FND_DATA: dev.data }
  await work.ok('deploy broken.js --no-check', { env })
  expect(await errorAt(dev.url)).toContain('no such table')
  await work.ok('deploy broken.js --no-check')
  expect(await errorAt(node.url)).not.toContain('no such table')
})
