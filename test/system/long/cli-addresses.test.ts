/** The URLs at which deployed code is served, tested against a real server process. */
import { expect, test } from 'bun:test'
import { runCli } from '../../cli/run-cli.ts'
import { sharedWorkspace } from '../../deploy/workspace.ts'
import { sharedFnd } from '../../e2e/fnd.ts'

const node = sharedFnd()
const work = sharedWorkspace(node)
const fnd = (...args: readonly string[]) => runCli(args, { server: node, cwd: work.dir })

async function deploySource(name: string, source: string, ...args: string[]): Promise<string> {
  work.write({ [name]: source })
  const { stdout, stderr, exitCode } = await fnd('deploy', name, '--json', ...args)
  expect({ stderr, exitCode }).toEqual({ stderr: '', exitCode: 0 })
  return (JSON.parse(stdout) as { url: string }).url
}

const seen = `new Response([
  new URL(request.url).pathname,
  request.headers.get('x-forwarded-prefix'),
  request.headers.get('fnd-params'),
].join(' '))`
const app = `class App { fetch = request => ${seen} }\nexport default new App()`
const plain = `export default { fetch: request => ${seen} }`

test('code with its own routes is served at its URL and every path below it', async () => {
  const url = await deploySource('app.js', app)
  expect(url).toBe(`${node.url}/t/default/app`)
  expect(await work.get(url)).toBe('/ /t/default/app ')
  expect(await work.get(`${url}/`)).toBe('/ /t/default/app ')
  expect(await work.get(`${url}/a%2Fb/c?d=/e`)).toBe('/a%2Fb/c /t/default/app ')
  expect(await work.get(`${url}s`)).toBe('404')
})

test('code at the root of its app sees the path /, with or without a final slash', async () => {
  await deploySource('root.js', app, '--app', 'whole', '--path', '/*')
  for (const end of ['', '/', '?a=b', '?next=/x']) {
    expect(await work.get(`${node.url}/t/whole${end}`)).toBe('/ /t/whole ')
  }
})

test('a GET without a body has no Content-Length, and an empty POST has one', async () => {
  const source = `require('node:http')
    .createServer((req, res) => res.end(req.headers['content-length'] ?? 'none')).listen(3000)`
  const url = await deploySource('length.cjs', source)
  expect([await work.get(url), await work.get(url, { method: 'POST' })]).toEqual(['none', '0'])
})

test('code that starts its own server sees the same path and headers', async () => {
  const source = `require('node:http').createServer((req, res) => {
    res.end(req.url + ' ' + req.headers['x-forwarded-prefix'] + ' ' + req.headers['fnd-params'])
  }).listen(3000)`
  const url = await deploySource('server.cjs', source, '--path', '/shops/:shop/*')
  const spoofed = { headers: { 'fnd-params': 'shop=1', 'x-forwarded-prefix': '/none' } }
  expect(await work.get(`${node.url}/t/default/shops/7/a?b`, spoofed)).toBe(
    '/a?b /t/default/shops/7 shop=7',
  )
  expect(url).toBe(`${node.url}/t/default/shops/:shop`)
})

test('a plain function is served only at its URL, and sees the whole path', async () => {
  const url = await deploySource('plain.js', plain)
  expect([await work.get(url), await work.get(`${url}/x`)]).toEqual(['/t/default/plain  ', '404'])
  expect(await deploySource('plain.js', plain, '--path', '/below/*')).toBe(
    `${node.url}/t/default/below`,
  )
  expect(await work.get(`${node.url}/t/default/below/x`)).toBe('/x /t/default/below ')
})

test('a function that gains routes keeps its URL', async () => {
  const url = await deploySource('grows.js', plain)
  expect(await work.get(`${url}/x`)).toBe('404')
  expect(await deploySource('grows.js', app)).toBe(url)
  expect(await work.get(`${url}/x`)).toBe('/x /t/default/grows ')
})

test('a deploy warns once that the current version gets a prefix too', async () => {
  const url = await deploySource('tried.js', plain)
  work.write({ 'tried.js': app })
  const deploy = async () => (await fnd('deploy', 'tried.js', '--no-traffic')).stdout
  expect(await deploy()).toMatch(
    /\/tried became \/tried\/\* .*rollback.*\nthe current version now sees .* --path \/tried\n/,
  )
  expect(await work.get(url)).toBe('/ /t/default/tried ')
  expect(await deploy()).not.toContain('became')
  await deploySource('tried.js', plain, '--path', '/tried')
  expect(await work.get(url)).toBe('/t/default/tried  ')
})

test('parameters, methods and host names of a trigger', async () => {
  await deploySource('user.js', plain)
  const create = (...args: string[]) => fnd('triggers', 'create', 'default/user', ...args)
  const one = await create('one', '--path', '/users/:id', '--method', 'get')
  expect(one).toMatchObject({ exitCode: 0, stderr: '' })
  const url = `${node.url}/t/default/users/a%20b`
  const spoofed = { headers: { 'fnd-params': 'id=1' } }
  expect(await work.get(url, spoofed)).toBe('/t/default/users/a%20b  id=a%20b')
  expect(await work.get(`${node.url}/t/default/user`, spoofed)).toBe('/t/default/user  ')
  expect(await work.get(url, { method: 'POST' })).toBe('404')

  expect(await create('two', '--path', '/users/:name')).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining('same type and source'),
  })
  expect(await create('three', '--path', '/a*')).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining('source may contain * only as its whole last segment'),
  })

  expect(await create('own', '--host', 'Users.example')).toMatchObject({ exitCode: 0 })
  const atHost = (path: string, host: string) => work.get(node.url + path, { headers: { host } })
  expect(await atHost('/v2/apps?x=/y', 'users.example:8080')).toBe('/v2/apps  ')
  expect(await atHost('/healthz', 'other.example')).toContain('ok')
})

