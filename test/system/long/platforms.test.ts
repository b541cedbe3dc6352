/** Projects as other platforms lay them out, through the compiled command line and a node. */

import { expect, test } from 'bun:test'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { bundleModule } from '../../../src/bundler/bundle.ts'
import { examplesOf, type Files } from '../../e2e/project.ts'
import { localhostPem } from '../../tls/localhost.ts'
import { count, deploy, fetchText, fnd } from './platforms-setup.ts'

test('({ request }) gets the request, unless the input has a usable `request`', async () => {
  const input = { request: { method: 'own' } }
  const either = await deploy('export default ({ request }) => request.method')
  expect([
    await fetchText(either),
    await fetchText(either, {}),
    await fetchText(either, input),
  ]).toEqual(['GET', 'POST', 'own'])
  const reader = await deploy('export default ({ request }) => request.json()')
  expect(JSON.parse(await fetchText(reader, input))).toEqual(input)
})

test('a default function keeps a posted Lambda event as its input', async () => {
  const url = await deploy('export default event => ({ statusCode: 200, body: event.rawPath })')
  expect(await fetchText(url, { rawPath: 'own' })).toBe('{"statusCode":200,"body":"own"}')
})

test('Cloudflare Pages functions run by method and in a chain', async () => {
  expect(
    await fetchText(
      `${await deploy(examplesOf('docs/topics/existing-code.md').get('pages.ts') ?? '')}?name=Ada`,
    ),
  ).toBe('Hello Ada')
  const url = await deploy(
    `export const onRequest = c => new Response(c.env.A)
    const read = async c => (c.data.text = await c.request.text(), c.next())
    export const onRequestPost = [read, ({ data }) => new Response(data.text)]`,
    '',
    '--config',
    'A=a',
  )
  expect([await fetchText(url), await fetchText(url, 7)]).toEqual(['a', '7'])
})

test('a Netlify function gets its context', async () => {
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
  const result = await fetch(url.replace(':id', 'at-'))
  expect(await result.text()).toBe('at-127.0.0.1')
  expect(result.headers.get('set-cookie')).toStartWith('a=b')
})

test('a Lambda handler gets the most specific route key that it names', async () => {
  const url = await deploy(`export const handler = async ({ routeKey, pathParameters }) =>
    [['ANY /{all+}', 'GET /items/{id}', 'GET /items/new'].indexOf(routeKey), pathParameters]`)
  expect(await fetchText(`${url}/items/a%20b+c`)).toBe('[1,{"id":"a b+c"}]')
  expect(await fetchText(`${url}/items/new`)).toBe('[2,null]')
  expect(await fetchText(`${url}/items/new`, 1)).toBe('[0,{"all":"items/new"}]')
  expect(await fetchText(url)).toBe('[-1,null]')
})

test.each([
  ['toml', 'main = "w.js"\n[vars]\nA = "a"\n[[kv_namespaces]]\nbinding = "KV"'],
  ['jsonc', '{"main":"w.js", /* c */ "vars":{"A":"a"}, "kv_namespaces":[{"binding":"KV"}],}'],
])('wrangler.%s sets the entry, variables and module types', async (ending, settings) => {
  const url = await deploy({
    [`wrangler.${ending}`]: settings,
    'w.js': `import wasm from './a.wasm'; import sql from './a.sql'
      export default { fetch: async (r, env) => await caches.default.match(r) ??
        Response.json([env.A, sql, wasm instanceof WebAssembly.Module, r.cf]) }`,
    'a.wasm': Uint8Array.of(0, 97, 115, 109, 1, 0, 0, 0),
    'a.sql': 'select',
  })
  expect(await fetchText(url)).toBe('["a","select",true,{}]')
  expect(bundleModule(join(fnd.dir, `project/p${count}/w.js`)).notes?.join()).toContain(
    'kv_namespaces',
  )
})

