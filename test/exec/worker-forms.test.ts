/** The forms in which people have their code, each called as by the caller of a trigger. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { existsSync } from 'node:fs'
import type { Instance } from '../../src/exec/driver.ts'
import type { ProcessDriver } from '../../src/exec/process/driver.ts'
import type { Reply } from '../../src/http/exchange.ts'
import { Collector, eventually, noSignal, refusal, specOf } from '../contract/driver.ts'
import { Place } from './process-driver.ts'

const place = new Place()
const output = new Collector()
let driver: ProcessDriver
let count = 0

beforeAll(async () => {
  driver = await place.open({ output })
})
afterAll(async () => {
  await driver[Symbol.asyncDispose]()
  place.remove()
})

type Files = Readonly<Record<string, string>>

function started(source: string, { env = {}, files = {} as Files } = {}): Promise<Instance> {
  count += 1
  const entry = source.includes('module.exports') || source.includes('exports.') ? 'f.cjs' : 'f.ts'
  const all = { [entry]: source, ...files }
  const image = place.bundle(`form-${count}`, entry, all, 'module', { listens: true })
  return driver.start(specOf(image, { env }), `form-${count}`, noSignal)
}

interface Asked {
  readonly method?: string
  readonly url?: string
  readonly headers?: Files
  readonly body?: string | Uint8Array
}

/** Status, headers and body as the caller gets them. */
async function ask(instance: Instance, asked: Asked = {}) {
  const { method = 'GET', url = 'http://shop.example/t/shop/api?a=1', headers = {}, body } = asked
  const client = instance.connect({ headBytesMax: 65_536, bodyBytesMax: 0 })
  const lines = Object.entries({ host: 'shop.example', ...headers }).map(([name, value]) =>
    name === 'content-type' ? `${name}: ${value}\r\n` : `fn-http-h-${name}: ${value}\r\n`,
  )
  const head =
    'POST /call HTTP/1.1\r\nhost: localhost\r\nfn-call-id: call-1\r\n' +
    `fn-intent: httprequest\r\nfn-http-method: ${method}\r\nfn-http-request-url: ${url}\r\n`
  const { promise, resolve, reject } = Promise.withResolvers<Reply>()
  const content = body === undefined ? null : Buffer.from(body)
  client.exchange(
    head + lines.join(''),
    { body: content },
    {
      replied: resolve,
      exchangeEnded: (_, fault) => fault !== null && reject(new Error(fault)),
    },
  )
  const reply = await promise
  const own: Record<string, string[]> = {}
  for (let i = 0; i < reply.headers.length; i += 2) {
    const name = (reply.headers[i] ?? '').toLowerCase().replace('fn-http-h-', '')
    own[name] = [...(own[name] ?? []), reply.headers[i + 1] ?? '']
  }
  const text = await new Response(reply.body as ReadableStream).text()
  client.close()
  return { status: Number(own['fn-http-status']?.[0]), headers: own, text }
}

const json = { 'content-type': 'application/json' }

test('a Worker has its settings, and work that outlives the answer', async () => {
  const instance = await started(
    `export default { async fetch(request, env, ctx) {
      ctx.waitUntil(Bun.sleep(50).then(() => console.log('written later')))
      return new Response(env.GREETING + new URL(request.url).pathname)
    } }`,
    { env: { GREETING: 'hi ' } },
  )
  expect((await ask(instance)).text).toBe('hi /t/shop/api')
  await eventually(() => output.of(instance.id, 'stdout').includes('written later'), 'its log')
})

test('an app with routes of its own is at home at its address', async () => {
  const router = `class App { fetch = request =>
    new Response(new URL(request.url).pathname + request.headers.get('x-forwarded-prefix')) }
    export default new App()`
  expect((await ask(await started(router))).text).toBe('//t/shop/api')
  const server = `export default { port: 3000, fetch: request => new Response(request.url) }`
  expect((await ask(await started(server))).text).toBe('http://shop.example/?a=1')
})

test('(request, response) of Node, with what Vercel adds', async () => {
  const plain = await started(`module.exports = (req, res) => {
    res.setHeader('Set-Cookie', ['a=1', 'b=2'])
    res.statusCode = 201
    res.end(req.method + ' ' + req.url + ' ' + req.headers.host)
  }`)
  const answer = await ask(plain)
  expect(answer).toMatchObject({ status: 201, text: 'GET /?a=1 shop.example' })
  expect(answer.headers['set-cookie']).toEqual(['a=1', 'b=2'])
  expect(await ask(plain, { method: 'HEAD' })).toMatchObject({ status: 201, text: '' })

  const vercel = await started(`export default function handler(req, res) {
    res.status(202).json({ name: req.body.name, a: req.query.a, seen: req.cookies.seen })
  }`)
  const post = { method: 'POST', headers: { ...json, cookie: 'seen=yes' }, body: '{"name":"Ada"}' }
  expect(JSON.parse((await ask(vercel, post)).text)).toEqual({ name: 'Ada', a: '1', seen: 'yes' })
})

test('apps of frameworks of Node', async () => {
  const listener = `(req, res) => { res.end('served ' + req.url) }`
  const forms = [
    `const app = ${listener}; module.exports = Object.assign(app, { handle() {}, use() {} })`,
    `module.exports = { use() {}, callback: () => ${listener} }`,
    `module.exports = { ready: async () => {}, inject() {}, routing() {},
      server: require('node:http').createServer(${listener}) }`,
    `module.exports = { use() {}, handler: ${listener} }`,
    `module.exports = require('node:http').createServer(${listener})`,
    `module.exports = { listener: require('node:http').createServer(${listener}) }`,
  ]
  for (const form of forms) expect((await ask(await started(form))).text).toBe('served /?a=1')
})

