/** Projects (app.yaml and func.yaml): diff, deploy, stages, watch and export. */
import { expect, test } from 'bun:test'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { commandVersion } from '../../../src/store/state/codec.ts'
import { spawnCli } from '../../cli/run-cli.ts'
import { respondsWith, utf16, Workspace } from '../../deploy/workspace.ts'
import { Fnd, sharedFnd } from '../../e2e/fnd.ts'
import { examplesOf } from '../../e2e/project.ts'
import { until } from '../../until.ts'

const fnd = sharedFnd()

const root = join(import.meta.dir, '../../..')
const post = { method: 'POST' }
const server = "require('node:http').createServer((q, s) => s.end(q.url)).listen(process.env.PORT)"
const guideYaml = examplesOf('docs/guide/projects.md').get('app.yaml') ?? ''
const guideFiles = {
  'app.yaml': utf16(guideYaml),
  'pay.ts': respondsWith('pay', 'CURRENCY', 'FN_MEMORY'),
  'report.ts': respondsWith('report'),
  'cart/func.yaml': '\ufeffmemory: 200\r\n',
  'cart/index.js': server,
}

test('the project of the guide: diff, atomic deploy, redeploy and stage', async () => {
  // It counts log entries and audit records, so it cannot share the server.
  await using fnd = await Fnd.start()
  const index = async () => (await fnd.api('GET', '/fnd/v1/status')).applied_index
  using work = new Workspace(fnd, guideFiles)
  expect(await work.ok('diff')).toContain('+ function shop/pay\n+ trigger shop/pay/orders-id-pay')
  expect(await work.fails('diff --exit-code')).toStartWith('1 ')
  // A new cluster raises its command version with a log entry of its own.
  await until(
    async () => (await fnd.api('GET', '/fnd/v1/status')).cluster.command_version === commandVersion,
  )
  const before = await index()
  await work.ok('deploy')
  expect(await work.ok('deploy --prune')).toStartWith('shop: no changes')
  // The whole project is one entry. Each upload and trial start has one for its audit record.
  const { items } = await fnd.api('GET', '/fnd/v1/audit')
  const steps = items.filter(({ action }: { action: string }) => /upload|trial/.test(action))
  const lockEntries = 2 * ['acquire', 'release'].length
  // A deploy also records its beginning and its end.
  const recordEntries = 2 * ['begin', 'end'].length
  expect(await index()).toBe(before + steps.length + lockEntries + recordEntries + 1)
  expect(await work.get('/t/shop/orders/7/pay', post)).toBe('pay EUR 256')
  expect(await work.get('/t/shop/orders/7/pay')).toBe('404')
  expect(await work.get('/t/shop/cart/items')).toBe('/items')
  expect(await work.ok('schedules list')).toContain('Europe/Berlin')

  work.write({ 'report.ts': respondsWith('new'), 'cart/func.yaml': 'memory: 300' })
  expect(await work.ok('diff')).toBe(
    '~ function shop/cart: memory 200 -> 300\n~ function shop/report: code changed\n',
  )
  expect((await work.json('deploy cart --prune')).changes).toMatchObject([{ name: 'shop/cart' }])
  const { functions } = await work.json('deploy --no-traffic')
  expect(await work.invoke(functions[2].staged.url)).toBe('new')
  expect(await work.invoke(functions[2].invoke_url)).toBe('report')
  await work.ok('deploy --stage test')
  expect(await work.get('/t/shop-test/orders/7/pay', post)).toBe('pay XTS 128')
  expect(await work.fails('deploy --stage tset')).toContain('there are: test')
})

function project(name: string, functions: string) {
  return {
    'app.yaml': `name: ${name}\nfunctions: { ${functions} }`,
    'a.ts': respondsWith('a', 'K'),
    'b.ts': respondsWith('b'),
  }
}

test('an error in one function leaves the whole project unchanged', async () => {
  using work = new Workspace(fnd, {
    'bad.ts': "throw new Error('no database')\nexport default () => 1",
  })
  const mistakes = {
    'code: bad.ts': /^1 .*function b does not start.*no database/s,
    'code: none.ts': /^2 .*error: b: cannot deploy .*none.ts: no such file/,
    'code: b.ts, path: /a/:id': /error: b: another trigger already uses \/a\/:id/,
    'code: b.ts, memory: 99999': /error: b: memory/,
    'code: b.ts, memory: lots': /^2 .*app.yaml:2: functions.b.memory must be a whole number/,
    'code: b.ts, schedules: { x: often }': /^2 .*app.yaml:2: functions.b.schedules.x has an/,
    'code: b.ts, config: { K: $UNSET }': /\$UNSET is not set/,
    'code: b.ts, expects: { config: [{ name: DB, required: true }] }': /b needs DB/,
    'code: b.ts, build: exit 3': /exit code 3/,
    'cdoe: b.ts': /did you mean code.*needs code/s,
    'code: [': /^2 .*app.yaml:2: /,
  }
  for (const [fields, message] of Object.entries(mistakes)) {
    work.write(project('faulty', `a: { code: a.ts, path: /a/:key }, b: { ${fields} }`))
    expect(await work.fails('deploy')).toMatch(message)
  }
  expect((await fnd.api('GET', '/v2/apps?name=faulty')).items).toEqual([])
})