test("the start script's server is the entry if main only builds the app", async () => {
  const files = {
    'package.json': '{ "main": "app.js", "scripts": { "start": "node server.js" } }',
    'app.js': `const app = require('express')(); module.exports = app`,
    'server.js': `require('./app').get('/', (_, res) => res.send('server')).listen(3000)`,
  }
  expect(await fetchText(await deploy(files, '', '--mode', 'function'))).toBe('server')
  expect(await fetchText(await deploy({ ...files, 'app.js': `export default () => 'main'` }))).toBe(
    'main',
  )
})

test('a tool in the start script is not mistaken for the code', async () => {
  const files = {
    'package.json': '{ "scripts": { "start": "tsc --watch" } }',
    'src/index.ts': `export default () => 'own'`,
  }
  expect(await fetchText(await deploy(files))).toBe('own')
})

test('a page that Bun serves is bundled with its scripts', async () => {
  const url = await deploy(
    {
      'main.ts': `import page from './a.html'; Bun.serve({ routes: { '/': page } })`,
      'a.html': '<script type="module" src="./front.ts"></script>',
      'front.ts': `alert('front')`,
    },
    'main.ts',
  )
  expect(await fetchText(url + /src="(.*?)"/.exec(await fetchText(url))?.[1])).toContain('front')
})

test('code that writes to its own directory gets a hint where it may write', async () => {
  await expect(deploy(`require('fs').mkdirSync('uploads')`)).rejects.toThrow('write below /tmp')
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
  expect(await fetchText(url, { origin: fnd.url })).toBe('200')
})

test("a server's response without a type gets none, so that a browser shows it", async () => {
  const url = await deploy(`require('http').createServer((_, res) => res.end('hi')).listen(80)`)
  const result = await fetch(url)
  expect(await result.text()).toBe('hi')
  expect([...result.headers.keys()].filter(name => name.includes('type'))).toEqual([])
})

test('a refusal in the last step of a deploy is a message, not a crash', async () => {
  const refused = deploy('export default () => 1', '', '--host', 'https://shop.test/')
  await expect(refused).rejects.toThrow(/^mode: function .*\n\{"error":.*host.*\}\n$/)
})

test("a Lambda event's body is read in its charset", async () => {
  const url = await deploy('export const handler = async ({ body }) => ({ statusCode: 200, body })')
  const headers = { 'content-type': 'text/plain; charset=ISO-8859-1' }
  const result = await fetch(url, { method: 'POST', headers, body: Uint8Array.of(0xf6) })
  expect(await result.text()).toBe('ö')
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
  expect(await fetchText(`${url}/below`)).toBe('plugin')
})

const serving = (result: string) => `require('node:http').createServer(${result}).listen(3000)`

