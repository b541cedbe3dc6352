/** A token for one app cannot take a name by which clients reach the server. */
import { beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { serverOfFile, treeOf, uploadTree } from './server.ts'

setDefaultTimeout(120_000)

const server = await serverOfFile({ FND_DOMAIN: 'apps.example' })
let ci: string
let fn: { id: string; app_id: string }
let trigger: { id: string }
const code = { name: 'f', image: 'ada/f' }
const deployBody = { app: 'shop', ...code, has_trigger: true }
const ownHosts = ['www.shop.example', '*.shop.test']

const deploy = (token: string, fields: object, headers = {}) =>
  server.send(token, 'POST /fnd/v1/deploys', { ...deployBody, ...fields }, headers)
const tokenWith = (name: string, fields: object) =>
  server.send(server.root, 'POST /fnd/v1/tokens', { name, role: 'deploy', app: 'shop', ...fields })

beforeAll(async () => {
  ci = await server.token('ci', 'deploy', 'shop')
  ;({ fn, trigger } = (await deploy(server.root, { host: ownHosts })).body)
})

test.each(['fn.example', 'fn.example/t/*', '*.example.com', 'fn.apps.example', 'fn.localhost'])(
  'no route gives it the host %s',
  async host => {
    const annotations = { 'fnd.io/host': host }
    const created = { name: 't', source: '/t', type: 'http', app_id: fn.app_id, fn_id: fn.id }
    const requests: [string, object][] = [
      ['POST /fnd/v1/deploys', { ...deployBody, host: [...ownHosts, host], share_host: true }],
      ['POST /fnd/v1/projects', { name: 'shop', functions: [{ ...code, host }] }],
      [
        'POST /fnd/v1/projects',
        { name: 'shop', functions: [{ ...code, triggers: [{ ...created, annotations }] }] },
      ],
      ['POST /v2/triggers', { ...created, annotations }],
      ['POST /v2/triggers', { ...created, annotations: { 'fnd.io/default-host': host } }],
      [`PUT /v2/triggers/${trigger.id}`, { annotations }],
      ['POST /v1/apps/shop/routes', { route: { path: '/r', image: 'ada/f', annotations } }],
      ['PATCH /v1/apps/shop/routes/f', { route: { annotations } }],
    ]
    for (const [line, body] of requests) {
      const { status, text } = await server.send(ci, line, body)
      expect([line, status, text]).toEqual([line, 403, expect.stringContaining('--host')])
    }
  },
)

test('it redeploys the names of its app, but adds none by a redirect', async () => {
  expect((await deploy(ci, { host: ownHosts, redirect_www: true })).status).toBe(403)
  expect((await deploy(ci, { host: ownHosts, memory: 256 })).status).toBe(200)
  for (const [at, host] of [
    'www.shop.example/a/*',
    'eu.shop.test',
    'a.shop.apps.example',
  ].entries()) {
    expect((await deploy(ci, { name: `g${at}`, host })).status).toBe(200)
  }
})

test('apps with similar names do not share default names', async () => {
  const manifest = { version: 1, kind: 'service', processes: { web: 'true' } }
  const service = treeOf({ 'fnd.json': JSON.stringify(manifest) })
  const hostOf = async (token: string, app: string, name: string) => {
    await uploadTree(server, token, service)
    const { trigger } = (await deploy(token, { app, name, image: service.image })).body
    return trigger.annotations['fnd.io/default-host']
  }
  const similar = await server.token('similar', 'deploy', 'My_App')
  expect(await hostOf(similar, 'My_App', 'old')).toBe('old.my-app.apps.example')

  const exact = await server.token('exact', 'deploy', 'my-app')
  for (const host of ['api.my-app.apps.example', '*.my-app.apps.example']) {
    expect((await deploy(similar, { app: 'My_App', host })).status).toBe(403)
  }
  const own = await hostOf(similar, 'My_App', 'api')
  expect(own).toMatch(/^api\.my-app-[0-9a-f]{6}\.apps\.example$/)
  expect(await hostOf(similar, 'My_App', 'old')).toBe('old.my-app.apps.example')
  expect(await hostOf(exact, 'my-app', 'api')).toBe('api.my-app.apps.example')
  const host = own.replace('api', 'next')
  expect((await deploy(exact, { app: 'my-app', host })).status).toBe(403)
  expect((await deploy(similar, { app: 'My_App', host })).status).toBe(200)
})

test('two concurrent updates do not add up to a new name', async () => {
  const line = `PUT /v2/triggers/${trigger.id}`
  const changes = [{ 'fnd.io/default-host': 'fn.example' }, { 'fnd.io/host': '' }]
  const reset = () =>
    server.ok(line, { annotations: { 'fnd.io/host': ownHosts, 'fnd.io/default-host': '' } })
  for (let round = 0; round < 5; round++) {
    await reset()
    await Promise.all(changes.map(annotations => server.send(ci, line, { annotations })))
    const response = await server.send('', 'GET /version', undefined, { host: 'fn.example' })
    expect(response.body).toHaveProperty('commit')
  }
  await reset()
})

test('it takes the names that it was created with, except the one that it came by', async () => {
  const hosts = ['new.example', '*.preview.example']
  const { token } = (await tokenWith('named', { hosts })).body
  expect((await server.ok('GET /fnd/v1/tokens')).items).toContainEqual(
    expect.objectContaining({ name: 'named', hosts }),
  )
  const statusOf = async (host: string, headers = {}) =>
    (await deploy(token, { name: 'h', host }, headers)).status
  for (const host of ['fn.preview.example', '*.preview.example']) {
    expect(await statusOf(host, { host: 'fn.preview.example' })).toBe(403)
  }
  for (const host of ['pr-1.preview.example', 'new.example/a', 'new.example']) {
    expect(await statusOf(host)).toBe(200)
  }
  expect(await statusOf('a.new.example')).toBe(403)

  await server.ok('DELETE /fnd/v1/tokens/named')
  expect((await tokenWith('named', {})).body).not.toHaveProperty('hosts')
  for (const fields of [{ hosts: ['a.example/b'] }, { hosts: [] }, { hosts, role: 'read' }]) {
    expect((await tokenWith('invalid', fields)).body.field).toBe('hosts')
  }
})

test("a token's links to the console do not displace those of others", async () => {
  const viewer = await server.token('viewer', 'read', 'shop')
  const link = async (token: string) => {
    const { url } = await server.ok('POST /fnd/v1/sessions/links', {}, {}, token)
    return { code: url.split('#login=')[1] }
  }
  const [ofAdmin, oldest] = [await link(server.root), await link(viewer)]
  await Promise.all(Array.from({ length: 100 }, () => link(viewer)))
  expect((await server.send('', 'POST /fnd/v1/sessions', oldest)).status).toBe(401)
  expect((await server.send('', 'POST /fnd/v1/sessions', ofAdmin)).status).toBe(200)
})
