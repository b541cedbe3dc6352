/** Apps and routes of API v1 in both dialects, on the compiled binary. */
import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { Fnd } from '../e2e/fnd.ts'
import { clientOf, goClient, iron, ok, refusal, runBinary, signed, zeroTime } from './client.ts'

let fnd: Fnd
const ask = clientOf(() => fnd)
const askFn = clientOf(() => fnd, { 'fnd-dialect': 'fn' })
const askIron = clientOf(() => fnd, iron)
const askGo = clientOf(() => fnd, goClient)
const route = (fields: object = {}) => ({ route: { path: '/new', image: 'img', ...fields } })
const time = expect.stringMatching(/^20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/)
const id = expect.stringMatching(/^\w{26}$/)

beforeAll(async () => {
  fnd = await Fnd.start({ FND_SPARE_WORKERS: '0' })
  await fnd.api('POST', '/v1/apps/a/routes', route({ path: '/old' }))
})
afterAll(() => fnd[Symbol.asyncDispose]())

describe('rejected requests', () => {
  const create = 'POST /v1/apps/a/routes'
  const patch = 'PATCH /v1/apps/a/routes/old'
  const timeouts =
    'timeout value is out of range. Sync should be between 0 and 120, async should be between 0 and 3600'
  type Row = [line: string, body: unknown, status: number, message: unknown]
  const both: Row[] = [
    ['POST /v1/apps', '', 400, 'Invalid JSON'],
    ['POST /v1/apps', { app: [] }, 400, 'Invalid JSON'],
    ['POST /v1/apps', { app: { name: { toString: 1 } } }, 400, 'Invalid JSON'],
    ['POST /v1/apps', { app: { name: 'x', config: { 'a\nb': 1 } } }, 400, 'Invalid JSON'],
    ['POST /v1/apps', { app: { name: 'x', created_at: 'noon' } }, 400, 'Invalid JSON'],
    ['POST /v1/apps', { name: 'x' }, 400, 'Missing new application'],
    [
      'POST /v1/apps',
      { app: { name: 'x'.repeat(31) } },
      400,
      'App name must be 30 characters or less',
    ],
    ['POST /v1/apps', { app: {} }, 400, 'Missing app name'],
    ['POST /v1/apps', { app: { name: 'a&b' } }, 400, 'Invalid app name'],
    ['POST /v1/apps', { App: { Name: 'a', config: null } }, 409, 'App already exists'],
    ['GET /v1/apps/none', undefined, 404, 'App not found'],
    ['GET /v1/apps/%ff', undefined, 404, 'App not found'],
    ['PATCH /v1/apps/none', { app: {} }, 404, 'App not found'],
    ['PATCH /v1/apps/a', '', 400, 'Invalid JSON'],
    ['DELETE /v1/apps/none', undefined, 404, 'App not found'],
    ['PUT /v1/apps/a', {}, 405, 'Method not allowed: PUT /v1/apps/a'],
    ['GET /v1/apps//routes', undefined, 400, 'Missing app name'],
    ['GET /v1/apps?cursor=*', undefined, 400, 'Invalid cursor'],
    [create, '', 400, 'Invalid JSON'],
    [create, route({ memory: -1 }), 400, 'Invalid JSON'],
    [create, route({ headers: { A: 'b' } }), 400, 'Invalid JSON'],
    [create, route({ headers: { A: ['b\r\n'] } }), 400, expect.stringContaining('one-line')],
    [create, { path: '/x' }, 400, 'Missing new route'],
    [create, { route: {} }, 400, 'Missing route Path'],
    [create, route({ image: '' }), 400, 'Missing route Image'],
    [create, route({ path: '/a:b' }), 400, 'Dynamic URL is not allowed'],
    [create, route({ path: '/%zz' }), 400, 'Path malformed'],
    [create, route({ type: 'x' }), 400, 'Invalid route Type'],
    [create, route({ format: 'x' }), 400, 'Invalid route Format'],
    [create, route({ path: '/old' }), 409, 'Route already exists'],
    ['POST /v1/apps/$/routes', route(), 400, 'Invalid app name'],
    [patch, {}, 400, 'Missing new route'],
    [patch, { route: { type: 'x' } }, 400, 'Invalid route Type'],
    [
      patch,
      { route: { memory: 1e14 } },
      400,
      'memory value is out of range. It should be between 0 and 8192',
    ],
    ['PATCH /v1/apps/a/routes/none', { route: {} }, 404, 'Route not found'],
    ['GET /v1/apps/a/routes/none', undefined, 404, 'Route not found'],
    ['DELETE /v1/apps/a/routes/none', undefined, 404, 'Route not found'],
  ]
  const ofFn: Row[] = [
    ['PATCH /v1/apps/a', { app: { name: 'b' } }, 409, 'Could not update - name is immutable'],
    ['GET /v1/apps/none/routes', undefined, 404, 'App not found'],
    ['PATCH /v1/apps/none/routes/x', { route: {} }, 404, 'App not found'],
    ['PUT /v1/apps/a/routes/x', { route: {} }, 400, 'Missing route Image'],
    ['PUT /v1/apps/a/routes/x', route({ path: 'x' }), 409, 'Could not update - path is immutable'],
    [patch, route(), 409, 'Could not update - path is immutable'],
    [create, route({ path: 'x' }), 400, 'Invalid route path format'],
    [create, route({ path: '/:x' }), 400, 'Dynamic URL is not allowed'],
    [create, route({ timeout: 121 }), 400, timeouts],
    [create, route({ timeout: 3601, type: 'async' }), 400, timeouts],
    [
      create,
      route({ idle_timeout: 3601 }),
      400,
      'idle_timeout value is out of range. It should be between 0 and 3600',
    ],
    [create, route({ cpus: '-1' }), 400, expect.stringMatching(/^Cpus is invalid/)],
    [create, route({ annotations: { 'a b': 1 } }), 400, expect.stringMatching(/^Invalid annot/)],
    ['GET /v1/apps/none/calls', undefined, 404, 'App not found'],
    ['GET /v1/apps/a/calls?from_time=x', undefined, 400, 'from_time is not an epoch time'],
    ['GET /v1/apps/a/calls?to_time=x', undefined, 400, 'to_time is not an epoch time'],
    ['GET /v1/apps/a/calls/x', undefined, 404, 'Call not found'],
    ['GET /v1/apps/a/calls/x/log', undefined, 404, 'Call log not found'],
  ]
  const ofIron: Row[] = [
    ['PATCH /v1/apps/a', { app: { name: 'b' } }, 400, 'Could not update app - name is immutable'],
    ['DELETE /v1/apps/a', undefined, 400, 'Cannot remove apps with routes'],
    ['DELETE /v1/apps/none/routes/x', undefined, 404, 'Route not found'],
    [patch, route(), 400, 'Could not update route - path is immutable'],
    [create, route({ path: 'x' }), 400, 'Invalid Path format'],
    [create, route({ path: '/*a/b' }), 400, expect.stringMatching(/^Invalid Path format: /)],
    [create, route({ format: 'json' }), 400, 'Invalid route Format'],
    [create, route({ timeout: -1 }), 400, 'Negative timeout'],
    [create, route({ timeout: 86_401 }), 400, expect.stringContaining('between 1 and 86400')],
    [create, route({ idle_timeout: -1 }), 400, 'Negative idle timeout'],
    [create, route({ max_concurrency: -1 }), 400, 'Negative MaxConcurrency'],
  ]
  test.each([...both, ...ofFn])('Fn: %s %j', async (line, body, status, message) => {
    expect(await askFn(line, body)).toEqual(refusal(status, message))
  })
  test.each([...both, ...ofIron])('Iron: %s %j', async (line, body, status, message) => {
    expect(await askIron(line, body)).toEqual(refusal(status, message))
  })
})

