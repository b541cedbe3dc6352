/** Variants of the forms in existing-code.md, through the compiled command line and a node. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { Fnd, sharedFnd } from '../../e2e/fnd.ts'
import { command, deployFiles, examplesOf, type Files, fnIdOf } from '../../e2e/project.ts'
import { until } from '../../until.ts'

setDefaultTimeout(60_000)

const fnd = sharedFnd({
  FND_HOT_START_TIMEOUT_MSECS: '60000',
  FND_PUBLIC_URL: 'https://shop.test',
})
let count = 0

/** Writes the files to a new directory, and deploys the first of them. */
function deploy(code: string | Files, ...flags: string[]): Promise<string> {
  count += 1
  const given = typeof code === 'string' ? { 'main.ts': code } : code
  const files = Object.entries(given).map(([name, text]) => [`f${count}/${name}`, text] as const)
  const args = [...flags, files[0]?.[0] ?? '', '--name', `f${count}`]
  return deployFiles(fnd, Object.fromEntries(files), ...args)
}

const textAt = async (url: string, init?: RequestInit) => (await fetch(url, init)).text()

const hono = `import { Hono } from 'hono'
  import { handle } from '@hono/vercel'
  const app = new Hono().get('/below', c => c.text('fine'));`

const apps: Record<string, string | Files> = {
  'an app exported by name': `${hono} export { app }`,
  "an app's fetch alone": `${hono} export default app.fetch`,
  "Vercel's adapter": `${hono} export default handle(app)`,
  'an app behind GET': `${hono} export const GET = handle(app)`,
  "Bun's routes": `export default { routes: { '/below': () => new Response('fine') } }`,
  'a fetch that routes in another module': {
    'main.ts': `import { route } from './route'; export default { fetch: req => route(req) }`,
    'route.ts': `export const route = ({ url }: Request) =>
      new Response(new URL(url).pathname === '/below' ? 'fine' : url)`,
  },
  'a fetch event': `addEventListener('fetch', event => event.respondWith(new Response('fine')))`,
  'a Lambda handler of any name, whose status is a string': `
    export const hi = async event => ({ statusCode: '200', body: 'fine' })`,
  'a handler that returns a timer': `
    export const handler = (req, res) => setTimeout(() => res.end('fine'), 20)`,
  'a server behind import.meta.main': `
    if (import.meta.main) Bun.serve({ fetch: () => new Response('fine') })`,
  'a script without an ending': {
    'bin/www': `#!/usr/bin/env node
      require('http').createServer(require('../app')).listen(3000)`,
    'app.js': `module.exports = (_, res) => res.end('fine')`,
  },
  'an exported app that gets its routes, and listens, late': `import express from 'express'
    export const app = express()
    setTimeout(() => {
      app.get('/below', (_, res) => res.send('fine'))
      app.listen(3000)
    }, 700)`,
  'the second server, which has $PORT,': `import { createServer } from 'node:http'
    createServer((_, res) => res.end('metrics')).listen(9464)
    createServer((_, res) => res.end('fine')).listen(process.env.PORT)`,
  'a promise of a Router': `import { Router } from 'express'
    export default Promise.resolve(Router().get('/below', (_, res) => res.send('fine')))`,
  'a handler of a Request': `export const handler = req => new Response(req.method && 'fine')`,
  'a default Lambda handler': `
    export default event => ({ statusCode: 200, body: event.rawPath === '/below' && 'fine' })`,
  "a handler that reads Lambda's variables": {
    'main.ts': `export const handler = async () =>
      ({ statusCode: 200, body: await Bun.file(process.env.LAMBDA_TASK_ROOT + '/a.txt').text() })`,
    'a.txt': 'fine',
  },
  "a server that reads require.main and npm's variables": {
    'main.cjs': `require('http').createServer(require('./lib.cjs')).listen(3000)`,
    'lib.cjs': `module.exports = (_, res) =>
      res.end(require.main.filename && process.env.npm_package_name)`,
    'package.json': '{ "name": "fine" }',
  },
  'static files': {
    'main.ts': `import { Hono } from 'hono'
      import { serveStatic as files } from '@hono/bun'
      export default new Hono().use(files({ root: './public' }))`,
    'public/below': 'fine',
  },
}

