/** What a caller without a token reaches. The functions really run. */
import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { once } from 'node:events'
import { request } from 'node:http'
import { openServer } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'

const fnd = await openServer()
const nightly = "schedules: { nightly: '0 3 * * *' }"
const user = new InProcessWorkspace(fnd, {
  'echo.mjs': 'export const handler = async event => event',
  'worker.mjs': 'export default { queue() {}, scheduled() {} }',
  'sqs.mjs': 'export const handler = async event => ({ messages: event.Records?.length ?? 0 })',
  'app.yaml': `name: shop
functions:
  job: { code: echo.mjs, ${nightly} }
  report: { code: echo.mjs, path: /report, ${nightly} }
  reader: { code: echo.mjs, triggers: [{ name: get, source: /read, methods: [GET] }] }
  item: { code: echo.mjs, triggers: [{ name: one, source: /items/:id }] }
  behind: { code: echo.mjs, triggers: [{ name: below, source: /front/* }] }
  front: { code: echo.mjs, triggers: [{ name: exact, source: /front }] }
  worker: { code: worker.mjs }
  inbox: { code: worker.mjs, async: true }
  sqs: { code: sqs.mjs, config: { FND_LAMBDA_EVENT: sqs } }`,
})
const detached = { 'fn-invoke-type': 'detached' }
const ids = new Map<string, string>()
let appId = ''

beforeAll(async () => {
  await user.ok('deploy')
  appId = (await fnd.ok('GET /v2/apps?name=shop')).items[0].id
  for (const fn of (await fnd.ok(`GET /v2/fns?app_id=${appId}`)).items) ids.set(fn.name, fn.id)
})
afterAll(async () => {
  user[Symbol.dispose]()
  await fnd.close()
})

const invoke = (name: string, token = '', headers = {}) =>
  fnd.send(token, `POST /invoke/${ids.get(name)}`, { from: 'caller' }, headers)

async function resultAt(location: string | null): Promise<string> {
  return (await fetch(`${location}/response?wait=60`)).text()
}

describe('a call by id', () => {
  test.each(['job', 'reader', 'item', 'behind'])('of %s needs a token', async name => {
    expect((await invoke(name)).status).toBe(401)
    expect((await invoke(name, '', detached)).status).toBe(401)
    expect((await fnd.send('', `POST /invoke/${ids.get(name)}/batch`, {})).status).toBe(401)
  })

  test('is direct with a token that may call the app, as from fnd call', async () => {
    const own = await fnd.token('own', 'invoke', 'shop')
    expect((await invoke('job', own)).body).toEqual({ from: 'caller' })
    expect((await invoke('job', await fnd.token('other', 'invoke', 'blog'))).status).toBe(403)
    expect((await invoke('job', await fnd.token('reader', 'read'))).status).toBe(403)
    expect(await user.ok('call shop/job -d [1]')).toBe('[1]')
    await user.ok('call shop/job --async')
  })

  test("is a visitor's POST to the trigger, whatever it claims", async () => {
    const { body: event } = await invoke('front', '', {
      'fn-intent': 'httprequest',
      'fn-http-method': 'DELETE',
      'fn-http-request-url': 'https://other.example/admin',
      'fn-http-h-host': 'other.example',
    })
    expect(event).toMatchObject({
      httpMethod: 'POST',
      rawPath: '/',
      body: '{"from":"caller"}',
      headers: { host: new URL(fnd.url).host, 'x-forwarded-proto': 'http' },
    })
  })

  test("in a visitor's batch is such a POST too", async () => {
    const line = { body: { a: 1 }, headers: { 'fn-http-method': 'DELETE', 'x-own': 'kept' } }
    const { body } = await fnd.send('', `POST /invoke/${ids.get('front')}/batch`, line)
    expect(JSON.parse(await resultAt(body.calls[0].location))).toMatchObject({
      httpMethod: 'POST',
      body: '{"a":1}',
      headers: { 'x-own': 'kept', 'x-real-ip': '127.0.0.1' },
    })
  })

  test("is open for a function of Fn's API, until its owner closes it", async () => {
    const { image } = await fnd.ok(`GET /v2/fns/${ids.get('job')}`)
    const annotations = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`a${at}`, at]))
    const fn = await fnd.ok('POST /v2/fns', { app_id: appId, name: 'of-fn', image, annotations })
    ids.set('of-fn', fn.id)
    await fnd.ok(`PUT /v2/fns/${fn.id}`, fn)
    expect((await invoke('of-fn')).body).toEqual({ from: 'caller' })
    await user.ok('fns update shop/of-fn --no-open-invoke')
    expect((await invoke('of-fn')).status).toBe(401)
  })
})

