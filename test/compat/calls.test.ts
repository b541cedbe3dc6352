/** Calls under /r/, their records, and what is counted of them, on the compiled binary. */

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { clientOf, iron, ok, refusal, runBinary, signed } from './client.ts'

const source = `export default { async fetch(request) {
  const body = await request.text()
  console.error('got ' + body)
  if (body === 'die') process.exit(1)
  if (body === 'hang') await Bun.sleep(60_000)
  const text = [request.method, body, request.headers.get('fnd-params')].filter(Boolean).join(' ')
  return new Response(text, { status: Number(body) || 200, headers: { 'x-both': 'fn' } })
} }`

let fnd: Fnd
let image: string
const ask = clientOf(() => fnd)
const post = (path: string, body = '') => fetch(fnd.url + path, { method: 'POST', body })

async function create(app: string, fields: object, dialect = {}): Promise<void> {
  const route = { image, path: '/x', ...fields }
  expect(await ask(`POST /v1/apps/${app}/routes`, { route }, dialect)).toMatchObject({
    status: 200,
  })
}

beforeAll(async () => {
  fnd = await Fnd.start({ FND_LOG_METRICS: '1', FND_LOG_FORMAT: 'auto' })
  image = await fnd.upload({ source })
  const headers = { 'X-Both': ['a', 'b'], 'Content-Type': ['text/csv'], 'Content-Length': ['1'] }
  await create('f', { headers })
  await create('i', { headers }, iron)
})
afterAll(() => fnd[Symbol.asyncDispose]())

test("a response has the function's status, the route's headers, an id and the wait", async () => {
  const response = await post('/r/f/x', '418')
  expect([response.status, await response.text()]).toEqual([418, 'POST 418'])
  expect(response.headers.toJSON()).toMatchObject({
    'x-both': 'fn, a, b',
    'content-type': 'text/csv',
    fn_call_id: expect.stringMatching(/^\w{26}$/),
    'xxx-fxlb-wait': expect.stringMatching(/^[\d.]+ms$/),
  })
  expect((await post('/r/i/x')).headers.get('x-both')).toBe('fn, a')
  expect(await ask('PUT /r/f/x', '202')).toEqual({ status: 202, body: 'PUT 202' })
})

test("paths are normalized, and a 404 has the message of the app's dialect", async () => {
  await create('f', { path: '/' })
  for (const path of ['f', 'f/', 'f?a=/b', 'f/x/', 'f//x', 'f/%78']) {
    expect(await ask(`GET /r/${path}`)).toEqual(ok('GET'))
  }
  expect(await ask('GET /r/none/x')).toEqual(refusal(404, 'App not found'))
  expect(await ask('GET /r/f/x/y')).toEqual(refusal(404, 'Route not found'))
  expect(await ask('GET /r/f/%ff')).toEqual(refusal(404, 'Route not found'))
  expect(await ask('GET /r/i/y')).toEqual(refusal(404, 'Route not found on that application'))
})

test('path parameters', async () => {
  const path = '/u/:id/*rest'
  await create('p', { path })
  expect(await ask('GET /r/p/u/a%20b/c/d')).toEqual(ok('GET id=a%20b&rest=%2Fc%2Fd'))
  expect((await ask(`GET /v1/apps/p/routes${path}`)).body.route.path).toBe(path)
  expect(await ask('POST /v1/apps/p/routes', { route: { image, path: '/u/:other/*all' } })).toEqual(
    refusal(409, 'Route already exists'),
  )
})

test('failures in each dialect', async () => {
  const died = expect.stringContaining('error receiving function response')
  expect(await ask('POST /r/f/x', 'die')).toEqual(refusal(502, died))
  const request_id = expect.any(String)
  expect(await ask('POST /r/i/x', 'die')).toEqual({
    status: 500,
    body: { request_id, error: { message: died } },
  })
  await create('i', { path: '/slow', timeout: 1 })
  const late = await ask('POST /r/i/slow', 'hang')
  expect(late).toEqual({ status: 504, body: { request_id, error: { message: 'Timed out' } } })
  expect((await ask(`GET /v1/apps/i/calls/${late.body.request_id}`)).body.call.status).toBe(
    'timeout',
  )
})