test.each(Object.entries(apps))('%s responds below its URL', async (_, code) => {
  expect(await textAt(`${await deploy(code)}/below`)).toBe('fine')
})

const functions: Record<string, string | Files> = {
  'a command line of its own': `export default () => 'fine'; if (import.meta.main) process.exit(1)`,
  'an event of SvelteKit': `export const GET = event => new Response(event.request.url && 'fine')`,
  'a script that it runs': {
    'main.ts': `export default () => Bun.spawnSync(['sh', 'say.sh']).stdout`,
    'say.sh': 'printf fine',
  },
  'the URL of Next.js': `export default req => new Response(req.nextUrl.host && 'fine')`,
  'a page as text': {
    'main.ts': `import page from './a.html'; export default { fetch: () => new Response(page) }`,
    'a.html': 'fine',
  },
  'a JSX pragma': {
    'main.tsx': `/** @jsxImportSource hono/jsx */\nexport default () => String(<>fine</>)`,
  },
  'a target without class fields': {
    'main.ts': `class Base { text = 'fine' }
      class Model extends Base { text: string }
      export default () => new Model().text`,
    'tsconfig.json': '{ "compilerOptions": { "target": "ES2020" } }',
  },
}

test.each(Object.entries(functions))('a function with %s responds', async (_, code) => {
  expect(await textAt(await deploy(code))).toBe('fine')
})

test.each([
  'export default (req, res) => res.end(req.socket.remoteAddress)',
  'Bun.serve({ fetch: (request, server) => new Response(server.requestIP(request).address) })',
  'Deno.serve((_, info) => new Response(info.remoteAddr.hostname))',
])('a server sees the address of the connection, not a claimed one: %s', async code => {
  const headers = { 'x-forwarded-for': '192.0.2.1' }
  expect(await textAt(await deploy(code), { headers })).toBe('127.0.0.1')
})

test('a route handler gets the parameters of its path', async () => {
  await deploy('export const GET = (_, { params }) => Response.json(params)', '--path', '/u/:id')
  expect(await textAt(`${fnd.url}/t/default/u/a%20b`)).toBe('{"id":"a b"}')
})

test('(req, res) has the common Express helpers, and decodes the body charset', async () => {
  const url = await deploy(`export default (req, res) => req.body === undefined
    ? res.sendStatus(418)
    : res.set({ 'x-a': req.get('X-A') }).type('css')
        .send(req.path + req.body + req.rawBody.length)`)
  const post = (type: string, body: string | Uint8Array) =>
    fetch(`${url}/p?q`, { method: 'POST', headers: { 'content-type': type, 'x-a': 'b' }, body })
  const response = await post('text/plain; charset=latin1', Uint8Array.of(0xfc))
  expect([await response.text(), response.headers.get('x-a')]).toEqual(['/pü1', 'b'])
  expect(response.headers.get('content-type')).toStartWith('text/css')
  expect((await post('application/json', '{')).status).toBe(400)
  expect((await fetch(url)).status).toBe(418)
})

test.each([
  ['byte order mark', '\ufeff#!/bin/sh\n'],
  ['CRLF', '#!/bin/sh\r\n'],
  ['lacks the interpreter', '#!/home/ada/venv/bin/python\n'],
  ['no #! line', 'print(1)\n'],
])('a script that cannot be executed is refused: %s', async (reason, run) => {
  await expect(deploy({ run }, '--exec')).rejects.toThrow(reason)
})

test('a class is refused at deploy time, because it cannot be called', async () => {
  await expect(deploy('export default class { fetch() {} }')).rejects.toThrow('nothing to call')
})

