/** `fnd lb` as the compiled binary, in front of plain HTTP servers. */

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { existsSync, symlinkSync } from 'node:fs'
import { binary, Fnd, header, raw } from '../e2e/fnd.ts'
import { freePort } from '../launcher.ts'
import { until } from '../until.ts'
import { clientOf, ok, refusal } from './client.ts'

class Plain {
  health = { status: 200, version: '0.3.500' }
  wait = '0s'
  handle: ((request: Request) => Response | Promise<Response>) | undefined
  server: Bun.Server<undefined>
  readonly port: number
  readonly node: string

  constructor(port: number) {
    this.server = this.listen(port)
    this.port = port
    this.node = `127.0.0.1:${port}`
  }

  listen(port: number): Bun.Server<undefined> {
    const fetch = (request: Request) => {
      if (request.url.endsWith('/version')) return Response.json(this.health, this.health)
      const headers = { 'Xxx-Fxlb-Wait': this.wait }
      return this.handle?.(request) ?? new Response(this.node, { headers })
    }
    return Bun.serve({ hostname: '127.0.0.1', port, fetch })
  }
}

let lb: Fnd
let a: Plain
let b: Plain
let c: Plain
const token = 'the-token'
const ask = clientOf(() => ({ url: lb.url, token }))
const nodes = async () => (await ask('GET /1/lb/nodes')).body.nodes
const becomes = ({ node }: Plain, state: string) =>
  until(async () => (await nodes())[node] === state)

beforeEach(async () => {
  lb = new Fnd({ FND_TOKEN: token })
  a = new Plain(await freePort())
  b = new Plain(await freePort())
  c = new Plain(await freePort())
})
afterEach(async () => {
  await lb[Symbol.asyncDispose]()
  for (const { server } of [a, b, c]) void server.stop(true)
})

function start(behind: readonly { node: string }[], ...flags: string[]): Promise<void> {
  const list = behind.map(one => one.node).join()
  return lb.start(binary, ['lb', '--listen', '127.0.0.1:0', '-nodes', list, ...flags])
}

/** Returns which server responds to each of 60 paths. */
async function homes(): Promise<string[]> {
  const found: string[] = []
  for (let n = 0; n < 60; n++) found.push((await ask(`POST /r/app/f${n}`, 'body')).body)
  return found
}

test('a dead server and one that responds 503 go offline, and come back', async () => {
  await start([a, b, c], '-hc-interval=0.05')
  const before = await homes()
  expect(new Set(before)).toEqual(new Set([a.node, b.node, c.node]))
  await a.server.stop(true)
  await becomes(a, 'offline')
  const survivor = expect.stringMatching(new RegExp(`${b.node}|${c.node}`))
  expect(await homes()).toEqual(before.map(node => (node === a.node ? survivor : node)))
  b.health.status = 503
  await becomes(b, 'offline')
  expect(new Set(await homes())).toEqual(new Set([c.node]))
  c.health.version = '0.0.234'
  await becomes(c, 'offline')
  expect(await ask('GET /r/app/f')).toEqual(refusal(503, 'No healthy node could be reached'))
  a.server = a.listen(a.port)
  b.health = c.health = a.health
  for (const one of [a, b, c]) await becomes(one, 'online')
  expect(await homes()).toEqual(before)
  expect(existsSync(lb.dataDir)).toBe(false)
})

test('a refused connection is retried on another server, a delivered request is not', async () => {
  await start([a, b, c], '--hc-interval', '1000')
  await a.server.stop(true)
  expect(new Set(await homes())).toEqual(new Set([b.node, c.node]))
  expect((await nodes())[a.node]).toBe('offline')
  for (const [one, method] of [
    [b, 'GET'],
    [c, 'POST'],
  ] as const) {
    one.handle = () => {
      void one.server.stop(true)
      return new Promise(() => {})
    }
    expect((await ask(`${method} /v1/apps`)).status).toBe(502)
  }
})

test('a slow function spills over; administration stays on the first server', async () => {
  await start([a, b])
  const home = (await ask('GET /r/app/f')).body
  const [slow, other] = home === a.node ? [a, b] : [b, a]
  slow.wait = '1m2.5s'
  await ask('GET /r/app/f')
  expect(await ask('GET /r/app/f')).toEqual(ok(other.node))
  for (let n = 0; n < 10; n++) expect(await ask(`GET /v2/apps/${n}`)).toEqual(ok(a.node))
})

test('many calls at once spread over the servers, and SIGTERM lets them finish', async () => {
  await start([a, b, c])
  const gate = Promise.withResolvers<void>()
  const arrived: string[] = []
  for (const one of [a, b, c]) {
    one.handle = () => {
      arrived.push(one.node)
      return gate.promise.then(() => new Response('done'))
    }
  }
  const calls = Array.from({ length: 30 }, () => ask('GET /r/app/f'))
  await until(() => arrived.length === 30)
  expect(new Set(arrived).size).toBe(3)
  const stopped = lb.stop()
  await until(() => lb.logText().includes('stopping'))
  gate.resolve()
  expect(await Promise.all(calls)).toEqual(Array(30).fill(ok('done')))
  expect(await stopped).toBe(0)
})

test('--shutdown-timeout limits the drain', async () => {
  await start([a], '--shutdown-timeout', '0.1')
  const arrived = Promise.withResolvers<void>()
  a.handle = () => new Promise(() => arrived.resolve())
  const call = ask('GET /r/app/f').catch(() => 'cut')
  await arrived.promise
  expect([await lb.stop('SIGQUIT'), await call]).toEqual([0, 'cut'])
})