test("an error has the route's headers, and a 404 has no call id", async () => {
  expect((await post('/r/f/x', 'die')).headers.toJSON()).toMatchObject({
    'x-both': 'a, b',
    'content-type': 'application/json; charset=utf-8',
  })
  expect((await post('/r/f/none')).headers.has('fn_call_id')).toBe(false)
})

test('an image that replaces a bundle has the format default', async () => {
  await create('back', {})
  expect(
    (await ask('PUT /v1/apps/back/routes/x', { route: { image: 'sh:1' } })).body.route.format,
  ).toBe('default')
})

test('a path with dot segments is refused, also behind the redirect of routes/', async () => {
  expect(await ask('POST /v1/apps/f/routes/', { route: { image, path: '/a/../b' } })).toEqual(
    refusal(400, 'Path malformed'),
  )
})

test('fnd lb names a port that is in use', async () => {
  const { err } = await runBinary(fnd, ['lb', '--listen', `127.0.0.1:${fnd.port}`])
  expect(err).toContain(`port ${fnd.port} is in use`)
})

test('jwt_key guards every address of the function', async () => {
  await create('j', { jwt_key: 'k' })
  const bare = await post('/r/j/x')
  expect(bare.headers.get('www-authenticate')).toBe('Bearer realm=""')
  expect({ status: bare.status, body: await bare.json() }).toEqual(
    refusal(401, 'no token present in request'),
  )
  expect(await ask('POST /r/j/x', '', signed('other'))).toEqual(
    refusal(401, 'signature is invalid'),
  )
  const { items } = await fnd.api('GET', `/v2/fns?app_id=${await fnd.appId('j')}`)
  for (const path of ['/r/j/x', '/t/j/x', `/invoke/${items[0].id}`]) {
    expect((await post(path)).status).toBe(401)
    expect(await ask(`POST ${path}`, '', signed('k'))).toEqual(ok('POST'))
  }
})

test('records and logs of synchronous and queued calls', async () => {
  await create('c', {})
  await create('c', { path: '/later', type: 'async' })
  const first = (await post('/r/c/x', 'one')).headers.get('fn_call_id')
  const accepted = await ask('POST /r/c/later', 'two')
  expect(accepted).toEqual({ status: 202, body: { call_id: expect.any(String) } })
  const second = accepted.body.call_id
  const get = async (rest: string) => (await ask(`GET /v1/apps/c/calls${rest}`)).body
  await until(async () => (await get(`/${second}`)).call !== undefined)
  const now = expect.stringMatching(/^20/)
  const common = {
    status: 'success',
    app_id: await fnd.appId('c'),
    app_name: 'c',
    created_at: now,
    started_at: now,
    completed_at: now,
  }
  const calls = [
    { ...common, id: second, path: '/later' },
    { ...common, id: first, path: '/x' },
  ]
  expect(await get('')).toEqual({ message: 'Successfully listed calls', next_cursor: '', calls })
  expect(await get(`/${first}`)).toEqual({ message: 'Successfully loaded call', call: calls[1] })
  expect((await get('?per_page=1')).next_cursor).toBe(second)
  expect((await get(`?cursor=${second}`)).calls).toEqual([calls[1]])
  expect((await get('?path=/later')).calls).toEqual([calls[0]])
  expect((await get('?to_time=1')).calls).toEqual([])
  expect((await get('?from_time=9999999999')).calls).toEqual([])
  for (const id of [first, second])
    expect((await ask(`GET /v1/apps/f/calls/${id}`)).status).toBe(404)
  await until(async () => (await get(`/${second}/log`)).log.log.startsWith('got'))
  expect(await get(`/${second}/log`)).toEqual({
    message: 'Successfully loaded log',
    log: { call_id: second, log: 'got two\nPOST two' },
  })
  const log = (accept: string) => ask(`GET /v1/apps/c/calls/${first}/log`, undefined, { accept })
  expect(await log('text/plain')).toEqual(ok('got one\n'))
  expect((await log('image/png')).status).toBe(406)
})

