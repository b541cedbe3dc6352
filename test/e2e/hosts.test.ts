/** Which host names a function may use, through the compiled command line and every API. */
import { expect, test } from 'bun:test'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from './fnd.ts'
import { command, deployFiles } from './project.ts'

const sourceReturning = (text: string) => `export default { fetch: () => new Response('${text}') }`

function deploy(fnd: Fnd, app: string, name: string, ...flags: string[]): Promise<string> {
  const file = `${name}.js`
  return deployFiles(
    fnd,
    { [file]: sourceReturning(`${app}/${name}`) },
    file,
    '--app',
    app,
    ...flags,
  )
}

function deployProject(fnd: Fnd, app: string, fields: string): Promise<string> {
  const files = {
    [`${app}/func.yaml`]: `name: fn\n${fields}`,
    [`${app}/index.js`]: sourceReturning(app),
  }
  return deployFiles(fnd, files, app)
}

const get = (fnd: Fnd, host: string, path: string) => fetch(fnd.url + path, { headers: { host } })
const textAt = async (fnd: Fnd, host: string, path: string) => (await get(fnd, host, path)).text()

test("fnd's own host names are refused, however the trigger is created", async () => {
  await using fnd = await Fnd.start({ FND_PUBLIC_URL: 'https://FN.example.com:8443' })
  const reserved = /fnd's own host name.*fn\.example\.com is the host of FND_PUBLIC_URL/
  for (const host of ['fn.example.com', 'FN.example.com/v2/*']) {
    await expect(deploy(fnd, 'a', 'site', '--host', host, '--share-host')).rejects.toThrow(reserved)
  }
  await expect(deployProject(fnd, 'b', 'host: fn.example.com')).rejects.toThrow(reserved)

  const { id, appId } = await fnd.deploy('site', { source: sourceReturning('site') })
  const trigger = { app_id: appId, fn_id: id, name: 'more', type: 'http', source: '/more' }
  const create = (host: string) =>
    fnd.api('POST', '/v2/triggers', { ...trigger, annotations: { 'fnd.io/host': host } })
  await expect(create('fn.example.com')).rejects.toThrow(reserved)
  await expect(create('localhost.localdomain')).rejects.toThrow('trigger-host-reserved')
  for (const host of [
    'localhost',
    '127.0.0.1',
    '*.com',
    '*',
    'a.*.example.com',
    'fn.example.com.',
  ]) {
    await expect(create(host)).rejects.toThrow('must be a lowercase host name')
  }
  const created = await create('shop.localhost')
  const annotations = { 'fnd.io/host': 'fn.example.com' }
  await expect(fnd.api('PUT', `/v2/triggers/${created.id}`, { annotations })).rejects.toThrow(
    reserved,
  )
  const route = { path: '/old', image: 'example/old', annotations }
  await expect(fnd.api('POST', '/v1/apps/e2e/routes', { route })).rejects.toThrow(reserved)
})

test("if a function's host becomes fnd's own, fnd's routes win and the site stays", async () => {
  const env: Record<string, string> = {}
  await using fnd = await Fnd.start(env)
  await deploy(fnd, 'a', 'site', '--host', 'fn.example.com')
  expect(await textAt(fnd, 'fn.example.com', '/v2/apps')).toBe('a/site')
  await fnd.stop()
  env.FND_PUBLIC_URL = 'http://fn.example.com'
  await fnd.start()
  for (const path of ['/v2/apps', '/v1/apps', '/fnd/v1/nodes']) {
    expect((await get(fnd, 'FN.example.com.:80', path)).status).toBe(401)
  }
  expect(await textAt(fnd, 'fn.example.com', '/healthz')).not.toBe('a/site')
  for (const path of ['/', '/cart'])
    expect(await textAt(fnd, 'fn.example.com', path)).toBe('a/site')
  expect(fnd.logText()).toContain('a function has the host name fn.example.com')
})

test("a path under another app's host needs --share-host, once", async () => {
  await using fnd = await Fnd.start()
  const refusal = /belongs to the app shop.*--share-host/
  await deploy(fnd, 'shop', 'site', '--host', 'shop.example')
  await deploy(fnd, 'news', 'site', '--host', 'news.example')
  const login = ['--host', 'shop.example/login']
  await expect(deploy(fnd, 'other', 'login', ...login)).rejects.toThrow(refusal)
  expect(await textAt(fnd, 'shop.example', '/login')).toBe('shop/site')

  await deploy(fnd, 'other', 'login', ...login, '--share-host')
  await deploy(fnd, 'other', 'login', ...login)
  expect(await textAt(fnd, 'shop.example', '/login')).toBe('other/login')

  // The consent covers neither other paths nor other hosts, and the owner needs none.
  const create = ['triggers', 'create', 'other/login', 'pay', '--host', 'shop.example/pay']
  await expect(command(fnd, ...create)).rejects.toThrow(refusal)
  await command(fnd, ...create, '--share-host')
  const moved = deploy(fnd, 'other', 'login', '--host', 'news.example/login')
  await expect(moved).rejects.toThrow('belongs to the app news')
  await deploy(fnd, 'shop', 'cart', '--host', 'shop.example/cart')
})