test("the lifecycle of an app and a route, with the requests of Fn's command line", async () => {
  const zero = { created_at: zeroTime, updated_at: zeroTime }
  const annotations = { 'fnd.io/allow-host': 'all', 'fnd.io/isolated': true }
  const app = { id, name: 'f', annotations, created_at: time, updated_at: time }
  expect(await askGo('POST /v1/apps', { app: { name: 'f', config: { A: '1' }, ...zero } })).toEqual(
    ok({ message: 'App successfully created', app: { ...app, config: { A: '1' } } }),
  )
  expect(await askGo('PATCH /v1/apps/f', { app: { config: { A: '' }, ...zero } })).toEqual(
    ok({ message: 'AppName successfully updated', app }),
  )
  expect(await askGo('GET /v1/apps/f/')).toEqual(ok({ message: 'Successfully loaded app', app }))
  const made = {
    app_id: id,
    app_name: 'f',
    path: '/x/y',
    image: 'img',
    memory: 128,
    cpus: '',
    type: 'sync',
    format: 'default',
    timeout: 30,
    idle_timeout: 30,
    tmpfs_size: 0,
    created_at: time,
    updated_at: time,
  }
  const put = (fields: object) =>
    askGo('PUT /v1/apps/f/routes/x/y', { route: { ...fields, ...zero } })
  expect(await put({ image: 'img' })).toEqual(
    ok({ message: 'Route successfully created', route: made }),
  )
  for (const path of ['x/y', '/x/y', '%2Fx%2Fy', 'x/y/']) {
    expect(await askGo(`GET /v1/apps/f/routes/${path}`)).toEqual(
      ok({ message: 'Successfully loaded route', route: made }),
    )
  }
  await put({ headers: { A: ['1'], B: ['2'] }, config: { K: 'v', L: 'w' }, cpus: '0.1' })
  const changes = { type: 'async', timeout: 3600, format: 'json', tmpfs_size: 5 }
  expect(await put({ ...changes, headers: { A: ['3'], b: [] }, config: { L: '' } })).toEqual(
    ok({
      message: 'Route successfully updated',
      route: { ...made, ...changes, cpus: '100m', headers: { A: ['3'] }, config: { K: 'v' } },
    }),
  )
  expect((await put({ type: 'sync' })).status).toBe(400)
  expect((await put({ type: 'sync', timeout: 5 })).body.route.type).toBe('sync')
  expect(await askGo('DELETE /v1/apps/f')).toEqual(ok({ message: 'App deleted' }))
})