test('a call shows in /stats, /1/lb/stats and the metric lines', async () => {
  await create('m', {})
  await until(async () => (await ask('GET /stats')).body.Running === 0, 'no other call runs')
  const { Complete } = (await ask('GET /stats')).body
  await ask('GET /r/m/x')
  expect(await ask('GET /stats')).toEqual(ok({ Queue: 0, Running: 0, Complete: Complete + 1 }))
  expect((await ask('GET /1/lb/stats')).body.stats).toContainEqual({
    timestamp: expect.any(String),
    tp: 1,
    node: new URL(fnd.url).host,
    func: '/r/m/x',
    wait: expect.any(Number),
  })
  const lines = fnd.logText().match(/(?<=level=info app=m call_id=\w+ ).*/g) ?? []
  const times = ['m.wait_time', 'm.waittime', 'wait_time', 'm.time', 'exec_time']
  expect(lines.map(line => line.replace(/[\d.]+ms$/, 'T'))).toEqual([
    'name=run.m.requests type=count value=1',
    'name=run.m.succeeded type=count value=1',
    ...times.map(name => `name=run.${name} type=time value=T`),
  ])
})

test('a second node is listed at /1/lb/nodes, and knows the calls of the first', async () => {
  // The shared server must not be left with a member that is down.
  await using first = await Fnd.start()
  const askFirst = clientOf(() => first)
  await first.upload({ source })
  const { token, address } = await first.api('POST', '/fnd/v1/token', {})
  await using other = await Fnd.start({ FND_JOIN: address, FND_JOIN_TOKEN: token })
  const [own, node] = [new URL(first.url).host, new URL(other.url).host]
  const nodes = async () => (await askFirst('GET /1/lb/nodes')).body.nodes
  await until(async () => (await nodes())[node] === 'online')
  await other.api('PUT', '/v1/apps/two/routes/x', { route: { image } })
  const id = (await fetch(`${first.url}/r/two/x`, { method: 'POST' })).headers.get('fn_call_id')
  expect((await other.api('GET', `/v1/apps/two/calls/${id}`)).call.status).toBe('success')
  expect(await askFirst('DELETE /1/lb/nodes', { node })).toEqual(ok({ msg: 'node deleted' }))
  expect(await nodes()).toEqual({ [own]: 'online' })
  expect(await askFirst('PUT /1/lb/nodes', { node })).toEqual(ok({ msg: 'node added' }))
  expect(Object.keys(await nodes())).toEqual([own, node])
  expect(await askFirst('PUT /1/lb/nodes', { node: 'stranger:1' })).toEqual({
    status: 400,
    body: { msg: expect.stringContaining('--join') },
  })
  expect((await fetch(`${first.url}/1/lb/nodes`)).status).toBe(401)
  expect((await askFirst('POST /1/lb/nodes')).status).toBe(405)
})

test('metric lines as JSON, also for a call that finds no free slot', async () => {
  await using small = await Fnd.start({ FND_LOG_METRICS: '1', FND_MAX_WAITING_PER_FN: '1' })
  const settings = { concurrency: 1, 'max-instances': 1 }
  await small.deploy('x', { source }, { settings, timeout: 1 })
  const call = () => fetch(`${small.url}/r/e2e/x`, { method: 'POST', body: 'hang' })
  const answers = await Promise.all([call(), call(), call(), call()])
  expect(answers.find(({ status }) => status === 503)?.headers.get('retry-after')).toBe('15')
  for (const name of ['queue.full', 'run.e2e.timeout', 'run.e2e.error']) {
    expect(small.logText()).toContain(`"name":"${name}","type":"count","value":1}`)
  }
  expect(small.logText()).toMatch(/"name":"run.exec_time","type":"time","value":\d{9,}}/)
})