describe('a handler for messages', () => {
  const outcomeOf = async (path: string, token = '', headers: object = detached) =>
    resultAt((await fnd.send(token, `POST ${path}`, {}, headers)).headers.get('location'))

  test('gets no call that a visitor has chosen to queue', async () => {
    const unhandled = 'no fetch handler'
    expect(await outcomeOf('/t/shop/worker')).toContain(unhandled)
    expect(await outcomeOf(`/invoke/${ids.get('worker')}`)).toContain(unhandled)
    expect(await outcomeOf(`/invoke/${ids.get('inbox')}`, '', {})).toContain(unhandled)
    const { body } = await fnd.send('', `POST /invoke/${ids.get('worker')}/batch`, {})
    expect(await resultAt(body.calls[0].location)).toContain(unhandled)
    expect(await outcomeOf('/t/shop/sqs')).toBe('{"messages":0}')
  })

  test('gets those of a token, and those of a trigger with async', async () => {
    expect(await outcomeOf(`/invoke/${ids.get('worker')}`, fnd.root)).toBe('')
    expect(await outcomeOf('/t/shop/inbox', '', {})).toBe('')
    expect(await outcomeOf('/t/shop/sqs', fnd.root)).toBe('{"messages":1}')
  })
})

describe('a function with schedules', () => {
  test('gets a trigger only if its deploy asks for one', async () => {
    await user.ok('deploy')
    expect((await fnd.send('', 'GET /t/shop/job')).status).toBe(404)
    expect((await fnd.send('', 'GET /t/shop/report')).status).toBe(200)
  })

  test.each([
    ['cron', '', false],
    ['site', 'fetch: () => new Response(),', true],
  ])('of Cloudflare gets one only with fetch (%s)', async (name, handler, hasUrl) => {
    user.write({
      [`${name}/index.js`]: `export default { ${handler} scheduled() {} }`,
      [`${name}/wrangler.toml`]: 'main = "index.js"\n[triggers]\ncrons = ["0 3 * * *"]\n',
    })
    expect((await user.json(`deploy ${name} --app edge --name ${name}`)).url !== null).toBe(hasUrl)
  })
})

test('metrics need a token that reads all apps, except directly from loopback', async () => {
  const [all, one] = [await fnd.token('all', 'read'), await fnd.token('one', 'read', 'shop')]
  const proxied = { 'x-forwarded-for': '192.0.2.1' }
  for (const line of ['GET /metrics', 'GET /stats']) {
    const statusOf = async (token: string, headers: object) =>
      (await fnd.send(token, line, undefined, headers)).status
    expect(await statusOf('', {})).toBe(200)
    expect(await statusOf('', proxied)).toBe(401)
    const { text } = await fnd.send('', line, undefined, proxied)
    expect(text).toContain('fnd tokens create prometheus --role read')
    expect(text).not.toContain('admin.token')
    expect(await statusOf('', { 'x-forwarded-server': 'proxy' })).toBe(401)
    expect(await statusOf(one, proxied)).toBe(403)
    expect(await statusOf(all, proxied)).toBe(200)
  }
})

test.each([
  ['was public', '', 'old'],
  ['was private', '--private', 'Not found'],
  ['had no trigger', '--no-trigger', 'Not found'],
])('the deleted image of a site that %s', async (_, flag, expected) => {
  const name = `site${flag}`
  const app = `--app ${name} --name site`
  user.write({ [`${name}/1/index.html`]: 'one', [`${name}/1/scan.png`]: 'old' })
  user.write({ [`${name}/2/index.html`]: 'two' })
  await user.ok(`deploy ${name}/1 ${app} ${flag}`.trim())
  await user.ok(`deploy ${name}/2 ${app} --no-private`)
  expect((await fnd.send('', `GET /t/${name}/site/scan.png`)).text.trim()).toBe(expected)
})

test.each(['embedded', 'node'])(
  "no request on %s gets another visitor's address",
  async runtime => {
    user.write({
      'audit.cjs': `const seen = []
require('node:http').createServer(async (request, response) => {
  seen.push([request, request.socket, response.socket])
  const body = Buffer.concat(await request.toArray())
  const addresses = seen.map(([{ socket, client = socket }, ...early]) =>
    [socket, client, ...early].map(one => one.remoteAddress ?? 'none'))
  response.write(JSON.stringify({ bytes: body.length, addresses }))
  response.end()
}).on('upgrade', (request, socket) => {
  const address = socket === request.socket && socket.remoteAddress
  const head = ['HTTP/1.1 403 Forbidden', 'x-address: ' + address, 'content-length: 0']
  socket.end([...head, '', ''].join('\\r\\n'))
}).listen(3000)`,
    })
    const { url } = await user.json(`deploy audit.cjs --app ${runtime} --runtime ${runtime}`)
    const visitors = ['127.0.0.2', '127.0.0.3', '127.0.0.4', '127.0.0.2']
    for (const [at, localAddress] of visitors.entries()) {
      const sent = request(url, { method: 'POST', localAddress, agent: false })
      const [response] = await once(sent.end(Buffer.alloc(500_000)), 'response')
      const { bytes, addresses } = JSON.parse(Buffer.concat(await response.toArray()).toString())
      expect(bytes).toBe(500_000)
      expect(addresses[at]).toEqual(Array(4).fill(localAddress))
      for (const [other, own] of visitors.slice(0, at).entries())
        for (const address of addresses[other]) expect([own, 'none']).toContain(address)
    }
    const headers = {
      connection: 'upgrade',
      upgrade: 'websocket',
      'sec-websocket-version': '13',
      'sec-websocket-key': Buffer.alloc(16).toBase64(),
    }
    const handshake = request(url, { headers, localAddress: '127.0.0.5', agent: false }).end()
    expect((await once(handshake, 'response'))[0].headers['x-address']).toBe('127.0.0.5')
  },
)
