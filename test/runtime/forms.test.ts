/** Tests the forms of code that users deploy, each called through a trigger. */

import { expect, test } from 'bun:test'
import type { Instance } from '../../src/exec/driver.ts'
import { noSignal, refusal, specOf } from '../contract/driver.ts'
import { until } from '../until.ts'
import { callTrigger, driver, type Files, output, testDir } from './forms-setup.ts'

let count = 0

function startFunction(source: string, { env = {}, files = {} as Files } = {}): Promise<Instance> {
  count += 1
  const entry = source.includes('module.exports') || source.includes('exports.') ? 'f.cjs' : 'f.ts'
  const all = { [entry]: source, ...files }
  const image = testDir.bundle(`form-${count}`, entry, all, 'module', { listens: true })
  return driver.start(specOf(image, { env }), `form-${count}`, noSignal)
}

const json = { 'content-type': 'application/json' }

test('a Worker gets its settings, and its work may outlive the response', async () => {
  const instance = await startFunction(
    `export default { async fetch(request, env, ctx) {
      ctx.waitUntil(Bun.sleep(50).then(() => console.log('written later')))
      return new Response(env.GREETING + new URL(request.url).pathname)
    } }`,
    { env: { GREETING: 'hi ' } },
  )
  expect((await callTrigger(instance)).text).toBe('hi /t/shop/api')
  await until(
    () => output.of(instance.id, 'stdout').includes('written later'),
    'the line is logged',
  )
})

test('an app with its own routes sees paths relative to its trigger', async () => {
  const router = `class App { fetch = request =>
    new Response(new URL(request.url).pathname + request.headers.get('x-forwarded-prefix')) }
    export default new App()`
  expect((await callTrigger(await startFunction(router))).text).toBe('//t/shop/api')
  const server = `export default { port: 3000, fetch: request => new Response(request.url) }`
  expect((await callTrigger(await startFunction(server))).text).toBe('http://shop.example/?a=1')
})

test("Node's (request, response) handlers work, with Vercel's additions", async () => {
  const plain = await startFunction(`module.exports = (req, res) => {
    res.setHeader('Set-Cookie', ['a=1', 'b=2'])
    res.statusCode = 201
    res.end(req.method + ' ' + req.url + ' ' + req.headers.host)
  }`)
  const response = await callTrigger(plain)
  expect(response).toMatchObject({ status: 201, text: 'GET /?a=1 shop.example' })
  expect(response.headers['set-cookie']).toEqual(['a=1', 'b=2'])
  expect(await callTrigger(plain, { method: 'HEAD' })).toMatchObject({ status: 201, text: '' })

  const vercel = await startFunction(`export default function handler(req, res) {
    res.status(202).json({ name: req.body.name, a: req.query.a, seen: req.cookies.seen })
  }`)
  const post = { method: 'POST', headers: { ...json, cookie: 'seen=yes' }, body: '{"name":"Ada"}' }
  expect(JSON.parse((await callTrigger(vercel, post)).text)).toEqual({
    name: 'Ada',
    a: '1',
    seen: 'yes',
  })
})

test('apps of Node frameworks are served', async () => {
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
  for (const form of forms)
    expect((await callTrigger(await startFunction(form))).text).toBe('served /?a=1')
})

test('servers are found when they listen, at any time and on any address', async () => {
  const node = `const server = require('node:http').createServer((req, res) => {
    console.log('asked for ' + req.url)
    res.end('port ' + server.address().port)
  })
  exports.start = setTimeout(() => server.listen(process.env.PORT), 50)`
  const first = await startFunction(node)
  const second = await startFunction(node)
  expect((await callTrigger(first)).text).toBe('port 8080')
  expect((await callTrigger(second)).text).toBe('port 8080')
  const line = '\x1ecall-1\x1fasked for /?a=1'
  await until(() => output.of(first.id, 'stdout').includes(line), 'the line is logged')
  const bun = await startFunction(`const server = Bun.serve({
    port: 3000,
    routes: { '/': () => new Response('port ' + server.port) },
  })`)
  expect((await callTrigger(bun)).text).toBe('port 3000')
})

test('a module may run its own server beside its export', async () => {
  const source = `const other = Bun.serve({ port: 0, fetch: () => new Response('other') })
    export default { fetch: () => fetch(other.url) }`
  expect((await callTrigger(await startFunction(source))).text).toBe('other')
})

