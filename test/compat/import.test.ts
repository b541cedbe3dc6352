/** `fnd import` as the compiled binary, against mocks of Fn and IronFunctions. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { parseExact } from '../../src/base/parse/json-text.ts'
import { jwtError } from '../../src/gateway/jwt.ts'
import { Fnd } from '../e2e/fnd.ts'
import { runBinary } from './client.ts'

let fnd: Fnd
beforeAll(async () => {
  fnd = await Fnd.start({ FND_SPARE_WORKERS: '0' })
})
afterAll(() => fnd[Symbol.asyncDispose]())

/** Fn's lists come in pages of one; with `jwtKey` it is IronFunctions, which has no pages. */
function oldServer(lists: Record<string, object[] | null>, jwtKey?: string) {
  const fetch = ({ url, method, headers }: Request) => {
    const { pathname, searchParams } = new URL(url)
    const list = lists[pathname]
    if (list === undefined || method !== 'GET') return Response.json('Not Found', { status: 404 })
    if (jwtKey ? jwtError(headers, jwtKey) : headers.has('authorization')) {
      return Response.json({ error: { message: 'wrong token' } }, { status: 401 })
    }
    const key = pathname.startsWith('/v2') ? 'items' : (pathname.split('/').at(-1) ?? '')
    if (jwtKey) return Response.json({ [key]: list })
    const at = Number(searchParams.get('cursor'))
    return Response.json({
      [key]: list?.slice(at, at + 1),
      next_cursor: list?.[at] ? `${at + 1}` : '',
    })
  }
  return Bun.serve({ hostname: '127.0.0.1', port: 0, fetch })
}

async function run(system: string, from: URL, flags: string[] = [], env = {}) {
  const { code, out, err } = await runBinary(
    fnd,
    ['import', system, '--from', from.href, ...flags],
    env,
  )
  return { code, err, lines: out.split(/\n+/).map(line => line.replace(/ +/g, ' ').trim()) }
}

test('from IronFunctions: a dry run, the copy, a repeat, and changes on both sides', async () => {
  const first = {
    app_name: 'i',
    path: '/a/b',
    image: 'img:1',
    memory: 64,
    type: 'async',
    format: 'http',
    max_concurrency: 3,
    timeout: 900,
    idle_timeout: 5,
    headers: { A: ['1'] },
    config: { K: 'hidden', EMPTY: '' },
    jwt_key: 'key',
  }
  const second = { path: '/a-b', image: 'img:1', idle_timeout: 0, headers: null, config: null }
  const apps = [
    { name: 'i', config: { A: '1' } },
    { name: 'bare', config: null },
  ]
  await using old = oldServer(
    { '/v1/apps': apps, '/v1/apps/i/routes': [first, second], '/v1/apps/bare/routes': null },
    'k',
  )
  const copy = async (...flags: string[]) =>
    (await run('iron', old.url, flags, { JWT_AUTH_KEY: 'k' })).lines
  const copied = async () => (await fnd.api('GET', '/v1/apps/i/routes/a/b')).route
  expect(await run('iron', old.url)).toMatchObject({
    code: 4,
    err: expect.stringContaining('JWT_AUTH_KEY'),
  })
  expect(await copy('--dry-run', '--app', 'i')).toContain('5 created (dry run).')
  expect(await copy()).toContain('6 created.')
  expect(await copied()).toEqual(first)
  expect((await fnd.api('GET', '/v1/apps/i')).app).toEqual(apps[0])
  expect(await copy()).toEqual(['6 unchanged.', ''])

  Object.assign(first, {
    image: 'img:2',
    type: 'sync',
    jwt_key: '',
    config: { K: 'new', EMPTY: '' },
  })
  const image = await fnd.upload({ source: 'export default () => 1' })
  await fnd.api('PATCH', '/v1/apps/i/routes/a-b', { route: { image } })
  await fnd.api('PATCH', '/v1/apps/i', { app: { config: { OWN: '1' } } })
  await fnd.create('own', image, { app: 'i' })
  expect((await copy()).slice(1, -2)).toEqual([
    'unchanged app i config OWN is only in fnd and was kept',
    'updated fn i/a-b image, fnd.io/async, fnd.io/jwt-key, config K',
    'kept fn i/a-b-2 runs code deployed to fnd',
    'kept fn i/own only in fnd',
    'kept trigger i/own only in fnd',
  ])
  expect(await copied()).toEqual(first)
})

