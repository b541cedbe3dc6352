/** Private functions, rate limits and quotas on one node, by HTTP and by the command line. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { memoryNeedOf } from '../../src/model/memory-quota.ts'
import { openServer, type Server, tarOf, treeOf, uploadTree } from '../api/access/server.ts'
import { Workspace } from '../deploy/workspace.ts'
import { binary, type Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'

setDefaultTimeout(120_000)

let server: Server
let work: Workspace
let caller: string
const [one, two] = [await tarOf('one'), await tarOf('two')]
const detached = { 'fn-invoke-type': 'detached' }
const echo = `export default { fetch: r => Response.json(Object.fromEntries(r.headers)) }`

const settings = (values: object) =>
  Object.fromEntries(Object.entries(values).map(([name, value]) => [`fnd.io/${name}`, value]))
const deploy = (path: string, values: object, more: object = {}, token = server.root) => {
  const [app, name] = path.split('/')
  const body = { app, name, image: one.image, has_trigger: true, annotations: settings(values) }
  return server.send(token, 'POST /fnd/v1/deploys', { ...body, ...more })
}
const statusOf = async (...args: Parameters<Server['send']>) => (await server.send(...args)).status
const as = (token: string) => ({ env: { FND_TOKEN: token } })

beforeAll(async () => {
  server = await openServer({ FND_TRUSTED_PROXIES: '127.0.0.1' })
  work = new Workspace({ url: server.url, token: server.root, client: binary } as Fnd, {
    'echo.ts': echo,
  })
  caller = await server.token('caller', 'invoke', 'shop')
  for (const tar of [one, two]) await server.ok(`PUT /fnd/v1/bundles/${tar.hash}`, tar.bytes)
})
afterAll(async () => {
  work[Symbol.dispose]()
  await server.close()
})

describe('a private function', () => {
  test('needs a token at every URL, also in versions from before it was private', async () => {
    const { fn, version } = (await deploy('shop/pay', {}, { host: 'pay.example' })).body
    await deploy('shop/pay', { private: true }, { image: two.image })
    await server.ok(`PUT /fnd/v1/fns/${fn.id}/traffic`, { shares: { 1: 100 } })
    const stranger = await server.token('stranger', 'invoke', 'other')
    const ways: [string, object?][] = [
      [`POST /invoke/${fn.id}`],
      [`POST /invoke/${fn.id}`, detached],
      [`POST /invoke/${fn.id}/batch`],
      [`POST ${new URL(version.invoke_url).pathname}`],
      ['POST /t/shop/pay'],
      ['POST /t/shop/pay?EIO=4&sid=x'],
      ['POST /r/shop/pay'],
      ['POST /', { host: 'pay.example' }],
    ]
    for (const [line, headers] of ways) {
      const tokens = ['', 'guess', stranger, caller]
      const statuses = await Promise.all(tokens.map(token => statusOf(token, line, {}, headers)))
      expect(
        statuses.map(status => (status < 300 ? 200 : status)),
        line,
      ).toEqual([401, 401, 403, 200])
    }
    const handshake = {
      upgrade: 'websocket',
      connection: 'upgrade',
      'sec-websocket-version': '13',
      'sec-websocket-key': btoa('0123456789abcdef'),
    }
    expect(await statusOf('', 'GET /t/shop/pay', undefined, handshake)).toBe(401)
    const scrape = async (token: string) => (await server.send(token, 'GET /metrics')).text
    await until(async () => (await scrape(server.root)).includes(fn.id))
    for (const token of ['', caller]) expect(await scrape(token)).not.toContain(fn.id)
    expect(await scrape('')).toMatch(/^fn_calls\{.*fn_id="private-/m)
  })

  test('answers a preflight without running, and lets a page read its 401', async () => {
    await deploy('shop/page', { private: true })
    const origin = { origin: 'https://site.example' }
    const asks = {
      'access-control-request-method': 'PUT',
      'access-control-request-headers': 'authorization',
    }
    const { status, headers } = await server.send('', 'OPTIONS /t/shop/page', undefined, {
      ...origin,
      ...asks,
    })
    expect([
      status,
      headers.get('access-control-allow-headers'),
      headers.get('fn-call-id'),
    ]).toEqual([204, 'authorization', null])
    const refused = await server.send('', 'OPTIONS /t/shop/page', undefined, origin)
    expect([refused.status, refused.headers.get('access-control-allow-origin')]).toEqual([401, '*'])
  })

  test('works with the command line, and never sees the token', async () => {
    expect(await work.ok('deploy echo.ts --app shop --private')).toContain('shop/echo is private')
    expect(await work.ok('fns show shop/echo')).toMatch(/access +private/)
    for (const token of [server.root, caller]) {
      const seen = await work.ok('call shop/echo -d x', as(token))
      expect([seen.includes('fn-call-id'), seen.includes(token)]).toEqual([true, false])
    }
    expect(await work.ok('call shop/echo -d x -H Authorization:mine')).toContain('mine')
    expect(await server.audit('actor=caller')).toEqual([])
    expect(await work.fails('call shop/none -d x', as(caller))).toContain('shop/none')
    const basic = { authorization: `Basic ${btoa(`x:${caller}`)}` }
    expect(await server.ok('GET /t/shop/echo', undefined, basic, '')).not.toHaveProperty(
      'authorization',
    )
    const project = { name: 'shop', prune: true, functions: [{ name: 'echo', image: one.image }] }
    await server.ok('POST /fnd/v1/projects', project)
    expect(await statusOf('', 'GET /t/shop/echo')).toBe(401)
    await work.ok('fns update shop/echo --no-private')
    expect(await statusOf('', 'GET /t/shop/echo')).toBe(200)
  })
})

describe('a rate limit', () => {
  const held = { paused: true, async: true }

  test('counts each authorized call, and its refusals are no errors', async () => {
    const { fn } = (await deploy('shop/few', { ...held, private: true, 'rate-limit': '4/h' })).body
    const batch = (calls: number) =>
      server.send(caller, `POST /invoke/${fn.id}/batch`, Buffer.from('{}\n'.repeat(calls)))
    for (let count = 0; count < 5; count++) expect(await statusOf('', 'GET /t/shop/few')).toBe(401)
    expect((await batch(5)).body.message).toContain('at most 4 calls')
    expect((await batch(3)).status).toBe(202)
    expect((await batch(2)).status).toBe(429)
    const last = await server.send(caller, 'GET /t/shop/few')
    const { status, body, headers } = await server.send(caller, `POST /invoke/${fn.id}`)
    expect([last.status, status, body.code]).toEqual([202, 429, 'rate-limited'])
    expect(Math.ceil(Number(headers.get('retry-after')) / 150)).toBe(900 / 150)
    const signed = new URL(last.headers.get('location') ?? '').pathname
    await server.ok(`DELETE ${signed}`)
    expect(await statusOf('', `POST ${signed}/redrive`)).toBe(429)
    expect(await statusOf(server.root, `POST /fnd/v1/calls/${last.body.call_id}/redrive`)).toBe(202)
    const { items } = await server.ok('GET /fnd/v1/top')
    expect(items).toContainEqual(
      expect.objectContaining({ fn_id: fn.id, errors: 0, rate_limited: 9 }),
    )
    const line = 'fnd_rate_limited_total{app="shop",fn="few"} 9'
    await until(async () => (await server.send('', 'GET /metrics')).text.includes(line))
    await deploy('shop/few', { 'rate-limit': '5/h' })
    expect((await batch(5)).status).toBe(202)
  })

  test.each([
    ['address', 'x-forwarded-for', ['2001:db8::1', '192.0.2.9, 2001:db8::2', '2001:db8:1::1']],
    ['header:X-Key', 'x-key', ['a', 'a', 'b']],
    ['token', 'fnd-invoke-key', []],
  ])('by %s gives each caller its own', async (by, name, given) => {
    const isToken = by === 'token'
    await deploy('shop/each', {
      ...held,
      private: isToken,
      'rate-limit': '1/h',
      'rate-limit-by': by,
    })
    const statuses = []
    for (const value of isToken ? [caller, caller, server.root] : given) {
      statuses.push(await statusOf('', 'GET /t/shop/each', undefined, { [name]: value }))
    }
    expect(statuses).toEqual([202, 429, 202])
  })
})

describe('a memory quota', () => {
  const quota = (mb: unknown) => ({ annotations: settings({ 'memory-quota': mb }) })

  /** Creates an app with the function `f`, and a token that may deploy to it. */
  async function createApp(name: string, quotaMb: number) {
    const { id } = await server.ok('POST /v2/apps', { name, ...quota(quotaMb) })
    await deploy(`${name}/f`, {}, { memory: 128 })
    return { appId: id, ci: await server.token(`ci-${name}`, 'deploy', name) }
  }

  test('is for admins to set, change and remove, by any route', async () => {
    const ci = await server.token('ci', 'deploy', 'small')
    expect(await statusOf(ci, 'POST /v2/apps', { name: 'small', ...quota(9) })).toBe(403)
    const appId = (await work.json('apps create small --memory-quota 0.25g')).id
    for (const mb of [512, '', null]) {
      expect(await statusOf(ci, `PUT /v2/apps/${appId}`, quota(mb))).toBe(403)
      expect(await statusOf(ci, 'PATCH /v1/apps/small', { app: quota(mb) })).toBe(403)
    }
    for (const path of [`/v2/apps/${appId}`, '/v1/apps/small']) {
      expect(await statusOf(ci, `DELETE ${path}`)).toBe(403)
    }
    const project = (fields: string) => {
      work.write({ 'p/app.yaml': `name: small\n${fields}functions:\n  f: {code: ../echo.ts}\n` })
      return work.run('deploy p --prune --no-check', as(ci))
    }
    expect((await project('memory_quota: 1g\n')).stderr).toContain('a memory quota needs admin')
    for (const fields of ['memory_quota: 256\n', '']) expect((await project(fields)).code).toBe(0)
    expect(await server.ok(`GET /v2/apps/${appId}`)).toMatchObject(quota(256))
  })

  test('refuses what could never fit, with the fix', async () => {
    const { appId, ci } = await createApp('tight', 256)
    const refusal = async (...args: Parameters<typeof deploy>) =>
      (await deploy(...args)).body.message
    expect(await refusal('tight/g', {}, { memory: 512 })).toContain('--memory-quota 512MiB')
    expect(await refusal('tight/g', { 'min-instances': 2 })).toContain('needs 384 MiB')
    const tree = treeOf({})
    await uploadTree(server, server.root, tree)
    const workers = { image: tree.image, memory: 100 }
    expect(await refusal('tight/w', { processes: 'worker=2' }, workers)).toContain(
      '200 MiB for processes',
    )
    const { fn } = (await deploy('tight/g', {}, { memory: 256 })).body
    expect(await statusOf(server.root, `PUT /v2/apps/${appId}`, quota(128))).toBe(409)
    await deploy('tight/g', {}, { memory: 128 })
    await server.ok(`PUT /v2/apps/${appId}`, quota(128))
    const rollback = [`PUT /fnd/v1/fns/${fn.id}/traffic`, { shares: { 1: 100 } }] as const
    expect((await server.send(ci, ...rollback)).body.code).toBe('quota-too-small')
    const spread = [{ name: 'w', memoryMb: 100, instancesMin: 0, takesCalls: true, processes: 5 }]
    expect([1, 3, 5].map(nodes => memoryNeedOf(spread, nodes).memoryMb)).toEqual([600, 300, 200])
  })

  test('with room for one instance, functions take turns and a redeploy works', async () => {
    const { ci } = await createApp('single', 128)
    await deploy('single/g', {}, { memory: 128 })
    expect(await statusOf('', 'GET /t/single/f')).toBe(200)
    expect((await server.send('', 'GET /t/single/g')).text).toContain('one')
    await deploy('single/g', {}, { image: two.image })
    expect((await server.send('', 'GET /t/single/g')).text).toContain('two')
    expect(await work.ok('apps list', as(ci))).toContain('128 of 128 MiB')
    expect(await work.ok('apps show single')).toContain('128 MiB on node 1')
  })
})