test("the same with the requests of IronFunctions' command line", async () => {
  const askCli = clientOf(() => fnd, { ...goClient, ...signed(fnd.token, { lifeS: 3600 }) })
  expect(await askCli('POST /v1/apps', { app: { name: 'i' } })).toEqual(
    ok({ message: 'App successfully created', app: { name: 'i', config: null } }),
  )
  const app = { name: 'i', config: { A: '1' } }
  expect(await askCli('PATCH /v1/apps/i', { app })).toEqual(
    ok({ message: 'App successfully updated', app }),
  )
  const made = {
    app_name: 'i',
    path: '/new',
    image: 'iron',
    memory: 128,
    headers: {},
    type: 'sync',
    format: 'default',
    max_concurrency: 1,
    timeout: 30,
    idle_timeout: 30,
    config: {},
    jwt_key: '',
  }
  expect(await askCli('POST /v1/apps/i/routes', route({ image: 'iron' }))).toEqual(
    ok({ message: 'Route successfully created', route: made }),
  )
  const listed = ok({ message: 'Sucessfully listed routes', routes: [made] })
  expect(await askCli('GET /v1/apps/i/routes')).toEqual(listed)
  expect(await askCli('GET /v1/routes?image=iron')).toEqual(listed)
  const patch = async (route: object) =>
    (await askCli('PATCH /v1/apps/i/routes/new', { route })).body.route
  await patch({ headers: { A: ['1'] }, jwt_key: 'k', timeout: 7200 })
  const changed = await patch({ headers: { A: ['2'] } })
  expect(changed).toEqual({ ...made, headers: { A: ['1', '2'] }, jwt_key: 'k', timeout: 7200 })
  expect(await patch({ ...changed, path: '' })).toEqual(changed)
  expect((await askCli('DELETE /v1/apps/i')).status).toBe(400)
  expect(await askCli('DELETE /v1/apps/i/routes/new')).toEqual(ok({ message: 'Route deleted' }))
  expect(await askCli('DELETE /v1/apps/i')).toEqual(ok({ message: 'App deleted' }))
  expect((await askIron('GET /v1/apps/i/routes')).body.routes).toEqual([])
})