test('from an Fn with both APIs: ids are kept, and a rejected object is skipped', async () => {
  const fn = { id: '01CQV4SYDXNG8G00GZJ0000002', name: 'pay', image: 'pay:1', memory: 256 }
  const annotations = { team: ['a'], 'fnproject.io/fn/invokeEndpoint': 'http://old/invoke/x' }
  const apps = [{ id: 'A', name: 'f', annotations: { tier: 1 } }]
  const route = {
    path: '/old',
    image: 'old:1',
    format: 'json',
    cpus: '100m',
    annotations: { n: 1 },
  }
  await using old = oldServer({
    '/v2/apps': apps,
    '/v1/apps': apps,
    '/v2/fns': [
      { id: 'B', name: 'big', image: 'big', memory: 9000 },
      { ...fn, annotations },
    ],
    '/v2/triggers': [{ name: 'web', fn_id: fn.id, type: 'http', source: '/pay' }],
    '/v1/apps/f/routes': [{ path: '/pay', image: 'rival' }, route],
  })
  const { code, lines } = await run('fn', old.url)
  expect(code).toBe(1)
  expect(lines.filter(line => line.startsWith('refused'))).toEqual([
    'refused fn f/big memory value is out of range. It should be between 1 and 8192',
    expect.stringContaining('f/pay the route has the path of trigger web'),
  ])
  expect(await fnd.api('GET', `/v2/fns/${fn.id}`)).toMatchObject({
    ...fn,
    annotations: { team: ['a'] },
  })
  expect((await fnd.api('GET', '/v1/apps/f/routes')).routes).toMatchObject([
    route,
    { path: '/pay', image: 'pay:1' },
  ])
  expect((await run('fn', old.url)).lines).toContain('5 unchanged, 2 refused.')
  expect((await run('fn', old.url, ['--app', 'none'])).code).toBe(5)
  expect((await run('fn', old.url, ['--from-token', 'unwanted'])).code).toBe(4)
})

test('a source that is not an Fn server, or is unreachable', async () => {
  const other = oldServer({})
  const { url } = other
  expect(await run('fn', url)).toMatchObject({
    code: 1,
    err: expect.stringContaining('has no list'),
  })
  await other.stop(true)
  expect((await run('fn', url)).code).toBe(3)
})

test('a field of the wrong type is reported before anything is copied', async () => {
  await using old = oldServer({ '/v1/apps': [{ name: 'sound' }, { name: 'odd', syslog_url: 514 }] })
  expect(await run('fn', old.url)).toMatchObject({
    code: 1,
    err: expect.stringContaining(`a field of "odd" at ${old.url}v1/apps has the wrong type`),
  })
  expect((await fnd.api('GET', '/v2/apps?name=sound')).items).toEqual([])
})

test('colliding paths and lists of syslog URLs are reported on each run', async () => {
  await using old = oldServer({
    '/v1/apps': [{ name: 'twice', syslog_url: 'tcp://127.0.0.1:1, udp://127.0.0.1:2' }],
    '/v1/apps/twice/routes': [
      { path: '/a/', image: 'other' },
      { path: '/a', image: 'exact' },
    ],
  })
  expect((await run('fn', old.url)).lines).toContain('2 refused, 3 created.')
  expect((await run('fn', old.url)).lines).toContain('2 refused, 3 unchanged.')
  expect((await fnd.api('GET', '/v1/apps/twice/routes')).routes).toMatchObject([{ image: 'exact' }])
})

test('triggers that differ only in their methods stay separate on a second run', async () => {
  const methods = ['GET', 'POST']
  using source = oldServer({
    '/v2/apps': [{ id: 'rest', name: 'rest' }],
    '/v2/fns': methods.map(id => ({ id, name: id, image: 'i' })),
    '/v2/triggers': methods.map(id => ({
      name: id,
      fn_id: id,
      type: 'http',
      source: '/items',
      annotations: { 'fnd.io/methods': [id] },
    })),
  })
  const changes = async () =>
    (await run('fn', source.url)).lines.filter(line => line.includes('rest/items'))
  expect(await changes()).toEqual(methods.map(() => expect.stringContaining('created')))
  expect(await changes()).toEqual([])
})

test('a long number in an annotation keeps its digits, also on a second run', async () => {
  const digits = '9007199254740993123'
  const annotations = { account: parseExact(digits) }
  using source = oldServer({ '/v2/apps': [{ id: 'long', name: 'long', annotations }] })
  await run('fn', source.url)
  expect(await (await fnd.request('GET', '/v2/apps?name=long')).text()).toContain(digits)
  expect((await run('fn', source.url)).lines.join()).not.toContain('account')
})