test('an import of another runtime is refused by name', async () => {
  const reason = /main.ts:1:8: .*cloudflare:sockets.* needs another runtime/
  await expect(deploy(`import 'cloudflare:sockets'`)).rejects.toThrow(reason)
  const durable = `import { DurableObject } from 'cloudflare:workers'
    export class Room extends DurableObject {}`
  await expect(deploy(durable)).rejects.toThrow('needs another runtime')
})

test('an app sees the original URL, keeps HEAD lengths and its own error statuses', async () => {
  const url = await deploy(`export default { port: 3000, fetch({ url, headers }) {
    if (url.endsWith('/throw')) throw new Error('secret')
    const status = url.endsWith('/502') ? 502 : 200
    return new Response(headers.get('transfer-encoding') ?? url, { status })
  } }`)
  const headers = { host: 'shop.test', 'fnd-url': 'http://forged.test/' }
  expect(await textAt(`${url}/a?b`, { headers })).toBe('https://shop.test/a?b')
  const head = await fetch(`${url}/a?b`, { method: 'HEAD', headers })
  expect(head.headers.get('content-length')).toBe('21')
  expect(await textAt(`${url}/502`)).toBe(`${fnd.url}/502`)
  expect(JSON.parse(await textAt(`${url}/throw`)).code).toBe('function-failed')
  // A caller of /invoke cannot control the framing of a connection that other calls share.
  const id = await fnIdOf(fnd, `f${count}`)
  const claims = { 'fn-http-h-transfer-encoding': 'chunked', 'fnd-invoke-key': fnd.token }
  const framing = { method: 'POST', headers: claims }
  expect(await textAt(`${fnd.url}/invoke/${id}`, framing)).toBe(`${fnd.url}/`)
})

test('an app that fnd 0.1 has bundled sees the whole URL until it is deployed again', async () => {
  const source = `export default new class { fetch = r => new Response(new URL(r.url).pathname) }`
  expect(await textAt((await fnd.deploy('old', { source })).url)).toBe('/t/e2e/old')
  expect(await textAt(await deploy({ 'index.js': source }))).toBe('/')
})

test.each([
  ['trpc.ts', '/ping', { result: { data: 'pong' } }],
  ['yoga.ts', '/graphql?query={ping}', { data: { ping: 'pong' } }],
])('%s of docs/topics/existing-code.md responds', async (name, path, response) => {
  const url = await deploy(examplesOf('docs/topics/existing-code.md').get(name) ?? '')
  expect(JSON.parse(await textAt(url + path))).toEqual(response)
})

test('a script is bundled with its included files, and its orphans are reaped', async () => {
  const files = {
    'tool/run': '#!/bin/sh\nexec python3 lib/serve.py\n',
    'tool/lib/serve.py': `import os, http.server as h
os.system('(true &); (true &)')
os.chdir('/proc')
h.HTTPServer(('127.0.0.1', 8000), h.SimpleHTTPRequestHandler).serve_forever()`,
  }
  const url = await deployFiles(fnd, files, '--exec', 'tool/run', '--include', 'tool/lib')
  await until(
    async () => (await textAt(url)).match(/href="\d+\/"/g)?.length === 2,
    'only the init process and the program are left',
  )
  const outside = deployFiles(fnd, {}, '--exec', 'tool/run', '--include', '.')
  await expect(outside).rejects.toThrow("outside of the program's directory")
})

test('a line that Perl prints arrives while it runs', async () => {
  const run = `#!/usr/bin/perl
    use IO::Socket::INET;
    $server = IO::Socket::INET->new(LocalAddr => '127.0.0.1:5000', Listen => 5);
    while ($peer = $server->accept) {
      while (<$peer>) { last if /^\\r$/ }
      print "asked\\n";
      print $peer "HTTP/1.0 200 OK\\r\\n\\r\\nfine";
      close $peer;
    }`
  expect(await textAt(await deploy({ run }, '--exec'))).toBe('fine')
  await until(
    async () => (await command(fnd, 'logs', `f${count}`)).includes('asked'),
    'the line is logged',
    50_000,
  )
})