test('servers that listen, at once or later, wherever they like', async () => {
  const node = `const server = require('node:http').createServer((req, res) => {
    console.log('asked for ' + req.url)
    res.end('port ' + server.address().port)
  })
  exports.start = setTimeout(() => server.listen(process.env.PORT), 50)`
  const first = await started(node)
  const second = await started(node)
  expect((await ask(first)).text).toBe('port 8080')
  expect((await ask(second)).text).toBe('port 8080')
  const line = '\x1ecall-1\x1fasked for /?a=1'
  await eventually(() => output.of(first.id, 'stdout').includes(line), 'its log')
  const bun = await started(`const server = Bun.serve({
    port: 3000,
    routes: { '/': () => new Response('port ' + server.port) },
  })`)
  expect((await ask(bun)).text).toBe('port 3000')
})

test('a server of its own beside what is exported', async () => {
  const source = `const other = Bun.serve({ port: 0, fetch: () => new Response('other') })
    export default { fetch: () => fetch(other.url) }`
  expect((await ask(await started(source))).text).toBe('other')
})

test('exported methods', async () => {
  const next = await started(`
    export const GET = request => new Response(request.nextUrl.search)
    export async function POST(request) {
      return new Response(await request.text(), { status: 201 })
    }`)
  expect((await ask(next)).text).toBe('?a=1')
  expect(await ask(next, { method: 'POST', body: 'x' })).toMatchObject({ status: 201, text: 'x' })
  const refused = await ask(next, { method: 'DELETE' })
  expect(refused).toMatchObject({ status: 405, headers: { allow: ['GET, POST, HEAD'] } })
  const svelte = `export const GET = ({ url }) => new Response(url.searchParams.get('a'))`
  expect((await ask(await started(svelte))).text).toBe('1')
})

test('handlers of Lambda: by promise, by callback, and streaming', async () => {
  const byPromise = await started(`export const handler = async event => ({
    statusCode: 201,
    cookies: ['a=1', 'b=2'],
    body: [event.requestContext.http.method, event.queryStringParameters.a, event.body].join(),
  })`)
  const answer = await ask(byPromise, { method: 'POST', headers: json, body: '{}' })
  expect(answer).toMatchObject({ status: 201, text: 'POST,1,{}' })
  expect(answer.headers['set-cookie']).toEqual(['a=1', 'b=2'])
  const older = `exports.handler = (event, context, callback) => {
    setTimeout(() => callback(null, { statusCode: 200, body: event.httpMethod }), 5)
  }`
  expect((await ask(await started(older))).text).toBe('GET')
  const streaming = `export const handler = awslambda.streamifyResponse(async (event, stream) => {
    const says = { statusCode: 206, headers: { 'x-a': 'b' } }
    const out = awslambda.HttpResponseStream.from(stream, says)
    out.write('one ')
    await Bun.sleep(10)
    out.end('two')
  })`
  expect(await ask(await started(streaming))).toMatchObject({
    status: 206,
    text: 'one two',
    headers: { 'x-a': ['b'] },
  })
})

test('a function of Google', async () => {
  const google = `exports.hello = (req, res) => { res.send('hello ' + req.query.a) }`
  expect((await ask(await started(google))).text).toBe('hello 1')
})

test('what a module leaves to another program is started by it', async () => {
  const files = {
    'f.ts': 'globalThis.hello = () => "framework says hello"',
    'serve.cjs': `const { createServer } = require('node:http')
      const name = process.argv[2]
      createServer((_, res) => res.end(globalThis[name]())).listen(80)`,
  }
  const start = { entry: 'serve.cjs', args: ['hello'] }
  const image = place.bundle('started', 'f.ts', files, 'module', { listens: true, start })
  const instance = await driver.start(specOf(image), 'started', noSignal)
  expect((await ask(instance)).text).toBe('framework says hello')
})

test('a server that fails before it listens says why', async () => {
  const source = `import { createServer } from 'node:http'
    const begin = async () => { await Bun.sleep(20); throw new Error('no database') }
    begin().then(() => createServer().listen(80))`
  expect((await refusal(started(source))).text).toContain('no database')
})

test('input in the charset that is declared, and several values of a header', async () => {
  const source = `export default (input, ctx) => { ctx.setHeader('set-cookie', ['a', 'b']); return input }`
  const client = await started(source)
  const headers = { 'content-type': 'text/plain; charset=iso-8859-1' }
  const body = Buffer.from('Grüße', 'latin1')
  const answer = await ask(client, { method: 'POST', headers, body })
  expect(answer.text).toBe('Grüße')
  expect(answer.headers['set-cookie']).toEqual(['a', 'b'])
})

const python = '/usr/bin/python3'

test.skipIf(!existsSync(python))('programs may all listen on the same port', async () => {
  const source = `#!${python}
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        print('asked for', self.path)
        body = (os.environ['NAME'] + ' ' + self.path).encode()
        self.send_response(200)
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)
http.server.ThreadingHTTPServer(('', 8000), Handler).serve_forever()
`
  const image = place.bundle('python', 'app.py', { 'app.py': source }, 'program')
  const start = (name: string) =>
    driver.start(specOf(image, { env: { NAME: name } }), name, noSignal)
  const [one, two] = await Promise.all([start('one'), start('two')])
  expect((await ask(one)).text).toBe('one /?a=1')
  expect((await ask(two)).text).toBe('two /?a=1')
  await eventually(() => output.of('two', 'stdout').includes('asked for /'), 'its log')
})
