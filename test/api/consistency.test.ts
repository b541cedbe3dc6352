/** Consistency options of reads, and the log index of a backup. */
import { beforeEach, expect, test } from 'bun:test'
import { FndError } from '../../src/base/errors.ts'
import type { ReadBarrier } from '../../src/cluster/read-consistency.ts'
import { apiOfFile, openApi, token } from './harness.ts'

class FreshFixture implements ReadBarrier {
  readonly asked: string[] = []
  appliedIndex = 41
  isLed = true

  async linearize(): Promise<void> {
    this.asked.push('linear')
    if (!this.isLed) throw new FndError('no-quorum', { detail: '1 of 3' })
  }

  async atLeast(index: number): Promise<void> {
    this.asked.push(`at least ${index}`)
    if (index > this.appliedIndex) throw new FndError('not-fresh')
  }
}

const readBarrier = new FreshFixture()
const api = await apiOfFile({ readBarrier })
beforeEach(() => {
  readBarrier.asked.length = 0
  readBarrier.isLed = true
})

test('reads are linearizable unless the request asks for less', async () => {
  const ask = async (path: string, headers: Record<string, string> = {}) => {
    readBarrier.asked.length = 0
    const response = await api.call('GET', path, undefined, { headers })
    return [response.status, ...readBarrier.asked]
  }
  expect(await ask('/v2/apps')).toEqual([200, 'linear'])
  expect(await ask('/v2/apps?consistency=linear')).toEqual([200, 'linear'])
  expect(await ask('/v2/apps?consistency=local')).toEqual([200])
  expect(await ask('/v2/apps', { 'Fnd-Consistency': 'local' })).toEqual([200])
  expect(await ask('/v2/apps?min-index=40')).toEqual([200, 'at least 40'])
  expect(await ask('/v2/apps', { 'Fnd-Min-Index': '41' })).toEqual([200, 'at least 41'])
  expect(await ask('/v2/apps?min-index=0')).toEqual([200])
  const both = { 'Fnd-Consistency': 'linear', 'Fnd-Min-Index': '7' }
  expect(await ask('/v2/apps', both)).toEqual([200, 'linear', 'at least 7'])
  expect(await ask('/v2/apps?consistency=local', both)).toEqual([200, 'at least 7'])
  expect(await ask('/v2/apps?min-index=42')).toEqual([503, 'at least 42'])
  for (const path of ['/v2/fns?app_id=x', '/v2/triggers?app_id=x', '/v2/apps/x', '/fnd/v1/fns/x']) {
    expect([path, (await ask(path))[1]]).toEqual([path, 'linear'])
  }
})

test('a write catches up before it reports an object as missing', async () => {
  const ask = async (method: string, path: string, body?: unknown) => {
    readBarrier.asked.length = 0
    const { status } = await api.call(method, path, body)
    return [status, ...readBarrier.asked]
  }
  const app = (await api.call('POST', '/v2/apps', { name: 'a' })).body.id
  expect(await ask('PUT', `/v2/apps/${app}`, { config: {} })).toEqual([200])
  for (const kind of ['apps', 'fns', 'triggers']) {
    expect([kind, ...(await ask('PUT', `/v2/${kind}/x`, {}))]).toEqual([kind, 404, 'linear'])
    expect([kind, ...(await ask('DELETE', `/v2/${kind}/x`))]).toEqual([kind, 404, 'linear'])
  }
  const fn = { name: 'f', app_id: 'x', image: 'bundle:x' }
  expect((await ask('POST', '/v2/fns', fn))[1]).toBe('linear')
  // Objects that this node has are found without a leader.
  readBarrier.isLed = false
  expect(await ask('DELETE', `/v2/apps/${app}`)).toEqual([204])
})