test('the command line accepts UTF-16 JSON, and the short image name it printed', async () => {
  // `fnd call` goes to the public URL, so this node has none.
  await using fnd = await Fnd.start()
  const files = {
    'name.ts': 'export default input => input.name',
    'other.ts': 'export default () => 1',
    'in.json': Buffer.from('\ufeff{"name":"Zoë"}', 'utf16le'),
  }
  for (const file of ['name.ts', 'other.ts']) await deployFiles(fnd, files, file, '--app', 'cli')
  const [image = ''] = /bundle:\S+/.exec(await command(fnd, 'fns', 'list', 'cli')) ?? []
  await command(fnd, 'fns', 'update', 'cli/other', '--image', image)
  expect(await command(fnd, 'call', 'cli/other', '-d', '@in.json')).toBe('Zoë')
})

test.each(['', 'port: 1,'])('{ %s fetch } sees a disconnect after a GC', async app => {
  const code = `let state = 'new'
    export default { ${app} async fetch(request) {
      if (request.method === 'GET') return Bun.gc(true), new Response(state)
      await request.text()
      request.signal.onabort = () => { state = 'left' }
      state = 'waits'
      await Bun.sleep(60_000)
    } }`
  const url = await deploy(code, '--max-instances', '1')
  const caller = new AbortController()
  const pending = fetch(url, { method: 'POST', body: 'a', signal: caller.signal }).catch(String)
  for (const _ of [1, 2, 3]) await until(async () => (await textAt(url)) === 'waits')
  caller.abort()
  await pending
  await until(async () => (await textAt(url)) === 'left')
})

test('the printed URL works if the path contains reserved URL characters', async () => {
  expect(await textAt(await deploy(`export default () => 'me'`, '--path', '/c# 50%?'))).toBe('me')
})

test.each([
  '(req, res) => res.json(req.body)',
  '(req, res) => void req.pipe(res)',
  `express().use(express.json({ limit: '2mb' }), (req, res) => res.json(req.body))`,
])('a wrapped handler gets the body: %s', async inner => {
  const url = await deploy(`import express from 'express'
    const wrap = inner => (req, res) => inner(req, res)
    export default wrap(${inner})`)
  const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
  for (const text of ['[1]', JSON.stringify(['a'.repeat(1_000_000)])]) {
    const chunked = new Blob([text]).stream().pipeThrough(new TransformStream())
    for (const body of [text, chunked]) expect(await textAt(url, { ...post, body })).toBe(text)
  }
  expect((await fetch(url, post)).status).toBe(200)
})

test('a Lambda handler may return nulls, and accepts any query parameter name', async () => {
  const url = await deploy(`export const handler = async event => ({
    statusCode: 200, headers: null, cookies: null, body: event.queryStringParameters.constructor,
  })`)
  expect(await textAt(`${url}?constructor=a`)).toBe('a')
})

test('an input with a field `url` is not mistaken for a request', async () => {
  const url = await deploy('export default input => new Response(input.url)')
  const headers = { 'content-type': 'application/json' }
  expect(await textAt(url, { method: 'POST', headers, body: '{"url":"a"}' })).toBe('a')
})

test('a default function gets the request, whole or destructured', async () => {
  const whole = await deploy('export default request => new Response(request.url)')
  expect(await textAt(`${whole}?a=1`)).toBe(`${whole}?a=1`)
  const url = await deploy(`export default async ({ url, body }) =>
    new Response(url + await new Response(body).text())`)
  const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
  expect(await textAt(url)).toBe(url)
  expect(await textAt(url, { ...post, body: '{"a":1}' })).toBe(`${url}{"a":1}`)
  expect(await textAt(url, { ...post, body: '{"url":"an ","body":"input"}' })).toBe('an input')
})

test('the start script sets preloads, arguments, and variables that config overrides', async () => {
  const start = 'A=a B=b node -r ./first.cjs main.js --port $PORT'
  const files = {
    'main.js': `const { argv, env } = process
      Bun.serve({ port: 1, fetch: () => new Response([early, env.B, ...argv.slice(2)].join()) })`,
    'first.cjs': `globalThis.early = process.env.A; require('http').createServer().listen(2)`,
    'package.json': JSON.stringify({ scripts: { start } }),
  }
  expect(await textAt(await deploy(files, '--config', 'B=config'))).toBe('a,config,--port,8080')
})