test('the forwarding headers of a trusted proxy are passed on', async () => {
  await lb[Symbol.asyncDispose]()
  lb = new Fnd({ FND_TOKEN: token, FND_TRUSTED_PROXIES: '127.0.0.1' })
  await start([a])
  a.handle = ({ headers }) => new Response(headers.get('x-forwarded-for'))
  const response = await fetch(lb.url, { headers: { 'x-forwarded-for': '192.0.2.1' } })
  expect(await response.text()).toBe('192.0.2.1, 127.0.0.1')
})

test('requests and responses pass unchanged, except for forwarding headers', async () => {
  await start([a])
  let seen = {}
  const packed = Buffer.from(Bun.gzipSync('text'))
  a.handle = ({ url, headers }) => {
    seen = { url, ...headers.toJSON(), connection: undefined }
    return new Response(packed, {
      status: 302,
      headers: [
        ['location', '/x'],
        ['content-encoding', 'gzip'],
        ['set-cookie', 'a=1'],
        ['set-cookie', 'b=2'],
      ],
    })
  }
  const head = 'Host: fn.test\r\nConnection: close, x-hop\r\nX-Hop: 1\r\nX-Forwarded-For: 192.0.2.1'
  const reply = await raw(lb.port, `GET /r/a%2Fb?q=1 HTTP/1.1\r\n${head}\r\n\r\n`)
  expect(seen).toEqual({
    url: 'http://fn.test/r/a%2Fb?q=1',
    host: 'fn.test',
    'x-forwarded-for': '127.0.0.1',
  })
  expect(reply).toMatchObject({ status: 302, body: packed.toString('latin1') })
  expect(reply.headers.filter(([name]) => name === 'set-cookie')).toHaveLength(2)
  const bodiless = await raw(lb.port, `HEAD /r/a HTTP/1.1\r\n${head}\r\n\r\n`)
  expect(header(bodiless, 'content-length')).toBe(String(packed.length))
  a.handle = async request =>
    new Response(request.headers.get('content-length') + (await request.text()))
  const large = 'x'.repeat(3_000_000)
  expect((await ask('POST /r/a', large)).body === `3000000${large}`).toBe(true)
})

test('the management API', async () => {
  await start([])
  expect(await ask('GET /1/lb/stats')).toEqual(ok({ stats: null }))
  for (const body of [{ node: a.node }, { Node: a.node }]) {
    expect(await ask('PUT /1/lb/nodes', body)).toEqual(ok({ msg: 'node added' }))
  }
  expect(await ask('GET /1/lb/nodes')).toEqual(ok({ nodes: { [a.node]: 'online' } }))
  a.wait = '250ms'
  await ask('GET /r/app/f?x=1')
  const stats = [
    { timestamp: expect.any(String), tp: 1, node: a.node, func: '/r/app/f', wait: 0.25 },
  ]
  for (const _ of [1, 2]) expect(await ask('GET /1/lb/stats')).toEqual(ok({ stats }))
  for (const _ of [1, 2]) {
    expect(await ask('DELETE /1/lb/nodes', { node: a.node })).toEqual(ok({ msg: 'node deleted' }))
  }
  expect(await nodes()).toEqual({})
  const refused = (status: number) => ({ status, body: { msg: expect.any(String) } })
  for (const body of ['', '{', {}, { node: '' }, { node: 'a/b' }, { node: 'a:99999' }]) {
    expect(await ask('PUT /1/lb/nodes', body)).toEqual(refused(400))
  }
  for (const path of ['nodes', 'stats', 'dash']) {
    expect(await ask(`POST /1/lb/${path}`)).toEqual(refused(405))
    expect(
      await ask(`GET /1/lb/${path}`, undefined, { authorization: `Basic ${btoa('a:b')}` }),
    ).toEqual(refused(401))
  }
  const page = await ask('GET /1/lb/dash', undefined, {
    authorization: `Basic ${btoa(`a:${token}`)}`,
  })
  expect(page.body).toContain('wait time (seconds)')
  expect(page.body).not.toMatch(/https?:|src=|href=/)
})

test('with --mgmt-listen the public port has no management', async () => {
  await start([a], '--mgmt-listen', '127.0.0.1:0', '--no-auth', '--hc-path', '/up', '-db', 'k8s')
  const url = /"management":"(.*?)"/.exec(lb.logText())?.[1] ?? ''
  const manage = clientOf(() => ({ url, token: 'none' }))
  expect(await ask('GET /1/lb/nodes')).toEqual(ok(a.node))
  expect(await manage('GET /1/lb/nodes')).toEqual(ok({ nodes: { [a.node]: 'online' } }))
  expect(await manage('GET /r/app/f')).toEqual({ status: 404, body: { msg: 'unknown command' } })
  expect(lb.logText()).toContain('--db of fnlb has no effect')
})

test('an fnd node can be balanced together with an Fn server', async () => {
  await using fnd = await Fnd.start()
  const image = await fnd.upload({ source: "export default { fetch: () => new Response('fnd') }" })
  await fnd.api('POST', '/v1/apps/app/routes', { route: { path: '/:name', image } })
  await start([a, { node: new URL(fnd.url).host }])
  expect(new Set(await homes())).toEqual(new Set([a.node, 'fnd']))
})

test.each([
  [['--nodes', 'http://a'], 'is not host:port'],
  [['--hc-interval', '0'], 'Expected a duration from'],
  [['--no-auth', '--mgmt-listen', ':0'], 'loopback only'],
])('%j is refused', async (flags, message) => {
  await expect(start([], ...flags)).rejects.toThrow(message)
})

test('a link with the name fnlb takes the arguments of the old program', async () => {
  await using linked = new Fnd()
  const link = `${linked.dir}/fnlb`
  symlinkSync(binary, link)
  await linked.start(link, ['--listen', '127.0.0.1:0', '--nodes', a.node])
  await until(async () => (await (await fetch(`${linked.url}/r/app/fn`)).text()) === a.node)
})
