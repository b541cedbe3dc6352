/** Projects as other platforms lay them out, through the compiled command line and a node. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { bundleModule } from '../../src/cli/bundle.ts'
import { Fnd } from './fnd.ts'
import { deployFiles, examplesOf, type Files } from './project.ts'

let fnd: Fnd
let count = 0
beforeAll(async () => {
  fnd = await Fnd.start({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
})
afterAll(() => fnd[Symbol.asyncDispose]())

/** Deploys a new directory, or `file` in it. */
function deploy(code: string | Files, file = '', ...flags: string[]): Promise<string> {
  count += 1
  const given = Object.entries(typeof code === 'string' ? { 'main.ts': code } : code)
  const files = Object.fromEntries(given.map(([name, text]) => [`p${count}/${name}`, text]))
  return deployFiles(fnd, files, `p${count}/${file}`, '--app', `p${count}`, ...flags)
}

async function ask(url: string, json?: unknown): Promise<string> {
  const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
  return (
    await fetch(url, json === undefined ? {} : { ...post, body: JSON.stringify(json) })
  ).text()
}

test('({ request }) gets the request, unless the input has one that the code can use', async () => {
  const input = { request: { method: 'own' } }
  const either = await deploy('export default ({ request }) => request.method')
  expect([await ask(either), await ask(either, {}), await ask(either, input)]).toEqual([
    'GET',
    'POST',
    'own',
  ])
  const reader = await deploy('export default ({ request }) => request.json()')
  expect(JSON.parse(await ask(reader, input))).toEqual(input)
})

test('a default function of a posted Lambda event keeps its input', async () => {
  const url = await deploy('export default event => ({ statusCode: 200, body: event.rawPath })')
  expect(await ask(url, { rawPath: 'own' })).toBe('{"statusCode":200,"body":"own"}')
})

test('functions of Cloudflare Pages run by method and in a chain', async () => {
  expect(
    await ask(`${await deploy(examplesOf('docs/functions.md').get('pages.ts') ?? '')}?name=Ada`),
  ).toBe('Hello Ada')
  const url = await deploy(
    `export const onRequest = c => new Response(c.env.A)
    const read = async c => (c.data.text = await c.request.text(), c.next())
    export const onRequestPost = [read, ({ data }) => new Response(data.text)]`,
    '',
    '--config',
    'A=a',
  )
  expect([await ask(url), await ask(url, 7)]).toEqual(['a', '7'])
})

test('a function of Netlify has its context', async () => {
  const url = await deploy(
    `export const config = { path: '/:id' }
    export default (req, context) => {
      context.cookies.set({ name: 'a', value: 'b' })
      return new Response(context.params.id + context.ip)
    }`,
    '',
    '--path',
    '/:id',
  )
  const answer = await fetch(url.replace(':id', 'at-'))
  expect(await answer.text()).toBe('at-127.0.0.1')
  expect(answer.headers.get('set-cookie')).toStartWith('a=b')
})

test('a Lambda handler gets the most exact route key that it names', async () => {
  const url = await deploy(`export const handler = async ({ routeKey, pathParameters }) =>
    [['ANY /{all+}', 'GET /items/{id}', 'GET /items/new'].indexOf(routeKey), pathParameters]`)
  expect(await ask(`${url}/items/a%20b+c`)).toBe('[1,{"id":"a b+c"}]')
  expect(await ask(`${url}/items/new`)).toBe('[2,null]')
  expect(await ask(`${url}/items/new`, 1)).toBe('[0,{"all":"items/new"}]')
  expect(await ask(url)).toBe('[-1,null]')
})

test.each([
  ['toml', 'main = "w.js"\n[vars]\nA = "a"\n[[kv_namespaces]]\nbinding = "KV"'],
  ['jsonc', '{"main":"w.js", /* c */ "vars":{"A":"a"}, "kv_namespaces":[{"binding":"KV"}],}'],
])('wrangler.%s gives the entry, variables and kinds of modules', async (ending, settings) => {
  const url = await deploy({
    [`wrangler.${ending}`]: settings,
    'w.js': `import wasm from './a.wasm'; import sql from './a.sql'
      export default { fetch: async (r, env) => await caches.default.match(r) ??
        Response.json([env.A, sql, wasm instanceof WebAssembly.Module, r.cf]) }`,
    'a.wasm': Uint8Array.of(0, 97, 115, 109, 1, 0, 0, 0),
    'a.sql': 'select',
  })
  expect(await ask(url)).toBe('["a","select",true,{}]')
  expect(bundleModule(join(fnd.dir, `project/p${count}/w.js`)).notes?.join()).toContain(
    'kv_namespaces',
  )
})