test('paths are swapped atomically, and only --prune removes a function', async () => {
  using work = new Workspace(
    fnd,
    project('p', 'a: { code: a.ts, config: { K: $V } }, b: { code: b.ts, host: p.example }'),
  )
  await work.ok('deploy', { env: { V: 'k' } })
  work.write(project('p', 'a: { code: a.ts, path: /b }, b: { code: b.ts, path: /a }'))
  await work.ok('deploy')
  work.write(project('p', 'a: { code: a.ts, path: /b }'))
  expect([await work.get('/t/p/a'), await work.get('/t/p/b')]).toEqual(['b', 'a k'])
  expect(await work.ok('deploy')).toContain(
    '- trigger p/b/b: /a, no longer serves p.example\nleft as it is; with --prune:\n' +
      '  function p/a: config K would be removed\n  function p/b: would be removed\ndeployed p\n',
  )
  expect([await work.get('/t/p/a'), await work.get('/t/p/b')]).toEqual(['404', 'a k'])
  work.write(project('p', 'a: { code: a.ts, triggers: [{ source: /c, host: p.example }] }'))
  await work.ok('deploy --prune')
  expect([await work.get('/t/p/a'), await work.get('/t/p/b')]).toEqual(['404', '404'])
  expect(await work.get('/', { headers: { host: 'p.example' } })).toBe('a undefined')
  work.write({ 'app.yaml': 'name: p' })
  expect(await work.fails('deploy --prune')).toContain('would remove all')
})

const at = (file: string, source: string, methods: string) =>
  `${file}: { code: ${file}.ts, triggers: [{ source: '${source}', methods: [${methods}] }] }`

test.each([
  ['items', '/items', '/items'],
  ['users', '/users/:id', '/users/7'],
])('functions of %s share %s by their methods', async (app, source, path) => {
  const files = (a: string, b: string) =>
    project(app, `${at('a', source, a)}, ${at('b', source, b)}`)
  using work = new Workspace(fnd, files('GET', 'POST, PUT'))
  const responses = () =>
    Promise.all(['GET', 'POST', 'PUT'].map(method => work.get(`/t/${app}${path}`, { method })))
  expect(await work.ok('diff')).toContain(`: POST,PUT ${source}\n`)
  await work.ok('deploy')
  expect(await responses()).toEqual(['a undefined', 'b', 'b'])

  work.write(files('GET, PUT', 'POST, PUT'))
  expect(await work.fails('deploy')).toContain(`another trigger already uses GET,PUT ${source}`)
  work.write(files('POST', 'GET'))
  await work.ok('deploy')
  expect(await responses()).toEqual(['b', 'a undefined', '404'])

  await work.ok(`export out --app ${app}`)
  expect(await work.ok(`diff out/${app} --prune`)).toStartWith(`${app}: no changes`)
  await work.ok(`deploy out/${app} --app ${app}-copy`)
  expect(await work.get(`/t/${app}-copy${path}`)).toBe('b')

  // A trigger for another method does not count as renamed by the file.
  await work.ok(`triggers create ${app}/a put --path ${source} --method PUT`)
  await work.ok(`triggers rm ${app}/a/${app === 'items' ? 'items' : 'users-id'}`)
  await work.ok('deploy')
  expect(await responses()).toEqual(['b', 'a undefined', 'a undefined'])
  await work.ok('deploy --prune')
  expect(await responses()).toEqual(['b', 'a undefined', '404'])
})

test('paths in a file that will not match as intended get a warning', async () => {
  const functions = `${at('a', '/users/{id}', 'GET')}, b: { code: b.ts, path: /../b }`
  using work = new Workspace(fnd, project('odd', functions))
  const { code, stderr } = await work.run('diff')
  expect([code, stderr]).toEqual([0, expect.stringMatching(/users\/:id\n.*b cannot be reached/)])
})