test('routes created concurrently share their new app; only Fn gets paginated lists', async () => {
  const paths = Array.from({ length: 32 }, (_, index) => `/r${10 + index}`)
  await Promise.all(paths.map(path => fnd.api('POST', '/v1/apps/p/routes', route({ path }))))
  const page = async (query: string, client = ask) => {
    const { body } = await client(`GET /v1/apps/p/routes${query}`)
    return [body.routes.map((one: { path: string }) => one.path), body.next_cursor]
  }
  expect(await page('')).toEqual([paths.slice(0, 30), 'L3IzOQ'])
  expect(await page('?cursor=L3IzOQ')).toEqual([['/r40', '/r41'], ''])
  expect(await page('?cursor=L3IzOQ&per_page=2')).toEqual([['/r40', '/r41'], 'L3I0MQ'])
  expect(await page('?cursor=L3I0MQ')).toEqual([[], ''])
  expect(await page('?image=other')).toEqual([[], ''])
  expect(await page('', askIron)).toEqual([paths, undefined])
  expect(await page('', askGo)).toEqual([paths, ''])
  expect((await ask('GET /v1/apps?per_page=1')).body).toMatchObject({
    message: 'Successfully listed applications',
    next_cursor: 'YQ',
    apps: [{ name: 'a' }],
  })
})

test.each([
  ['curl/8', 'token', {}, 'fn'],
  ['curl/8', 'token', { max_concurrency: 2 }, 'iron'],
  ['go-resty v0.10', 'JWT', {}, 'iron'],
  ['Swagger-Codegen/0.1.29/go', 'JWT', {}, 'iron'],
  ['Go-http-client/1.1', 'JWT', {}, 'iron'],
  ['Go-http-client/1.1', 'JWT', { format: 'json' }, 'fn'],
  ['Go-http-client/1.1', 'token', {}, 'fn'],
])('%s with a %s and %j speaks %s', async (agent, credential, fields, dialect) => {
  const headers = { 'user-agent': agent, ...(credential === 'JWT' && signed(fnd.token)) }
  const { body } = await askGo('POST /v1/apps/guess/routes', route(fields), headers)
  await askFn('DELETE /v1/apps/guess')
  expect('app_id' in body.route ? 'fn' : 'iron').toBe(dialect)
})

test("an existing app's dialect wins over what the client suggests", async () => {
  await askFn('POST /v1/apps/of-fn/routes', route({ path: '/first' }))
  await askIron('POST /v1/apps', { app: { name: 'of-iron' } })
  const inFn = await askGo('POST /v1/apps/of-fn/routes', route(), signed(fnd.token))
  const inIron = await askGo('POST /v1/apps/of-iron/routes', route())
  expect(['app_id' in inFn.body.route, 'app_id' in inIron.body.route]).toEqual([true, false])
})

test("Fn 0.3's syslog scheme tls is accepted", async () => {
  const { body } = await ask('POST /v1/apps', { app: { name: 't', syslog_url: 'tls://localhost' } })
  expect(body.app.syslog_url).toBe('tcp+tls://localhost')
})

test('the route / is addressed with and without its slash', async () => {
  const put = await ask('PUT /v1/apps/root/routes', route({ path: '/' }))
  expect(put.body.route.path).toBe('/')
  expect((await ask('GET /v1/apps/root/routes/')).body.route).toEqual(put.body.route)
  expect(await ask('DELETE /v1/apps/root/routes')).toEqual(ok({ message: 'Route deleted' }))
})