test.each<[string, string | Files]>([
  [
    'an entry point of Cloudflare',
    `import { env, waitUntil, WorkerEntrypoint } from 'cloudflare:workers'
    export default class extends WorkerEntrypoint {
      async fetch() {
        waitUntil(scheduler.wait(1))
        const [a, b] = [env.A, this.env.A].map(text => Buffer.from(text))
        return new Response(crypto.subtle.timingSafeEqual(a, b) && a)
      }
    }`,
  ],
  ['a named fetch', 'export const fetch = (_, env) => new Response(env.A)'],
  [
    'an app under any name',
    `import { Hono } from 'hono'
    export const api = new Hono().get('/', c => c.text(c.env.A))`,
  ],
  [
    'a Lambda handler that returns its timer',
    "export const handler = (e, c, done) => setTimeout(done, 5, null, { statusCode: 200, body: 'ok' })",
  ],
  [
    'a handler that takes its request apart',
    "export default ({ method }, res) => res.send(method && 'ok')",
  ],
  [
    'a server in the workers of node:cluster',
    `const cluster = require('node:cluster')
    if (cluster.isPrimary) for (let i = 0; i < 2; i++) cluster.fork()
    else ${serving("(_, res) => res.end(cluster.worker.id && 'ok')")}`,
  ],
  [
    'a server in the primary of node:cluster',
    `const cluster = require('node:cluster')
    if (cluster.isPrimary) {
      ${serving("(req, res) => req.url === '/job' ? cluster.fork() : res.end('ok')")}
    }`,
  ],
  [
    'a server whose options deny a path, as SvelteKit builds it',
    "require('node:http').createServer((_, res) => res.end('ok')).listen({ path: false, port: 3000 })",
  ],
  [
    'a late server that exports its database',
    `export const sql = Object.assign(() => 'no', { listen() {} })
    setTimeout(() => ${serving("(_, res) => res.end('ok')")}, 200)`,
  ],
  [
    'a late server whose only export names a status',
    `export function start() {
      const answer = { statusCode: 200, text: 'ok' }
      ${serving('(_, res) => res.writeHead(answer.statusCode).end(answer.text)')}
    }
    setTimeout(start, 200)`,
  ],
  [
    'a server that calls itself',
    serving(`async (req, res) =>
      res.end(req.url === '/a' ? 'ok' : await (await fetch('http://localhost:3000/a')).text())`),
  ],
  [
    'a server that calls itself with node:http',
    serving(`(req, res) => req.url === '/a'
      ? res.end('ok') : require('node:http').get('http://localhost:3000/a', got => got.pipe(res))`),
  ],
  [
    'a thread that reads the config',
    {
      'main.ts': `export default () => new Promise(resolve => {
        new Worker(new URL('./thread.ts', import.meta.url)).onmessage = ({ data }) => resolve(data)
      })`,
      'thread.ts': 'postMessage(process.env.A)',
    },
  ],
  [
    'a child that reads the config',
    "export default () => String(Bun.spawnSync(['printenv', 'A']).stdout).trim()",
  ],
  [
    "a child of fnd's own node and bun",
    {
      'main.js': `const { execSync } = require('node:child_process')
        const env = { PATH: process.env.PATH.split(':').at(-1) }
        module.exports = () => String(execSync('node child.js o && bun child.js k', { env }))`,
      'child.js': 'process.stdout.write(process.argv[2])',
    },
  ],
  [
    'NODE_PATH of the start script',
    {
      'package.json': '{"scripts":{"start":"NODE_PATH=src node main.js"}}',
      'main.js': serving("(_, res) => res.end(require('lib/a'))"),
      'src/lib/a.js': "module.exports = 'ok'",
    },
  ],
  [
    "a package that looks for a browser's worker",
    {
      'main.js': "module.exports = () => require('sniffer')",
      'node_modules/sniffer/index.js': `
        const a = typeof self !== "undefined" && self.document === undefined
        const b = typeof self !== 'undefined' && typeof postMessage === 'function'
        module.exports = a || b ? 'browser' : require('worker_threads') && 'ok'`,
    },
  ],
])('%s runs unmodified', async (_, code) => {
  const url = await deploy(code, '', '--config', 'A=ok', '--runtime', 'embedded')
  expect(await fetchText(url)).toBe('ok')
})

test("the runtime's built-in clients use the function's config", async () => {
  const pem = localhostPem.all
  const tls = { key: pem, cert: pem }
  await using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    tls,
    fetch: () => new Response('ok'),
  })
  const files = {
    'main.ts': `export default () => fetch('https://localhost:${server.port}')`,
    'ca.pem': pem,
  }
  expect(await fetchText(await deploy(files, '', '--config', 'NODE_EXTRA_CA_CERTS=ca.pem'))).toBe(
    'ok',
  )
  const config = ['BUCKET', 'ACCESS_KEY_ID', 'SECRET_ACCESS_KEY'].flatMap(name => [
    '--config',
    `S3_${name}=mine`,
  ])
  expect(
    await fetchText(await deploy("export default () => Bun.s3.presign('a')", '', ...config)),
  ).toContain('/mine/a')
})

test('a server that listens on an IPv6 address is called', async () => {
  const main = `Bun.serve({ hostname: '::', port: 80, fetch: () => new Response('ok') })`
  expect(await fetchText(await deploy(main))).toBe('ok')
})