test('a stage has only the host names that it defines itself', async () => {
  using work = new Workspace(fnd, {
    'app.yaml': `name: site
functions:
  a: { code: a.ts, host: a.example }
stages:
  test: { config: { K: test } }
  own: { config: { K: own }, functions: { a: { host: own.example } } }
  live: { name: site, config: { K: live } }`,
    'a.ts': respondsWith('a', 'K'),
    'b/func.yaml': 'triggers: [{ source: /b, host: b.example }]',
    'b/func.ts': respondsWith('b', 'K'),
  })
  for (const stage of ['test', 'live', 'own']) await work.ok(`deploy --stage ${stage}`)
  const responses = ['a', 'b', 'own'].map(name =>
    work.get('/', { headers: { host: `${name}.example` } }),
  )
  expect(await Promise.all(responses)).toEqual(['a live', 'b live', 'a own'])
})

test('a deploy prints the URLs at host names', async () => {
  const triggers = '[{ source: /b }, { source: /c, host: two.example/api/* }]'
  const functions = `a: { code: a.ts, host: one.example }, b: { code: b.ts, triggers: ${triggers} }`
  using work = new Workspace(fnd, project('hosts', functions))
  const { port } = new URL(fnd.url)
  expect(await work.ok('deploy')).toContain(`http://one.example:${port}/  ${fnd.url}/t/hosts/a\n`)
  expect((await work.json('deploy')).functions[1].host_url).toBe(`http://two.example:${port}/api/`)
})

test('a deploy reports when the path of earlier versions becomes a prefix', async () => {
  using work = new Workspace(fnd, project('wide', 'a: { code: a.ts }'))
  await work.ok('deploy')
  work.write({ 'a.ts': server })
  expect(await work.ok('deploy')).toContain('wide/a: /a became /a/* for all versions')
})

test('--watch follows func.yaml, and keeps a path that the file does not name', async () => {
  using work = new Workspace(fnd, { 'w/func.yaml': '', 'w/func.ts': respondsWith('w', 'K') })
  const { url } = await work.json('deploy w --path /there')
  await using _watcher = spawnCli(['deploy', 'w', '--watch'], { server: fnd, cwd: work.dir })
  for (const value of ['1', '2']) {
    work.write({ 'w/func.yaml': `config: { K: ${value} }` })
    await until(
      async () => (await work.get(url)) === `w ${value}`,
      'the change is deployed',
      30_000,
    )
  }
})

test('values are kept as written, and anchors merge', async () => {
  const config = 'config: &c { A: 1.10, B: 007, C: no, D: , E: pa$$word }'
  using work = new Workspace(
    fnd,
    project('y', `a: { code: a.ts, ${config} }, b: { code: b.ts, config: { <<: *c, C: 1e3 } }`),
  )
  await work.ok('deploy')
  expect(await work.json('config list y/b')).toEqual({
    A: '1.10',
    B: '007',
    C: '1e3',
    D: '',
    E: 'pa$$word',
  })
  await work.ok('diff --prune --exit-code')
})

test("Fn's Node function runs without Docker, and its packages are installed", async () => {
  using work = new Workspace(fnd, {
    'app.yaml': 'name: fn',
    'hi/func.yaml': `schema_version: 20180708\nname: hello\nversion: 0.0.1\nruntime: node
run_image: fnproject/node:22\nentrypoint: node func.js
triggers:\n- { name: t, type: http, source: /hi }`,
    'hi/package.json': '{ "dependencies": { "word": "file:../word" } }',
    'hi/func.js': "require('@fnproject/fdk').handle(() => ({ word: require('word') }))",
    'word/package.json': '{ "name": "word", "version": "1.0.0" }',
    'word/index.js': 'module.exports = 7',
  })
  cpSync(join(root, 'node_modules/@fnproject'), join(work.dir, 'node_modules/@fnproject'), {
    recursive: true,
  })
  const { url } = await work.json('deploy', {
    env: { npm_config_offline: 'true', npm_config_update_notifier: 'false' },
  })
  expect(await work.get(url)).toBe('{"word":7}')
})

test("a script of Fn 0.3 that is named like an image has Fn's environment", async () => {
  using work = new Workspace(fnd, {
    'func.yaml': 'name: ada/env\nruntime: node\nentrypoint: node func.js\ncpus: 100m',
    'func.js': `const { env } = process
console.log(env.FN_CALL_ID, env.FN_DEADLINE, env['FN_HEADER_My-Own'])`,
  })
  await work.ok('deploy . --app third')
  expect(await work.get('/r/third/env', { headers: { 'my-own': 'a' } })).toMatch(
    /^\w{26} \S+Z a\n$/,
  )
})