test('a route can have the full 100 annotations', async () => {
  const annotations = Object.fromEntries(Array.from({ length: 100 }, (_, n) => [`k${n}`, [n]]))
  const put = (annotations: object) => ask('PUT /v1/apps/n/routes/new', route({ annotations }))
  expect((await put(annotations)).body.route.annotations).toEqual(annotations)
  expect((await put({ more: 1 })).status).toBe(400)
  expect((await put({ more: 1, k0: '' })).status).toBe(200)
})

describe('one store', () => {
  test('a route appears as a function in v2, and survives being written back there', async () => {
    const fields = { path: '/a/b', type: 'async', timeout: 900, headers: { A: ['x'.repeat(900)] } }
    const made = (await ask('POST /v1/apps/s/routes', route(fields))).body.route
    await ask('POST /v1/apps/s/routes', route({ path: '/a-b' }))
    const fns = JSON.parse((await runBinary(fnd, ['fns', 'list', 's', '--json'])).out)
    expect(fns).toMatchObject([{ name: 'a-b' }, { name: 'a-b-2' }])
    const url = `/v2/fns/${fns[0].id}`
    await fnd.api('PUT', url, { ...(await fnd.api('GET', url)), memory: 64 })
    expect((await ask('GET /v1/apps/s/routes/a/b')).body.route).toEqual({
      ...made,
      memory: 64,
      updated_at: time,
    })
  })

  test('a trigger is a route in v1; deleting the last one deletes its function', async () => {
    const fn = await fnd.create('one', 'img', { timeout: 300, settings: { concurrency: 7 } })
    await fnd.api('POST', '/v2/triggers', {
      app_id: fn.appId,
      fn_id: fn.id,
      name: 'two',
      type: 'http',
      source: '/two/',
    })
    const { route } = (await ask('GET /v1/apps/e2e/routes/one')).body
    expect(route.format).toBe('http-stream')
    await fnd.api('PATCH', '/v1/apps/e2e/routes/one', { route: { ...route, image: 'next' } })
    await fnd.api('DELETE', '/v1/apps/e2e/routes/one')
    expect(await fnd.api('GET', `/v2/fns/${fn.id}`)).toMatchObject({
      image: 'next',
      timeout: 300,
      annotations: { 'fnd.io/concurrency': 7 },
    })
    await fnd.api('DELETE', '/v1/apps/e2e/routes/two')
    expect((await ask(`GET /v2/fns/${fn.id}`)).status).toBe(404)
  })
})

const denied = refusal(401, 'Invalid API Authorization token.')

test('every operation requires the admin token, or a JWT signed with it', async () => {
  const { paths } = await fnd.api('GET', '/fnd/openapi.json')
  const lines = Object.keys(paths)
    .filter(path => /^\/(v1|tasks)/.test(path))
    .flatMap(path => Object.keys(paths[path]).map(method => `${method.toUpperCase()} ${path}`))
  expect(lines.length).toBeGreaterThan(14)
  for (const line of lines) expect(await ask(line, undefined, signed(''))).toEqual(denied)
  expect((await ask('GET /v1/apps', undefined, signed(fnd.token))).status).toBe(200)
})

test("a server with IronFunctions' environment", async () => {
  await using old = await Fnd.start({
    JWT_AUTH_KEY: 'k',
    DB_URL: 'postgres://u:hidden@db',
    FND_NO_AUTH: '1',
  })
  const askOld = clientOf(() => ({ url: old.url, token: 'none' }))
  expect(await askOld('GET /v1/apps', undefined, signed('k'))).toEqual(
    ok({ message: 'Successfully listed applications', apps: [] }),
  )
  const faulty = [{ lifeS: -1 }, { fromS: 60 }, { alg: 'none' }].map(how => signed('k', how))
  for (const headers of [{}, signed('other'), ...faulty]) {
    expect(await askOld('GET /v1/apps', undefined, headers)).toEqual(denied)
  }
  expect(await askOld('GET /nothing')).toEqual({ status: 404, body: 'Not Found' })
  expect(await askOld('GET /stats')).toEqual(ok({ Queue: 0, Running: 0, Complete: 0 }))
  expect(old.logText()).toContain('DB_URL has no effect')
  expect(old.logText()).not.toContain('hidden')
})