test('a node catches up before it gives out a host name', async () => {
  const readBarrier = new FreshFixture()
  await using api = await openApi({ readBarrier })
  const deploy = (app: string, fields = {}) =>
    api.call('POST', '/fnd/v1/deploys', {
      app,
      name: 'f',
      image: 'i',
      has_trigger: true,
      ...fields,
    })
  const { fn, trigger } = (await deploy('late')).body
  const created = { name: 't', source: '/t', type: 'http', app_id: fn.app_id, fn_id: fn.id }
  const claims = [
    (host: string) => deploy('late', { host }),
    (host: string) =>
      api.call('POST', '/v2/triggers', { ...created, annotations: { 'fnd.io/host': host } }),
    (host: string) =>
      api.call('PUT', `/v2/triggers/${trigger.id}`, { annotations: { 'fnd.io/host': host } }),
  ]
  for (const [at, claim] of claims.entries()) {
    const host = `host${at}.example`
    // Another node has acknowledged this deploy, and this one learns of it by catching up.
    readBarrier.linearize = async () => {
      readBarrier.linearize = async () => undefined
      await deploy(`early${at}`, { host })
    }
    expect((await claim(host)).body.code).toBe('trigger-host-exists')
  }
})

test('responses to reads and writes have the applied index', async () => {
  const list = await api.call('GET', '/v2/apps')
  expect(list.headers.get('fnd-applied-index')).toBe('41')
  const made = await api.call('POST', '/v2/apps', { name: 'indexed' })
  expect(made.status).toBe(200)
  expect(made.headers.get('fnd-applied-index')).toBe('41')
  expect(readBarrier.asked).toEqual(['linear'])
  const missing = await api.call('GET', '/v2/apps/none')
  expect(missing.headers.get('fnd-applied-index')).toBeNull()
})

test.each([
  ['/v2/apps?consistency=strong', 'consistency'],
  ['/v2/apps?min-index=x', 'min-index'],
  ['/v2/apps?min-index=-1', 'min-index'],
  ['/v2/apps?min-index=99999999999999999999', 'min-index'],
])('%s is rejected, and the error names the field', async (path, field) => {
  expect((await api.call('GET', path)).body).toMatchObject({ code: 'invalid-field', field })
})

test('without a quorum, linearizable reads fail and local reads work', async () => {
  readBarrier.isLed = false
  const response = await api.call('GET', '/v2/apps')
  expect([response.status, response.body.code, response.headers.get('retry-after')]).toEqual([
    503,
    'no-quorum',
    '5',
  ])
  expect(response.body.message).toContain('1 of 3')
  expect((await api.call('GET', '/v2/apps?consistency=local')).status).toBe(200)
  for (const path of ['/fnd/v1/status', '/fnd/v1/nodes', '/fnd/v1/doctor', '/fnd/v1/images']) {
    expect([path, (await api.call('GET', path)).status]).toEqual([path, 200])
  }
})

test('an unauthorized client does not even learn whether there is a leader', async () => {
  const { status } = await api.call('GET', '/v2/apps', undefined, { isAnonymous: true })
  expect({ status, asked: readBarrier.asked }).toEqual({ status: 401, asked: [] })
})

test('a backup is streamed, with its log index', async () => {
  let isEnded = false
  async function* parts() {
    try {
      for (let at = 0; at < 3; at++) yield new TextEncoder().encode(`part ${at}\n`)
    } finally {
      isEnded = true
    }
  }
  const backups = {
    open: async () => ({ body: parts(), index: 77, fileName: 'fnd-77.backup', missing: [] }),
  }
  await using api = await openApi({ backups })
  const { headers, text } = await api.call('GET', '/fnd/v1/backup')
  expect(text).toBe('part 0\npart 1\npart 2\n')
  expect(headers.get('fnd-applied-index')).toBe('77')
  expect(headers.get('content-disposition')).toBe('attachment; filename="fnd-77.backup"')
  expect(isEnded).toBe(true)
  isEnded = false
  const request = new Request('http://fnd.test/fnd/v1/backup', {
    headers: { authorization: `Bearer ${token}` },
  })
  const { body } = await api.app.handle(request)
  await body?.cancel()
  expect(isEnded).toBe(true)
})