test("IronFunctions' Node script runs without Docker, as a route", async () => {
  using work = new Workspace(fnd, {
    'v1/greet/func.yaml': `name: ada/greet\nversion: 0.0.1\nruntime: node\nentrypoint: node hello.js
path: /greet/:who\ntimeout: 1m30s\nconfig: { db-url: x }\nheaders: { X-Made: here }`,
    'v1/greet/hello.js': `input = require('fs').readFileSync('/dev/stdin').toString()
const { METHOD, DB_URL, HEADER_X_A, PARAM_WHO } = process.env
console.log(input, METHOD, DB_URL, HEADER_X_A, PARAM_WHO)
if (input === 'fail') process.exit(2)`,
  })
  await work.ok('deploy . --app iron')
  const response = await fetch(`${fnd.url}/r/iron/greet/ada`, {
    ...post,
    body: 'hi',
    headers: { 'x-a': '1' },
  })
  expect([await response.text(), response.headers.get('x-made')]).toEqual([
    'hi POST x 1 ada\n',
    'here',
  ])
  expect(await work.get('/r/iron/greet/ada?payload=hi')).toStartWith('hi GET')
  expect(await work.get('/r/iron/greet/ada', { ...post, body: 'fail' })).toMatch(/^50\d$/)
  expect((await fnd.api('GET', '/v1/apps/iron/routes')).routes).toMatchObject([
    { path: '/greet/:who', timeout: 90 },
  ])
  await work.ok('diff . --app iron --prune --exit-code')
})

test("another tool's app.yaml does not make a project", async () => {
  using work = new Workspace(fnd, {
    'gae/app.yaml': 'runtime: nodejs20',
    'gae/index.ts': respondsWith('gae'),
  })
  expect(await work.get((await work.json('deploy gae')).url)).toBe('gae')
  expect(await work.fails('deploy gae --prune')).toContain('only applies to a project')
})

test('an export deploys to another server, whose export is the same', async () => {
  using guide = new Workspace(fnd, guideFiles)
  await guide.ok('deploy')
  using work = new Workspace(fnd, { 'f.ts': respondsWith('f', 'K') })
  await work.ok('deploy f.ts --app moved --config K=$HOME --concurrency 3')
  const config = {
    EMPTY: '',
    LINES: ' a\r\n\tb\n',
    NUMBER: '1.0',
    NULL: 'null',
    DOLLAR: '$$\x7bA}',
  }
  const odd = {
    app_id: await fnd.appId('moved'),
    image: 'a/b:1',
    config,
    annotations: { n: [1, { a: '2' }] },
  }
  for (const name of ['..', 'node_modules']) await fnd.api('POST', '/v2/fns', { ...odd, name })
  await fnd.appId('empty')
  await work.ok('export one')
  await work.ok('diff one --prune --exit-code')
  expect(await work.fails('export one')).toContain('not empty')
  await using server = await Fnd.start()
  await work.ok('deploy one', { server })
  expect(await work.get(`${server.url}/t/moved/f`)).toBe('f $HOME')
  await work.ok('export two', { server })
  expect(Bun.spawnSync(['diff', '-r', 'one', 'two'], { cwd: work.dir }).exitCode).toBe(0)

  await fnd.api('PUT', `/v2/apps/${odd.app_id}`, {
    annotations: { 'fnd.io/invoke-key': 'k'.repeat(20) },
  })
  await work.ok('deploy one/moved --prune')
  expect(await work.get('/t/moved/f')).toBe('401')
  expect((await work.run('export three --app moved')).stderr).toContain('the invoke key of moved')
  expect(await work.fails('deploy three', { server })).toContain('no key to keep')
})

test.each(
  [1, [1], [{}], [{ name: { toString: 1 } }], [{ name: 'a', triggers: [[]] }], [{ name: 'a' }]].map(
    one => [one],
  ),
)('functions: %j is a bad request', async functions => {
  expect((await fnd.request('POST', '/fnd/v1/projects', { name: 'bad', functions })).status).toBe(
    400,
  )
})

test('an empty field resets a setting, and a numeric duration survives an export', async () => {
  const files = (max: string) => ({
    'a.ts': 'export default () => 1',
    'app.yaml': `name: resets\nfunctions:\n  a: { code: a.ts, max_instances: ${max} }`,
  })
  using work = new Workspace(fnd, files('4'))
  const stored = async () =>
    (await fnd.api('GET', `/v2/fns?app_id=${await fnd.appId('resets')}`)).items[0]
  await work.ok('deploy')
  expect((await stored()).annotations['fnd.io/max-instances']).toBe(4)
  work.write(files('""'))
  await work.ok('deploy')
  const { id, annotations } = await stored()
  expect(annotations['fnd.io/max-instances']).toBeUndefined()

  await fnd.api('PUT', `/v2/fns/${id}`, { annotations: { 'fnd.io/retry-delay': 90 } })
  await work.ok('export out --app resets')
  expect(await work.ok('diff out/resets')).toStartWith('resets: no changes')
})