test('a command of an installed package can be started', async () => {
  const dir = join(fnd.dir, 'project', `p${count + 1}`, 'node_modules')
  mkdirSync(join(dir, '.bin'), { recursive: true })
  mkdirSync(join(dir, 'tool'))
  writeFileSync(join(dir, 'tool/run'), '#!/bin/sh\ncat node_modules/tool/text', { mode: 0o755 })
  symlinkSync('../tool/run', join(dir, '.bin/tool'))
  const url = await deploy({
    'main.js':
      "module.exports = () => require('child_process').execSync('node_modules/.bin/tool -v')",
    'node_modules/tool/text': 'ok',
  })
  expect(await fetchText(url)).toBe('ok')
})

test('FUNCTION_TARGET chooses among several handlers', async () => {
  const code = `export const list = async event => ({ statusCode: 200, body: 'list' })
    export const create = async event => ({ statusCode: 200, body: 'create' })`
  await expect(deploy(code)).rejects.toThrow('--config FUNCTION_TARGET=')
  expect(await fetchText(await deploy(code, '', '--config', 'FUNCTION_TARGET=create'))).toBe(
    'create',
  )
})

test('a Lambda handler without a callback is done when it returns', async () => {
  const response = await fetch(await deploy('export function handler(event, context) {}'))
  expect([response.status, await response.text()]).toEqual([200, ''])
})

test('a Lambda event has the repeated values of version 1.0', async () => {
  const url = await deploy(
    'export const handler = async e => [e.multiValueQueryStringParameters, e.requestContext.httpMethod]',
  )
  expect(await fetchText(`${url}?a=1&a=2`)).toBe('[{"a":["1","2"]},"GET"]')
})

test("a Google Cloud handler gets Express's request and response", async () => {
  const url = await deploy({
    'main.js': `exports.page = (req, res) => {
      const { body, ip, protocol, hostname, originalUrl } = req
      const seen = [body, ip, protocol, hostname, originalUrl, req.header('A'), req.is('json')]
      res.header('seen', JSON.stringify(seen)).append('b', '1').append('b', '2').location('/c')
      res.cookie('d', 'e', { maxAge: 5000 }).clearCookie('f')
      res.sendFile(req.query.file ?? 'page.html', { root: __dirname })
    }`,
    'page.html': 'ok',
  })
  const body = new URLSearchParams('x=1&x=2')
  const response = await fetch(`${url}?y`, { method: 'POST', headers: { a: 'a' }, body })
  const seen = [{ x: ['1', '2'] }, '127.0.0.1', 'http', '127.0.0.1', '/?y', 'a', false]
  expect(response.headers.toJSON()).toMatchObject({
    seen: JSON.stringify(seen),
    b: '1, 2',
    location: '/c',
    'content-type': 'text/html;charset=utf-8',
    'set-cookie': [
      expect.stringMatching(/^d=e;.*Max-Age=5/),
      expect.stringMatching(/^f=;.*Max-Age=0/),
    ],
  })
  expect(await response.text()).toBe('ok')
  const statusOf = async (file: string) => (await fetch(`${url}?file=${file}`)).status
  expect([await statusOf('none'), await statusOf('../etc/hosts')]).toEqual([404, 403])
})

test.each([
  "export const handler = async () => ({ statusCode: 200, headers: { 'Set-Cookie': ['a=1', 'b=2'] } })",
  "export default (_, ctx) => (ctx.setHeader('set-cookie', ['a=1', 'b=2']), new Response())",
])('two cookies stay separate: %s', async code => {
  expect((await fetch(await deploy(code))).headers.getSetCookie()).toEqual(['a=1', 'b=2'])
})

test('a Lambda handler that returns an object as its body fails', async () => {
  const url = await deploy('export const handler = async () => ({ statusCode: 200, body: {} })')
  expect((await fetch(url)).status).toBe(502)
})