test('two functions with different methods share a path, and can be redeployed', async () => {
  const code = (name: string) => `export default () => '${name}'`
  const create = (name: string, ...args: string[]) =>
    fnd('triggers', 'create', `rest/${name}`, name, '--path', '/items', ...args)
  for (const name of ['list', 'add']) {
    await deploySource(`${name}.js`, code(name), '--app', 'rest', '--no-trigger')
  }
  expect(await create('list', '--method', 'GET')).toMatchObject({ exitCode: 0 })
  for (const args of [[], ['--method', 'HEAD']]) {
    expect(await create('add', ...args)).toMatchObject({ exitCode: 1 })
  }
  expect(await create('add', '--method', 'POST')).toMatchObject({ exitCode: 0 })
  expect((await fnd('triggers', 'list', 'rest')).stdout).toContain('POST /items')
  const responses = (url: string) =>
    Promise.all(['GET', 'POST'].map(method => work.get(url, { method })))
  const url = await deploySource('add.js', code('added'), '--app', 'rest', '--path', '/items')
  expect(await responses(url)).toEqual(['list', 'added'])
  await deploySource('add.js', code('added'), '--app', 'rest', '--path', '/things')
  const moved = await deploySource('list.js', code('list'), '--app', 'rest', '--path', '/things')
  expect(await responses(moved)).toEqual(['list', 'added'])
  const third = await fnd('deploy', 'add.js', '--app', 'rest', '--name', 'c', '--path', '/things')
  expect(third.stderr).toContain('another trigger of app rest already uses this path')
})

test("a function's host name takes all paths, and other hosts still reach fnd", async () => {
  work.write({ 'site.js': app })
  const { stdout, stderr } = await fnd('deploy', 'site.js', '--host', 'Shop.example')
  const { port } = new URL(node.url)
  expect({ stdout, stderr }).toEqual({
    stdout: expect.stringContaining(`  http://shop.example:${port}/\n`),
    stderr: '',
  })
  const at = (host: string) => work.get(`${node.url}/healthz`, { headers: { host } })
  expect([await at('shop.example'), await at('SHOP.example:80')]).toEqual([
    '/healthz  ',
    '/healthz  ',
  ])
  expect(await at('localhost')).toContain('ok')
  expect(await work.get(`${node.url}/t/default/site/x`)).toBe('/x /t/default/site ')
  work.write({ 'plain.js': plain })
  const other = await fnd('deploy', 'plain.js', '--name', 'rival', '--host', 'shop.example')
  expect(other).toMatchObject({ exitCode: 1 })
  expect(other.stderr).toContain('Another trigger already uses this host')
})

test('a refused deploy changes nothing', async () => {
  await deploySource('first.js', plain, '--app', 'whole')
  const state = async () => (await fnd('fns', 'list', 'whole', '--json')).stdout
  const before = await state()
  const refused = [
    ['--app', 'whole', '--name', 'second', '--path', '/first'],
    ['--app', 'whole', '--name', 'second', '--path', '/a*'],
    ['--app', 'whole', '--name', 'a b'],
    ['--app', 'fresh', '--name', 'second', '--host', 'localhost'],
    ['--app', 'fresh', '--name', 'second', '--memory', '100000'],
  ]
  for (const args of refused) {
    expect(await fnd('deploy', 'first.js', ...args)).toMatchObject({ exitCode: 1, stdout: '' })
  }
  expect(await state()).toBe(before)
  expect((await fnd('apps', 'list', '--json')).stdout).not.toContain('fresh')
})

test.each(['/q&a', "/it's", '/$metadata', '/items(1)', '/[id]', '/{a,b}', '/a;b|c/*'])(
  'the printed address of %s can be pasted into a shell',
  async path => {
    const url = await deploySource('pasted.js', 'export default () => "here"', '--path', path)
    expect(url).toMatch(/^[\w:/.,%]+$/)
    expect(await work.get(url)).toBe('here')
  },
)

test('a path that would not match as intended gets an error or a warning', async () => {
  await deploySource('odd.js', plain, '--app', 'odd')
  const create = ['triggers', 'create', 'odd/odd', 'more']
  for (const [at, args] of [['deploy', 'odd.js', '--app', 'odd'], create].entries()) {
    expect(await fnd(...args, '--path', '/../x')).toMatchObject({
      exitCode: 2,
      stderr: expect.stringContaining('/../x cannot be reached'),
    })
    expect(await fnd(...args, '--path', `/v${at}.0/{id}`)).toMatchObject({
      exitCode: 0,
      stderr: expect.stringContaining(`written with a colon: /v${at}.0/:id`),
    })
  }
})

test('a name that is valid for functions but not triggers gets a movable URL', async () => {
  const url = await deploySource('dotted.js', plain, '--name', 'pay.v2')
  expect(await work.get(url)).toBe('/t/default/pay.v2  ')
  await deploySource('dotted.js', plain, '--name', 'pay.v2', '--path', '/moved')
  expect(await work.get(url)).toBe('404')
})
