/** Tests what a deploy infers from the way a handler uses its request. */
import { expect, test } from 'bun:test'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { bundleModule } from '../../../src/bundler/bundle.ts'
import { scratchDir, treeMaker, writeFiles } from '../../files.ts'

const dir = scratchDir()
const tree = treeMaker(dir)
writeFiles(dir, { 'node_modules/kit/index.js': '' })

function manifestOf(main: string, lib = '') {
  return bundleModule(join(tree({ 'main.ts': main, 'lib.ts': lib }), 'main.ts')).manifest
}

const worker = (body: string) => `import kit from 'kit'
  export default { fetch(request, env) { return helper(env, request) } }
  async function helper(env, req) { const url = new URL(req.url), { pathname } = url; ${body} }`

test.each([
  `return kit.fetch(req)`,
  `return env.site.fetch(req)`,
  `const answer = await kit().get('/', () => 1).handle(req, env); return new Response(answer.body)`,
  `return kit({ req, endpoint: '' })`,
  `if (pathname === '/notes') return 1`,
  `switch (pathname) { case '/': return 1 }`,
  `switch (\`\${req.method} \${pathname}\`) { case 'GET /a': return 1 }`,
  String.raw`return /^\/a\/(\d+)$/.exec(pathname)`,
  `const pages = { '/a': 1 }; return pages[pathname]`,
  `const all = { GET: {} }, on = (m, p) => { all[m][p] = 1 }; on(a, '/a'); all[b][pathname]()`,
  `const all = new Map(); all.set('/a', 1); return all.get(pathname)`,
  `const all = []; all.push(c => c.path === '/a'); all[i]({ get path() { return pathname } })`,
  `const all = { call: path => path === '/a' }; return all.call(pathname)`,
  `return links.get(pathname.slice(1))`,
  `const [kind] = pathname.split('/').filter(Boolean); return kind === 'users'`,
  `return [{ path: '/a' }].find(one => one.path === pathname)`,
  `for (const [path] of [['/a']]) if (new RegExp(path).test(pathname)) return 1`,
  `return new URLPattern({ pathname: '/a/:id' }).exec(req.url)`,
  `if (pathname === '/pay') return fetch(env.BASE + '/t/shop/pay')`,
])('detects routing in %s', body => {
  expect(manifestOf(worker(body)).routes).toBe(true)
})

test.each([
  `return Response.json({ pathname, home: '/' })`,
  `return fetch(req)`,
  `return globalThis.fetch(req)`,
  `globalThis.home = '/home'; return globalThis.fetch(req)`,
  `return pathname.startsWith('/t/shop/')`,
  `const base = '/t/shop'; return pathname.replace(base, '') === '/a'`,
  `return pathname.split('/').pop() === 'list'`,
  `return pathname.endsWith('/list')`,
  `return new URL(env.DATABASE).pathname === '/test'`,
  `hits[pathname] = 1; cache.set(pathname, '/tmp/a'); return cache.get(pathname)`,
  `const user = await kit.verify(req); return Response.json(user)`,
  `return kit.cors(req, new Response(pathname))`,
  `const unused = r => new URL(r.url).pathname === '/a'; return helper(env, req)`,
])('detects no routing in %s', body => {
  expect(manifestOf(worker(body)).routes).toBeUndefined()
})