test('a deploy with --host leaves a domain that was added as a trigger', async () => {
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, { 'web.js': sourceReturning('shop') })
  await work.ok('deploy web.js --app shop --host old.example')
  await work.ok('triggers create shop/web domain --path /domain/* --host added.example')
  await work.ok('deploy web.js --app shop --host new.example')
  expect(await textAt(fnd, 'added.example', '/')).toBe('shop')
  expect(await textAt(fnd, 'new.example', '/')).toBe('shop')
  expect(await textAt(fnd, 'old.example', '/')).not.toBe('shop')
})

test('a project shares a host with share_host', async () => {
  await using fnd = await Fnd.start()
  await deploy(fnd, 'shop', 'site', '--host', 'shop.example')
  const projects = {
    api: 'host: shop.example/api\n',
    blog: 'triggers:\n- source: /blog\n  host: shop.example/blog\n  ',
  }
  for (const [app, fields] of Object.entries(projects)) {
    await expect(deployProject(fnd, app, fields)).rejects.toThrow('share_host: true')
    await deployProject(fnd, app, `${fields}share_host: true`)
    expect(await textAt(fnd, 'shop.example', `/${app}`)).toBe(app)
  }
})

test('several hosts, a wildcard and a www redirect', async () => {
  await using fnd = await Fnd.start({ FND_PUBLIC_URL: 'http://fn.shop.example' })
  const hosts = ['--host', 'Shop.example', '--host', '*.shop.example', '--host', 'www.b.example']
  await deploy(fnd, 'shop', 'site', ...hosts, '--redirect-www')
  await deploy(fnd, 'shop', 'api', '--host', 'api.shop.example/v1/*')
  await deploy(fnd, 'shop', 'site')
  for (const host of ['shop.example', 'eu.shop.example', 'www.b.example', 'api.shop.example']) {
    expect(await textAt(fnd, host, '/cart')).toBe('shop/site')
  }
  expect(await textAt(fnd, 'api.shop.example', '/v1/x')).toBe('shop/api')
  for (const host of ['a.eu.shop.example', 'fn.shop.example']) {
    expect((await get(fnd, host, '/cart')).status).toBe(404)
  }
  const redirects = { 'www.shop.example:81': 'shop.example:81', 'b.example': 'www.b.example' }
  for (const [host, target] of Object.entries(redirects)) {
    const response = await fetch(`${fnd.url}/a?b=1`, { headers: { host }, redirect: 'manual' })
    expect([response.status, response.headers.get('location')]).toEqual([
      308,
      `http://${target}/a?b=1`,
    ])
  }

  const refusals = [
    [['--host', 'shop.example'], 'shop.example belongs to shop/site/site'],
    [['--host', 'b.example'], 'b.example belongs to shop/site/site'],
    [['--host', 'eu.shop.example'], 'belongs to the app shop, which has *.shop.example'],
    [['--host', ''], 'Expected a host name'],
    [['--redirect-www'], 'needs a host name'],
    [['--host', 'c.example', '--no-trigger'], 'needs a trigger'],
  ] as const
  for (const [flags, message] of refusals) {
    await expect(deploy(fnd, 'other', 'site', '--no-check', ...flags)).rejects.toThrow(message)
  }
  await deploy(fnd, 'shop', 'site', '--no-host')
  await deployProject(fnd, 'other', 'host: [shop.example, c.example]\nredirect_www: true')
  expect(await textAt(fnd, 'c.example', '/')).toBe('other')
  expect((await get(fnd, 'eu.shop.example', '/cart')).status).toBe(404)
})

test('a web service gets a host name unless it has an address of its own', async () => {
  const env: Record<string, string> = {}
  await using fnd = await Fnd.start(env)
  using work = new Workspace(fnd, {
    'My_Shop/Procfile': 'web: node server.js',
    'My_Shop/server.js': `require('http')
      .createServer((request, response) => response.end(request.url))
      .listen(process.env.PORT)`,
  })
  const hostOf = async (flags: string): Promise<string | undefined> =>
    URL.parse((await work.json(`deploy My_Shop --no-check ${flags}`)).host_url)?.hostname

  expect((await work.ok('deploy My_Shop --name web')).split('\n').slice(1, 3)).toEqual([
    `  http://web.my-shop.localhost:${fnd.port}/`,
    `  ${fnd.url}/t/My_Shop/web`,
  ])
  expect(await textAt(fnd, `web.my-shop.localhost:${fnd.port}`, '/v2/a?b')).toBe('/v2/a?b')
  expect(await hostOf('--name WEB')).toMatch(/^web-[0-9a-f]{6}\.my-shop\.localhost$/)
  expect(await hostOf('--name a --path /own')).toBeUndefined()
  expect(await hostOf('--name a')).toBeUndefined()
  expect(await hostOf('--name web --host shop.example')).toBe('shop.example')
  expect((await get(fnd, 'web.my-shop.localhost', '/a')).status).toBe(404)

  await fnd.stop()
  env.FND_DOMAIN = 'Apps.example.'
  await fnd.start()
  expect(await hostOf('--name web --no-host')).toBe('web.my-shop.apps.example')
  work.write({ 'My_Shop/func.yaml': 'name: site' })
  expect(await hostOf('--prune')).toBe('site.my-shop.apps.example')
  expect(await work.ok('diff My_Shop --prune --exit-code')).toContain('no changes')
})
