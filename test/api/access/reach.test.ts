/** What a token for one app cannot reach, and the life of tokens and audit records. */
import { beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { until } from '../../until.ts'
import { serverOfFile, tarOf, treeOf, uploadTree } from './server.ts'

setDefaultTimeout(120_000)

const server = await serverOfFile({ FND_TRUSTED_PROXIES: '127.0.0.1', FND_DOMAIN: 'apps.example' })
let ci: string
let own: { id: string; app_id: string }
let other: { id: string; app_id: string }
const [ownTar, otherTar] = [await tarOf('own'), await tarOf('other')]
const paused = { 'fnd.io/paused': true }
const detached = { 'fn-invoke-type': 'detached' }
const fn = { app: 'shop', name: 'f', image: ownTar.image, has_trigger: true }

const statusOf = async (line: string, body?: unknown) => (await server.send(ci, line, body)).status
const deploy = (fields: object) => server.send(ci, 'POST /fnd/v1/deploys', { ...fn, ...fields })
const enqueue = ({ id }: { id: string }) => server.send('', `POST /invoke/${id}`, 'x', detached)

beforeAll(async () => {
  ci = await server.token('ci', 'deploy', 'shop')
  await server.ok(`PUT /fnd/v1/bundles/${otherTar.hash}`, otherTar.bytes)
  const host = ['rival.example', '*.tenants.example', 'one.sites.example']
  const rival = { ...fn, app: 'rival', image: otherTar.image, host, annotations: paused }
  other = (await server.ok('POST /fnd/v1/deploys', rival)).fn
  await server.ok(`PUT /fnd/v1/bundles/${ownTar.hash}`, ownTar.bytes, {}, ci)
  own = (await deploy({ annotations: paused })).body.fn
})

describe('a token for one app', () => {
  test.each(['on-success', 'on-failure'])('cannot send results to another by %s', async name => {
    const to = (value: string) => ({ annotations: { [`fnd.io/${name}`]: value } })
    expect((await deploy(to('rival/f'))).status).toBe(403)
    expect((await deploy({ ...to('rival/f'), name: 'new' })).status).toBe(403)
    expect(await statusOf(`PUT /v2/fns/${own.id}`, to('rival/f'))).toBe(403)
    expect((await deploy(to('shop/f'))).status).toBe(200)
    await server.ok(`PUT /v2/fns/${own.id}`, to('rival/f'))
    expect((await deploy(to('rival/f'))).status).toBe(200)
  })

  test('has no callbacks beyond FND_CALLBACK_HOSTS', async () => {
    const headers = { ...detached, 'fnd-callback': `${server.url}/invoke/${other.id}` }
    const { body } = await server.send(ci, `POST /invoke/${own.id}`, 'x', headers)
    expect(body.code).toBe('callback-forbidden')
  })

  test('cannot redrive to another, also not by a signed URL', async () => {
    const { body, headers } = await enqueue(own)
    const signed = new URL(headers.get('location') ?? '').pathname
    await server.ok(`DELETE ${signed}`, undefined, {}, '')
    for (const path of [`/fnd/v1/calls/${body.call_id}`, signed, '/fnd/v1/matching-calls']) {
      expect(await statusOf(`POST ${path}/redrive?to=${other.id}`)).toBe(403)
    }
    expect((await server.send('', `POST ${signed}/redrive?to=${own.id}`)).status).toBe(401)
    expect(await statusOf(`POST ${signed}/redrive?to=${own.id}`)).toBe(202)
  })

  test('changes only its own calls, whatever the filter', async () => {
    const { call_id: id } = (await enqueue(other)).body
    const mixed = [
      `${own.id},${other.id}`,
      `${own.id}&fn_id=${other.id}`,
      `${other.id}&fn_id=${own.id}`,
    ]
    for (const ids of mixed) {
      expect(await statusOf(`POST /fnd/v1/matching-calls/cancel?fn_id=${ids}`)).toBe(403)
    }
    await enqueue(own)
    const { body } = await server.send(ci, 'POST /fnd/v1/matching-calls/cancel')
    expect(body.count).toBeGreaterThan(0)
    expect((await server.ok(`GET /fnd/v1/calls/${id}`)).state).toBe('waiting')
  })

  test.each([
    ['rival.example', 409],
    ['rival.example/login', 403],
    ['a.tenants.example', 403],
    ['*.sites.example', 403],
    ['next.blog.apps.example', 403],
    ['*.blog.apps.example', 403],
    ['api.shop.apps.example', 200],
    ['shop.example', 403],
  ])('asks for the host %s and gets %d', async (host, status) => {
    const response = await deploy({ host, share_host: true })
    expect(response.status).toBe(status)
    expect(response.body.message ?? '').not.toMatch(/rival\/|app rival/)
  })

  test('cannot take a host by a www redirect or as a default host', async () => {
    expect((await deploy({ host: 'www.rival.example', redirect_www: true })).status).toBe(409)
    const annotations = { 'fnd.io/default-host': 'f.rival.apps.example' }
    const trigger = { name: 'd', source: '/d', type: 'http', app_id: own.app_id, fn_id: own.id }
    expect(await statusOf('POST /v2/triggers', { ...trigger, annotations })).toBe(403)
  })

  test("cannot point a trigger at another app's function, or adopt a function's id", async () => {
    const trigger = { name: 'x', source: '/x', type: 'http', app_id: own.app_id }
    expect(await statusOf('POST /v2/triggers', { ...trigger, fn_id: other.id })).toBe(403)
    const { id } = await server.ok('POST /v2/triggers', { ...trigger, fn_id: own.id })
    expect(await statusOf(`PUT /v2/triggers/${id}`, { fn_id: other.id })).toBe(403)
    const body = { name: 'x', app_id: own.app_id, image: ownTar.image }
    expect(await statusOf(`POST /v2/fns?id=${other.id}`, body)).toBe(403)
  })

  test("cannot have fnd write to the host's sockets", async () => {
    const body = { syslog_url: 'unix:///nonexistent/socket' }
    expect(await statusOf(`PUT /v2/apps/${own.app_id}`, body)).toBe(403)
  })

  test("runs another app's bundle only after it has uploaded the same bytes", async () => {
    const { image, hash, bytes } = otherTar
    const project = { name: 'shop', functions: [{ name: 'f', image }], check: true }
    const requests: [string, object][] = [
      ['POST /fnd/v1/deploys', { ...fn, image }],
      ['POST /fnd/v1/deploys/release', { ...fn, image }],
      ['POST /fnd/v1/projects', project],
      ['POST /fnd/v1/projects/release', project],
      ['POST /fnd/v1/trials?app=shop', { name: 'f', image }],
      [`PUT /v2/fns/${own.id}`, { image }],
      ['POST /v1/apps/shop/routes', { route: { path: '/r', image } }],
    ]
    expect(await statusOf(`PUT /fnd/v1/bundles/${hash}`, ownTar.bytes)).toBe(400)
    for (const [line, body] of requests) expect(await statusOf(line, body), line).toBe(403)
    expect(await statusOf(`PUT /fnd/v1/bundles/${hash}`, bytes)).toBe(200)
    expect((await deploy({ image })).status).toBe(200)
  })

  test('has to send the files of a tree that only another app has, but not its own', async () => {
    const large = 'x'.repeat(3 * 2 ** 20)
    const rival = treeOf({ '.env': 'KEY=1', large })
    await uploadTree(server, server.root, rival)
    const root = rival.objects.get(rival.hash.slice('sha256-'.length))
    expect(await statusOf(`PUT /fnd/v1/bundles/${rival.hash}`, root)).toBe(400)
    for (const tree of [rival, treeOf({ stolen: 'KEY=1' })]) {
      expect(await uploadTree(server, ci, tree, rival.idOf('KEY=1'))).toContain(rival.idOf('KEY=1'))
      expect(await statusOf(`GET /fnd/v1/bundles/${tree.hash}/archive`)).toBe(404)
    }
    const first = treeOf({ large, 'a.txt': 'one' })
    expect(await uploadTree(server, ci, first)).toContain(first.idOf(large))
    const second = treeOf({ large, 'a.txt': 'two' })
    expect(await uploadTree(server, ci, second)).not.toContain(first.idOf(large))
    expect(await statusOf(`GET /fnd/v1/bundles/${second.hash}`)).toBe(200)
  })

  test('is refused before its body is parsed', async () => {
    expect(await statusOf(`PUT /v2/fns/${other.id}`, Buffer.from('{'))).toBe(403)
  })
})

describe('tokens', () => {
  test.each([
    [{ role: 'admin', app: 'shop' }, 400],
    [{ role: 'root' }, 400],
    [{ app: '' }, 400],
    [{ app: 'a/b' }, 400],
    [{ ttl: 60 }, 400],
    [{ ttl_s: 0 }, 400],
    [{ name: 'fnd:admin' }, 400],
    [{ name: 'ci' }, 409],
  ])('%j gives %d', async (fields, status) => {
    const body = { name: 'new', role: 'read', ...fields }
    expect((await server.send(server.root, 'POST /fnd/v1/tokens', body)).status).toBe(status)
  })

  test('are listed with their last use, and without their secret', async () => {
    const token = await server.token('viewer', 'read', 'later')
    const find = async () =>
      (await server.ok('GET /fnd/v1/tokens')).items.find(
        (one: { name: string }) => one.name === 'viewer',
      )
    expect((await find()).last_used_at).toBeNull()
    const rights = { name: 'viewer', role: 'read', app: 'later', expires_at: null }
    expect((await server.send(token, 'GET /fnd/v1/whoami')).body).toEqual(rights)
    const time = expect.stringMatching(/Z$/)
    const times = { created_at: time, last_used_at: time }
    expect(await find()).toEqual({ ...rights, ...times, created_by: 'fnd:admin' })
    const { body, headers } = await server.send(token, 'GET /fnd/v1/fns')
    expect([body.items, headers.has('fnd-applied-index')]).toEqual([[], true])
    expect((await server.send(server.root, 'GET /fnd/v1/backup')).text).not.toContain(token)
  })

  test('a revocation ends requests and streams', async () => {
    const token = await server.token('follower', 'read', 'shop')
    const headers = { authorization: `Bearer ${token}` }
    const stream = await fetch(`${server.url}/fnd/v1/fns/${own.id}/logs?follow=1`, { headers })
    const ended = stream.text().catch(() => 'broken')
    await server.ok('DELETE /fnd/v1/tokens/follower')
    expect(await ended).toBe('broken')
    expect((await server.send(token, 'GET /v2/apps')).body.code).toBe('token-invalid')
    const { body } = await server.send(token, 'GET /v1/apps')
    expect(body.error.message).toBe('Invalid API Authorization token.')
  })
})

describe('the audit log', () => {
  test('has the actor, the address behind a proxy, and names without values', async () => {
    const headers = { 'x-forwarded-for': '198.51.100.1, 203.0.113.7' }
    await server.ok(`PUT /v2/fns/${own.id}`, { config: { KEY: 'value' }, memory: 256 }, headers, ci)
    expect((await server.audit('action=fn.update&since=1h'))[0]).toMatchObject({
      actor: 'ci',
      address: '203.0.113.7',
      node: 1,
      app: 'shop',
      object: 'f',
      summary: 'memory 128 -> 256, config KEY added',
    })
  })

  test('filters and pages', async () => {
    await server.token('brief', 'read')
    await server.ok('DELETE /fnd/v1/tokens/brief')
    const all = await server.audit('action=token')
    expect(all.map(one => one.action)).toContain('token.revoke')
    const page = await server.ok('GET /fnd/v1/audit?action=token&per_page=2')
    const rest = await server.audit(`action=token&cursor=${page.next_cursor}`)
    expect([...page.items, ...rest]).toEqual(all)
    expect(await server.audit('until=2020-01-01')).toEqual([])
    expect(await server.audit('app=nothing')).toEqual([])
    expect((await server.send(server.root, 'GET /fnd/v1/audit?since=soon')).status).toBe(400)
  })

  test('has at most ten refusals of a token in a minute', async () => {
    const token = await server.token('noisy', 'read', 'shop')
    const line = `DELETE /v2/apps/${other.app_id}`
    await Promise.all(Array.from({ length: 15 }, () => server.send(token, line)))
    await until(async () => (await server.audit('actor=noisy')).length >= 10)
    await server.token('barrier', 'read')
    const records = await server.audit('actor=noisy')
    expect(records).toHaveLength(10)
    expect(records[0]).toMatchObject({ action: 'refused', app: 'rival' })
  })
})