test.each([
  [`import { a as fetch } from './lib'; export default { fetch }`, 'export const a = HANDLER'],
  [
    `export { default } from './lib'`,
    'const all = { fetch: HANDLER }; export default { ...all, ...b }',
  ],
  [`import * as lib from './lib'; export default req => lib.a(req)`, 'export const a = HANDLER'],
  [`exports.fetch = require('./lib').a`, 'module.exports = { a: HANDLER }'],
  [`const all = { fetch: HANDLER }; define({ default: () => all }); module.exports = make()`, ''],
  [
    `export default { fetch: async r => (await import('./lib')).default(r) }`,
    'export default HANDLER',
  ],
  [`const log = next => (...all) => next(...all); export default { fetch: log(HANDLER) }`, ''],
  [`import kit from 'kit'; export default kit({ fetch: HANDLER })`, ''],
  [
    `import Router from './lib'; export default { fetch: r => new Router(r).handle() }`,
    'export default class { constructor(private it) {} handle() { return (HANDLER)(this.it) } }',
  ],
])('the request is tracked through %s', (main, lib) => {
  const routesWith = (use: string) => {
    const handler = `q => new Response(new URL(q.url).pathname ${use})`
    return manifestOf(main.replace('HANDLER', handler), lib.replace('HANDLER', handler)).routes
  }
  expect([routesWith(`=== '/a'`), routesWith('')]).toEqual([true, undefined])
})

test.each([
  [`({ headers }) => new Response(headers.get('a'))`, 'request'],
  [`req => { const { method } = req; return new Response(method) }`, 'request'],
  [`it => read(it); const read = async one => Response.json(await one.json())`, 'request'],
  [`({ url, method }) => Response.json([url, method])`, 'either'],
  [`request => json(new URL(request.url).search)`, 'either'],
  [`({ request, env }) => request.headers.get(env.NAME)`, 'event'],
  [`context => new Response(context.request.url)`, 'either-event'],
  [`({ request }) => Response.json(request.amount)`, undefined],
  [`({ request, user }) => Response.json([request.url, user])`, undefined],
  [`({ request }) => new Response(request?.url)`, undefined],
  [`({ request }) => { if (request) return request.url }`, undefined],
  [`event => ({ statusCode: 200, body: event.body })`, undefined],
  [`async it => Response.json(await (it ? await fetch(a) : b).json())`, undefined],
  [`({ url }) => Response.redirect(url)`, undefined],
  [`({ url }) => new Response(url ?? 'missing')`, undefined],
  [`({ url, width }) => Response.json([url, width])`, undefined],
  [`({ text }) => new Response(text)`, undefined],
  [`({ method }) => method`, undefined],
  [`input => new Response(input.url)`, undefined],
  [`async body => { const it = await fetch(to, { body }); return it.body.json() }`, undefined],
  [`async input => { input = await fetch(input); return input.json() }`, undefined],
  [`async it => Response.json(await fetch(it).then(it => it.json()))`, undefined],
] as const)('%s takes %p', (code, takes) => {
  expect(manifestOf(`export default ${code}`).takes).toBe(takes)
})

test("only code that names Cloudflare's headers gets their handling", () => {
  const flagsOf = (body: string) => {
    const { connectingIp, encodesBody } = manifestOf(worker(body))
    return { connectingIp, encodesBody }
  }
  expect<object>(flagsOf('return kit(req)')).toEqual({})
  expect<object>(flagsOf(`req.headers.get('CF-Connecting-IP')`)).toEqual({ connectingIp: true })
  expect<object>(flagsOf(`return { 'Content-Encoding': 'br' }`)).toEqual({ encodesBody: true })
})

test("with a wrangler file, a package may name Cloudflare's headers", () => {
  const root = tree({
    'node_modules/kit/index.js': `export default 'cf-connecting-ip'`,
    'main.ts': worker('return kit'),
  })
  expect(bundleModule(join(root, 'main.ts')).manifest.connectingIp).toBeUndefined()
  writeFileSync(join(root, 'wrangler.toml'), 'main = "main.ts"')
  expect(bundleModule(join(root, 'main.ts')).manifest.connectingIp).toBe(true)
})

test.each(['hono', '@hono'])("%s/cloudflare-workers gets the client's address", prefix => {
  const name = `${prefix}/cloudflare-workers`
  const adapter = join(dir, 'node_modules', name)
  mkdirSync(adapter, { recursive: true })
  writeFileSync(join(adapter, 'index.js'), 'export const getConnInfo = () => new Response()')
  const main = `import { getConnInfo } from '${name}'\nexport default getConnInfo`
  expect(manifestOf(main).connectingIp).toBe(true)
})