test.each([
  'Bun.serve({ fetch: ask }); side()',
  'side(); Bun.serve({ fetch: ask })',
  'await new Promise(side); export default { fetch: ask }',
])("a second server's port is private to its instance: %s", async start => {
  using host = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response('host') })
  const url = await deploy(`import { createServer, get } from 'node:http'
    const side = told => createServer((_, res) => res.end('own')).listen(${host.port}, told)
    const ask = async () => new Response([
      await (await fetch('${host.url}')).text(),
      await new Promise(resolve => get('${host.url}', res => res.once('data', resolve))),
    ].join())
    ${start}`)
  expect(await textAt(url)).toBe('own,own')
})

test('route handlers have the cookies of their framework', async () => {
  const withCookies = { headers: { cookie: 'seen=a%20b; old=1' }, redirect: 'manual' } as const
  const url = await deploy(`export function GET({ cookies, setHeaders }) {
    cookies.set('copy', cookies.get('seen'), { path: '/' })
    cookies.delete('old', { path: '/' })
    setHeaders({ 'x-old': String(cookies.get('old')) })
    throw new (class Redirect { status = 303; location = '/next' })()
  }`)
  const { status, headers } = await fetch(url, withCookies)
  expect([status, headers.get('location'), headers.get('x-old')]).toEqual([
    303,
    '/next',
    'undefined',
  ])
  expect(headers.getSetCookie()).toEqual([
    'copy=a%20b; Path=/; HttpOnly; SameSite=Lax',
    'old=; Path=/; Max-Age=0; HttpOnly; SameSite=Lax',
  ])
  const astro = `export const GET = ({ cookies }) => new Response(cookies.get('seen').value)`
  const next = `export const GET = request => new Response(request.cookies.get('seen').value)`
  for (const code of [{ 'src/pages/a.ts': astro, 'package.json': '{}' }, next]) {
    expect(await textAt(await deploy(code), withCookies)).toBe('a b')
  }
})

test('fnd call does not label non-UTF-8 bytes as UTF-8', async () => {
  await using fnd = await Fnd.start()
  const bytes = Buffer.from('Köln am Rhein', 'latin1')
  const code = `export default input => typeof input === 'string' ? input : input[1]`
  await deployFiles(fnd, { 'bytes.ts': code, 'in.txt': bytes, 'in.bin': bytes }, 'bytes.ts')
  expect(await command(fnd, 'call', 'default/bytes', '-d', '@in.txt')).toBe('Köln am Rhein')
  expect(await command(fnd, 'call', 'bytes', '-d', '@in.bin')).toBe('246')
})

test('a bare name means the function in the app default, else the only one', async () => {
  await using fnd = await Fnd.start()
  const files = { 'f.ts': 'export default (_, ctx) => ctx.appName' }
  await deployFiles(fnd, files, 'f.ts', '--app', 'a')
  expect(await command(fnd, 'call', 'f')).toBe('a')
  await deployFiles(fnd, files, 'f.ts', '--app', 'b')
  await expect(command(fnd, 'versions', 'f')).rejects.toThrow('a/f or b/f')
  await deployFiles(fnd, files, 'f.ts')
  expect(await command(fnd, 'call', 'f')).toBe('default')
})

test('fnd call names the public URL that it cannot reach', async () => {
  using proxy = Bun.listen({
    hostname: '127.0.0.1',
    port: 0,
    socket: { data: one => void one.end() },
  })
  const url = `http://127.0.0.1:${proxy.port}`
  await using fnd = await Fnd.start({ FND_PUBLIC_URL: url })
  await deployFiles(fnd, { 'a.ts': 'export default () => 1' }, 'a.ts')
  await expect(command(fnd, 'call', 'default/a')).rejects.toThrow(`cannot reach ${url}/`)
})