test('exported HTTP methods are served', async () => {
  const next = await startFunction(`
    export const GET = request => new Response(request.nextUrl.search)
    export async function POST(request) {
      return new Response(await request.text(), { status: 201 })
    }`)
  expect((await callTrigger(next)).text).toBe('?a=1')
  expect(await callTrigger(next, { method: 'POST', body: 'x' })).toMatchObject({
    status: 201,
    text: 'x',
  })
  const refused = await callTrigger(next, { method: 'DELETE' })
  expect(refused).toMatchObject({ status: 405, headers: { allow: ['GET, POST, HEAD'] } })
  const svelte = `export const GET = ({ url }) => new Response(url.searchParams.get('a'))`
  expect((await callTrigger(await startFunction(svelte))).text).toBe('1')
})

test('Lambda handlers work with promises, callbacks and streaming', async () => {
  const byPromise = await startFunction(`export const handler = async event => ({
    statusCode: 201,
    cookies: ['a=1', 'b=2'],
    body: [event.requestContext.http.method, event.queryStringParameters.a, event.body].join(),
  })`)
  const response = await callTrigger(byPromise, { method: 'POST', headers: json, body: '{}' })
  expect(response).toMatchObject({ status: 201, text: 'POST,1,{}' })
  expect(response.headers['set-cookie']).toEqual(['a=1', 'b=2'])
  const older = `exports.handler = (event, context, callback) => {
    setTimeout(() => callback(null, { statusCode: 200, body: event.httpMethod }), 5)
  }`
  expect((await callTrigger(await startFunction(older))).text).toBe('GET')
  const streaming = `export const handler = awslambda.streamifyResponse(async (event, stream) => {
    const says = { statusCode: 206, headers: { 'x-a': 'b' } }
    const out = awslambda.HttpResponseStream.from(stream, says)
    out.write('one ')
    await Bun.sleep(10)
    out.end('two')
  })`
  expect(await callTrigger(await startFunction(streaming))).toMatchObject({
    status: 206,
    text: 'one two',
    headers: { 'x-a': ['b'] },
  })
})

test('a streaming Lambda handler that fails before its first byte keeps its instance', async () => {
  const instance = await startFunction(`let calls = 0
    export const handler = awslambda.streamifyResponse(async (event, stream) => {
      if (++calls === 1) throw new Error('early')
      stream.end(String(calls))
    })`)
  expect((await callTrigger(instance)).text).toContain('early')
  await Bun.sleep(50)
  expect((await callTrigger(instance)).text).toBe('2')
})

test('a Google Cloud function is served', async () => {
  const google = `exports.hello = (req, res) => { res.send('hello ' + req.query.a) }`
  expect((await callTrigger(await startFunction(google))).text).toBe('hello 1')
})

test('a module is started by the program that its manifest names', async () => {
  const files = {
    'f.ts': 'globalThis.hello = () => "framework says hello"',
    'serve.cjs': `const { createServer } = require('node:http')
      const name = process.argv[2]
      createServer((_, res) => res.end(globalThis[name]())).listen(80)`,
  }
  const start = { entry: 'serve.cjs', args: ['hello'] }
  const image = testDir.bundle('started', 'f.ts', files, 'module', { listens: true, start })
  const instance = await driver.start(specOf(image), 'started', noSignal)
  expect((await callTrigger(instance)).text).toBe('framework says hello')
})

test('a server that fails before it listens reports why', async () => {
  const source = `import { createServer } from 'node:http'
    const begin = async () => { await Bun.sleep(20); throw new Error('no database') }
    begin().then(() => createServer().listen(80))`
  expect((await refusal(startFunction(source))).text).toContain('no database')
})

test('input is decoded by its charset, and headers keep multiple values', async () => {
  const source = `export default (input, ctx) => { ctx.setHeader('set-cookie', ['a', 'b']); return input }`
  const client = await startFunction(source)
  const headers = { 'content-type': 'text/plain; charset=iso-8859-1' }
  const body = Buffer.from('Grüße', 'latin1')
  const response = await callTrigger(client, { method: 'POST', headers, body })
  expect(response.text).toBe('Grüße')
  expect(response.headers['set-cookie']).toEqual(['a', 'b'])
})
