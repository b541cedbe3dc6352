import { beforeAll, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { brotliDecompressSync, gunzipSync } from 'node:zlib'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { rawGet } from './raw-get.ts'
import { sharedWorkspace, Workspace } from './workspace.ts'

const node = sharedFnd()
const script = 'console.log("hello")\n'.repeat(2000)
const film = randomBytes(700_000)
const many = Array.from({ length: 400 }, (_, at) => `many/${at}.txt`)
const work = sharedWorkspace(node, {
  'outside.txt': 'secret',
  'web/index.html': 'home',
  'web/404.html': 'lost',
  'web/about.html': 'about',
  'web/docs/index.html': 'docs',
  'web/größe 1.txt': 'size',
  'web/cafe\u0301.txt': 'decomposed',
  'web/\u00e9/e\u0301.txt': 'mixed',
  'web/old/index.htm': 'old',
  'web/icon': Buffer.from('89504e470d0a1a0a', 'hex'),
  'web/empty.css': '',
  'web/_astro/app-B4x_9kQz.js': script,
  'web/film.mp4': film,
  'web/.env': 'secret',
  'web/.git/config': 'secret',
  'web/.well-known/security.txt': 'contact',
  ...Object.fromEntries(many.map(path => [`web/${path}`, path])),
})
const asset = '/_astro/app-B4x_9kQz.js'
const at =
  (host: string) =>
  (path: string, headers = {}, method = 'GET') =>
    rawGet(node.url, path, { host, ...headers }, method)
const get = at('web.shop.localhost')
let fnId = ''

beforeAll(async () => {
  const links = { out: '../outside.txt', env: '.env', loop: '.', latest: 'docs' }
  for (const [name, target] of Object.entries(links))
    symlinkSync(target, join(work.dir, 'web', name))
  fnId = (await work.json('deploy web --app shop --min-instances 1')).fn_id
})

test.each([
  ['/', 'home', 'text/html'],
  ['/about?x=1', 'about', 'text/html'],
  ['/docs/', 'docs', 'text/html'],
  ['/latest/', 'docs', 'text/html'],
  ['/gr%C3%B6%C3%9Fe%201.txt', 'size', 'text/plain'],
  ['/caf%C3%A9.txt', 'decomposed', 'text/plain'],
  ['/%C3%A9/%C3%A9.txt', 'mixed', 'text/plain'],
  ['/old/', 'old', 'text/html'],
  ['//docs//index.html', 'docs', 'text/html'],
  ['/empty.css', '', 'text/css'],
  ['/.well-known/security.txt', 'contact', 'text/plain'],
])('%s is served at the host name and below the prefix', async (path, text, type) => {
  const headers = { 'content-type': `${type}; charset=utf-8`, 'cache-control': 'no-cache' }
  expect(await get(path)).toMatchObject({ status: 200, text, headers })
  expect(await work.get(`/t/shop/web${path}`)).toBe(text)
})

test('files are found in every page of the index', async () => {
  for (const path of many) expect(await work.get(`/t/shop/web/${path}`)).toBe(path)
})

test.each([
  ...['/none', '/_astro/', '/.env', '/%2eenv', '/.git/config', '/out', '/env', '/loop/', '/%ff'],
  ...['/fnd.json', '/../fnd.json', '/..%2ffnd.json', '/..%5c..%5coutside.txt', '/index.html%00'],
])('%s gets the 404 page', async path => {
  expect(await get(path)).toMatchObject({ status: 404, text: 'lost' })
})

test('a directory gets its slash, so that relative links work', async () => {
  expect(await get('/docs?a')).toMatchObject({ status: 308, headers: { location: './docs/?a' } })
  expect((await rawGet(node.url, '/t/shop/web')).headers.location).toBe('./web/')
})

test('a page loses its slash', async () => {
  expect(await get('/about/?a')).toMatchObject({ status: 308, headers: { location: '../about?a' } })
  expect((await get('/about//')).headers.location).toBe('../../about')
})

test('an image without an extension has its type', async () => {
  expect((await get('/icon')).headers['content-type']).toBe('image/png')
})

test('a host name with accents or a scheme is refused with the right spelling', async () => {
  expect(await work.fails('deploy web/docs --host https://a.test/')).toContain('leave out https://')
  expect(await work.fails('deploy web/docs --host bücher.test')).toContain('xn--bcher-kva.test')
})

test('only what Vite named is immutable, and the rules of the site apply', async () => {
  const visit = at('vite.rules.localhost')
  const cacheOf = async (path: string) => (await visit(path)).headers['cache-control']
  const [built, copied] = ['/assets/index-DiwrgTda.js', '/assets/theme-darkMode.css']
  work.write({
    'vite/package.json': JSON.stringify({
      scripts: { build: 'vite build' },
      devDependencies: { vite: '6' },
    }),
    'vite/index.html': '',
    [`vite/public${copied}`]: '',
    [`vite/dist${copied}`]: '',
    [`vite/dist${built}`]: 'built',
    'vite/dist/index.html': 'app',
    'vite/dist/fonts/a.woff2': '',
    'vite/dist/secret.png': '',
    'vite/dist/_headers':
      '/*\n X-Frame-Options: DENY\n ! ETag\n/fonts/*\n Cache-Control: max-age=9',
    'vite/dist/_redirects': [
      '/news/* /blog/:splat 302',
      '/api/* https://api.test/:splat 200',
      '/secret.png /404.html 410',
      `/latest.js ${built} 200`,
      '/raw/* /:splat 200',
      '/* /index.html 200',
    ].join('\n'),
  })
  const { stderr } = await work.run('deploy vite --app rules')
  expect(stderr.match(/_\w+ line \d/g)).toEqual([
    '_headers line 3',
    '_redirects line 2',
    '_redirects line 3',
  ])
  expect(await cacheOf(built)).toContain('immutable')
  expect(await cacheOf('/fonts/a.woff2')).toBe('max-age=9')
  for (const path of [copied, '/latest.js', '/fonts/missing.woff2']) {
    expect(await cacheOf(path)).toBe('no-cache')
  }
  const headers = { 'x-frame-options': 'DENY' }
  expect(await visit('/cart/7')).toMatchObject({ status: 200, text: 'app', headers })
  expect(await visit('/news/a?b')).toMatchObject({
    status: 302,
    headers: { ...headers, location: '/blog/a?b' },
  })
  expect((await rawGet(node.url, '/t/rules/vite/news/a')).headers.location).toBe(
    '/t/rules/vite/blog/a',
  )
  for (const path of ['/_headers', '//_redirects', '/%5fheaders', '/raw/_headers']) {
    expect(await visit(path)).toMatchObject({ status: 404, headers })
  }

  for (const path of [built, '/secret.png']) rmSync(join(work.dir, 'vite/dist', path))
  await work.ok('deploy vite --app rules')
  expect((await visit(built)).text).toBe('built')
  expect((await visit('/secret.png')).status).toBe(410)
})

test('what a rule protects is closed, until the site is private', async () => {
  work.write({
    'guarded/index.html': 'home',
    'guarded/staff/index.html': 'pay',
    'guarded/staff/pay.js': 'pay',
    'guarded/admin/index.html': 'admin',
    'guarded/_headers': '/staff/*\n Basic-Auth: ada:sample',
    'guarded/_redirects': '/admin/* 200! Role=admin\n/admin/* /login 302!\n/raw/* /:splat 200',
  })
  const { stderr } = await work.run('deploy guarded --app guarded')
  expect(stderr).toMatch(/warning: .* closes \/staff\/\*, \/admin\/\*; .* --private/)
  expect(stderr).not.toMatch(/ignored|sample/)
  const visit = at('guarded.guarded.localhost')
  const statusesOf = (...paths: string[]) =>
    Promise.all(paths.map(async path => (await visit(path)).status))
  expect(await statusesOf('/', '/staff', '//%73taff/pay.js', '/raw/staff/', '/admin/')).toEqual([
    200, 403, 403, 404, 302,
  ])

  // The earlier version still keeps its script closed, and a file of any size closes its paths.
  rmSync(join(work.dir, 'guarded/staff'), { recursive: true })
  rmSync(join(work.dir, 'guarded/_redirects'))
  work.write({ 'guarded/_headers': `/admin/*\n Basic-Auth: a:b\n#${'-'.repeat(300_000)}` })
  await work.ok('deploy guarded --app guarded')
  expect(await statusesOf('/', '/staff/pay.js', '/admin/')).toEqual([200, 404, 403])

  await work.ok('deploy guarded --app guarded --private')
  expect(await statusesOf('/admin/')).toEqual([401])
  expect((await visit('/admin/', { authorization: `Bearer ${node.token}` })).text).toBe('admin')
}, 60_000)

test('only a browser is asked for a password, which the function does not see', async () => {
  work.write({
    'who.js': "export default { fetch: r => Response.json(r.headers.get('authorization')) }",
  })
  await work.ok('deploy who.js --app staging --private --host staging.test')
  const visit = at('staging.test')
  const page = { accept: 'text/html' }
  const withTokenOf = async (app: string) => {
    const { token } = await work.json(`tokens create ${app} --role invoke --app ${app}`)
    return { ...page, authorization: `Basic ${btoa(`guest:${token}`)}` }
  }
  const agent = { 'user-agent': 'Mozilla/5.0 Gecko/20100101' }
  for (const headers of [
    page,
    { 'sec-fetch-site': 'same-origin' },
    { ...agent, referer: 'http://staging.test/docs/' },
    await withTokenOf('shop'),
  ]) {
    expect(await visit('/', headers)).toMatchObject({
      status: 401,
      headers: { 'www-authenticate': expect.stringMatching(/^Basic realm="app staging/) },
    })
  }
  for (const headers of [
    {},
    { 'sec-fetch-site': 'cross-site' },
    { ...agent, origin: 'http://other.test' },
    { ...page, authorization: 'Bearer wrong' },
  ]) {
    const refused = await visit('/', headers)
    expect([refused.status, refused.headers['www-authenticate']]).toEqual([401, undefined])
  }
  expect(await visit('/', await withTokenOf('staging'))).toMatchObject({
    status: 200,
    text: 'null',
  })
  const pasted = { authorization: `Basic ${btoa(`guest: ${node.token} `)}` }
  expect(await visit('/', pasted)).toMatchObject({ status: 200, text: 'null' })

  await work.ok('deploy who.js --app open --host open.test')
  const seen = async (authorization: string) =>
    JSON.parse((await at('open.test')('/', { authorization })).text)
  expect(await seen(`Basic ${btoa(`${node.token}:`)}`)).toBeNull()
  expect(await seen(`Basic ${btoa('ada:own')}`)).toBe(`Basic ${btoa('ada:own')}`)
})

test('text is sent in the best coding that the client takes, each with its own ETag', async () => {
  const plain = await get(asset)
  const br = await get(asset, { 'accept-encoding': 'gzip, br' })
  const gzip = await get(asset, { 'accept-encoding': 'br;q=0, *' })
  const all = [plain, br, gzip].map(one => one.headers)
  expect([plain.body, brotliDecompressSync(br.body), gunzipSync(gzip.body)].map(String)).toEqual(
    Array(3).fill(script),
  )
  expect(all.map(one => one['content-encoding'])).toEqual([undefined, 'br', 'gzip'])
  expect(new Set(all.map(one => one.etag)).size).toBe(3)
  const headers = { vary: 'Accept-Encoding', 'cache-control': 'max-age=31536000, immutable' }
  expect(all).toMatchObject([headers, headers, headers])
  const known = { 'if-none-match': `"other", W/${plain.headers.etag}` }
  expect(await get(asset, known)).toMatchObject({ status: 304, text: '', headers })
  expect(await get(asset, { 'if-none-match': '"other"' })).toMatchObject({ text: script })
  expect((await get(asset, { 'if-match': '"other"' })).status).toBe(412)
})

test.each([
  [asset, Buffer.from(script)],
  ['/film.mp4', film],
])('%s answers ranges and HEAD', async (path, bytes) => {
  const size = bytes.length
  const { headers } = await get(path, {}, 'HEAD')
  expect(headers['content-length']).toBe(String(size))
  const ranges = { '3-9': [3, 10], '7-': [7, size], '-5': [size - 5, size], '1-9999999': [1, size] }
  for (const [range, [start, end = 0]] of Object.entries(ranges)) {
    const part = await get(path, {
      range: `bytes=${range}`,
      'if-range': headers.etag,
      'accept-encoding': 'br',
    })
    expect([part.status, part.headers['content-range']]).toEqual([
      206,
      `bytes ${start}-${end - 1}/${size}`,
    ])
    expect(part.body.equals(bytes.subarray(start, end))).toBe(true)
  }
  expect((await get(path, { range: `bytes=${size}-` })).status).toBe(416)
  for (const ignored of [{ range: 'bytes=0-1,5-6' }, { range: 'bytes=0-1', 'if-range': '"old"' }]) {
    expect((await get(path, ignored)).body.equals(bytes)).toBe(true)
  }
})

test('requests count as calls, and neither queue nor start anything', async () => {
  expect(await get('/', {}, 'POST')).toMatchObject({ status: 405, headers: { allow: 'GET, HEAD' } })
  expect(await work.invoke(`/invoke/${fnId}`)).toBe('home')
  const queued = await get('/about', { 'fn-invoke-type': 'detached' }, 'POST')
  expect([queued.status, queued.text]).toEqual([400, expect.stringContaining('static site')])
  expect((await get('/about', { 'fn-invoke-type': 'detached' })).status).toBe(400)
  expect(await work.ok('calls')).toContain('no queued calls')
  const admin = { headers: { authorization: `Bearer ${node.token}` } }
  expect(await work.get('/metrics', admin)).toMatch(
    new RegExp(`^fn_completed.*${fnId}"} [1-9]`, 'm'),
  )
  expect(JSON.parse(await work.get(`/fnd/v1/fns/${fnId}`, admin))).toMatchObject({
    is_static: true,
    instances: [],
    starting: 0,
  })
  expect(await work.fails('exec shop/web -- ls')).toContain('cannot run in a static site')
})

test('an open page finds its chunks through a redeploy, a canary and a rollback', async () => {
  const visit = at('app.spa.localhost')
  const chunk = (version: number) => `/assets/lazy-Cx${version}aB_9z.js`
  const deploy = (version: number, flags = '') => {
    rmSync(join(work.dir, 'app'), { recursive: true, force: true })
    const text = `v${version}`
    work.write({ 'app/index.html': text, [`app${chunk(version)}`]: text, [`app/${text}.txt`]: '' })
    return work.ok(`deploy app --app spa${flags}`)
  }
  const statuses = (...paths: string[]) =>
    Promise.all(paths.map(async path => (await visit(path)).status))
  await deploy(1, ' --spa --sticky')
  await deploy(2)
  expect((await visit('/cart/7')).text).toBe('v2')
  expect((await visit('/users/a.b', { accept: 'text/html' })).text).toBe('v2')
  expect((await visit(chunk(1))).text).toBe('v1')
  await deploy(3, ' --no-traffic')
  expect(await statuses('/v1.txt', chunk(3), '/.env')).toEqual([404, 404, 404])

  await work.ok('traffic spa/app v3=50%')
  const [name] = String((await visit('/')).headers['set-cookie']).split('=')
  for (const [pinned, page, other] of [
    [0, 'v2', 3],
    [3, 'v3', 2],
  ] as const) {
    const cookie = `${name}=${pinned}.1.none`
    expect((await visit('/', { cookie })).text).toBe(page)
    expect((await visit(chunk(other), { cookie })).text).toBe(`v${other}`)
  }
  await work.ok('traffic spa/app v1=100%')
  expect([(await visit('/')).text, (await visit(chunk(2))).text]).toEqual(['v1', 'v2'])

  await work.ok('fns update spa/app --private')
  expect(await statuses('/', chunk(2))).toEqual([401, 401])
  const allowed = await visit(chunk(2), { authorization: `Bearer ${node.token}` })
  expect(allowed.headers['cache-control']).toStartWith('private, ')
})

test('a function replaces a site and back, and --compress applies to it', async () => {
  work.write({ 'page/index.html': 'site', 'page.js': "export default () => 'code'.repeat(50_000)" })
  await work.ok('deploy page --app mixed')
  await work.ok('deploy page.js --app mixed --name page --compress')
  for (const path of ['/t/mixed/page/', '/r/mixed/page/']) {
    const { body } = await rawGet(node.url, path, { 'accept-encoding': 'gzip' })
    expect(String(gunzipSync(body))).toBe('code'.repeat(50_000))
  }
  await work.ok('rollback mixed/page')
  expect(await work.get('/t/mixed/page/')).toBe('site')
})

test('a default name that no function has gets 404, and health checks keep their 200', async () => {
  for (const host of ['gone.shop.localhost', 'gone.localhost']) {
    expect((await at(host)('/')).text).toContain('host-not-found')
    expect((await at(host)('/', { accept: 'text/html' })).status).toBe(404)
    expect((await at(host)('/healthz')).status).toBe(200)
  }
  for (const host of [
    'localhost',
    '192.0.2.1:8080',
    'fn',
    'fn.example.com',
    'fn.default.svc.cluster.local',
  ]) {
    expect((await at(host)('/')).status).toBe(200)
  }
})

test('a name that a site once had gets 404, even after a restart', async () => {
  await using bare = await Fnd.start()
  using site = new Workspace(bare, { 'index.html': '' })
  const status = async () => (await rawGet(bare.url, '/', { host: 'shop.example' })).status
  expect(await status()).toBe(200)
  await site.ok('deploy . --app shop --host shop.example')
  await site.ok('apps delete shop --recursive --yes')
  expect(await status()).toBe(404)
  await bare.stop()
  await bare.start()
  expect(await status()).toBe(404)
})

test("a generator's source is not published as a site", async () => {
  work.write({ 'source/package.json': '{}', 'source/_site/index.html': '' })
  expect(await work.fails('deploy source --app shop --mode static')).toContain('its build writes')
})