test('a directory begins at the started server where main only builds the app', async () => {
  const files = {
    'package.json': '{ "main": "app.js", "scripts": { "start": "node server.js" } }',
    'app.js': `const app = require('express')(); module.exports = app`,
    'server.js': `require('./app').get('/', (_, res) => res.send('server')).listen(3000)`,
  }
  expect(await ask(await deploy(files))).toBe('server')
  expect(await ask(await deploy({ ...files, 'app.js': `export default () => 'main'` }))).toBe(
    'main',
  )
})

test('a tool in the start script is not taken for the code', async () => {
  const files = {
    'package.json': '{ "scripts": { "start": "tsc --watch" } }',
    'src/index.ts': `export default () => 'own'`,
  }
  expect(await ask(await deploy(files))).toBe('own')
})

test('a page that Bun serves brings its scripts', async () => {
  const url = await deploy(
    {
      'main.ts': `import page from './a.html'; Bun.serve({ routes: { '/': page } })`,
      'a.html': '<script type="module" src="./front.ts"></script>',
      'front.ts': `alert('front')`,
    },
    'main.ts',
  )
  expect(await ask(url + /src="(.*?)"/.exec(await ask(url))?.[1])).toContain('front')
})

test('a script brings what it names, and is called at $PORT, also for IPv6 only', async () => {
  const url = await deploy(
    {
      'app.py': `#!/usr/bin/env python3
import socket, http.server as h, helper
server = h.HTTPServer(('', 0), h.SimpleHTTPRequestHandler, False)
metrics = socket.socket()
metrics.bind(('', 9464))
server.socket = socket.create_server(('::', 8080), family=socket.AF_INET6)
metrics.listen()
server.serve_forever()`,
      'helper.py': `names = ['letter.txt', '.env', 'data/admin.token']`,
      'data/admin.token': '',
      'letter.txt': '',
      'other.txt': '',
      '.env': '',
    },
    'app.py',
    '--exec',
  )
  const names = (await ask(url)).match(/(?<=href=")[^"]+/g)?.filter(name => name !== 'fnd.json')
  expect(names).toEqual(['app.py', 'helper.py', 'letter.txt'])
})

test('code that writes beside itself is told where it may write', async () => {
  await expect(deploy(`require('fs').mkdirSync('uploads')`)).rejects.toThrow('write below /tmp')
})

test('a package that the runtime replaces is not taken for a file', async () => {
  const url = await deploy(`import fetch from 'node-fetch'; export default () => typeof fetch`)
  expect(await ask(url)).toBe('function')
})

test.each([
  `import { Pool } from 'undici'; const open = origin => new Pool(origin)`,
  `import open from 'search'`,
])("undici's clients work: %s", async start => {
  const url = await deploy({
    'main.ts': `${start}
      export default async ({ origin }) =>
        (await open(origin).request({ path: '/healthz', method: 'GET' })).statusCode`,
    'node_modules/search/index.js': `const undici_1 = require("undici")
      module.exports = origin => new undici_1.Client(origin)`,
  })
  expect(await ask(url, { origin: fnd.url })).toBe('200')
})

test("a server's answer without a type gets none, so that a browser shows it", async () => {
  const url = await deploy(`require('http').createServer((_, res) => res.end('hi')).listen(80)`)
  const answer = await fetch(url)
  expect(await answer.text()).toBe('hi')
  expect([...answer.headers.keys()].filter(name => name.includes('type'))).toEqual([])
})

test('a refusal in the last step of a deploy is a message, not a crash', async () => {
  const refused = deploy('export default () => 1', '', '--host', 'https://shop.test/')
  await expect(refused).rejects.toThrow(/^\{"error":.*host.*\}\n$/)
})

test("a Lambda event's body is read in its charset", async () => {
  const url = await deploy('export const handler = async ({ body }) => ({ statusCode: 200, body })')
  const headers = { 'content-type': 'text/plain; charset=ISO-8859-1' }
  const answer = await fetch(url, { method: 'POST', headers, body: Uint8Array.of(0xf6) })
  expect(await answer.text()).toBe('ö')
})

test("a plugin is left to Fastify's launcher, which runs as the main module", async () => {
  const start = 'node node_modules/fastify-cli/cli.js start app.js'
  const url = await deploy({
    'package.json': JSON.stringify({ main: 'app.js', scripts: { start } }),
    'app.js': `module.exports = async app => { app.get('/below', async () => 'plugin') }`,
    // A stand-in for the package.
    'node_modules/fastify-cli/cli.js': `if (require.main === module) require('fastify')()
      .register(require(process.cwd() + '/' + process.argv[3])).listen({ port: 3000 })`,
  })
  expect(await ask(`${url}/below`)).toBe('plugin')
})
