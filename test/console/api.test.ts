/** The routes and commands that the console needs, and its files, on the built executable. */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { bodyBytesMax, bodyToWire } from '../../src/api/inspection/message.ts'
import type { WireHistory } from '../../src/wire/history.ts'
import { cli } from '../cluster-e2e/local-cluster.ts'
import { type Deployed, Fnd } from '../e2e/fnd.ts'

setDefaultTimeout(60_000)

const source = `export default { async fetch(request) {
  const { method, url, headers } = request
  const body = await request.text()
  const seen = { method, url, body, headers: Object.fromEntries(headers) }
  return Response.json(seen, { status: body === 'bad' ? 400 : 200 })
} }`

let node: Fnd
let fn: Deployed
const ok = async (...args: string[]) => {
  const { code, stdout, stderr } = await cli(node, ...args)
  expect(code, stderr).toBe(0)
  return stdout
}

beforeAll(async () => {
  node = await Fnd.start()
  fn = await node.deploy('echo', { source }, { settings: { 'schedule.s': { cron: '@yearly' } } })
})
afterAll(() => node[Symbol.asyncDispose]())

test('the files are at most 150 kB, cached by content, and under a strict policy', async () => {
  const base = (await node.api('POST', '/fnd/v1/sessions/links')).url.replace(/#.*/, '')
  const page = await fetch(base, { headers: { 'accept-encoding': 'identity' } })
  expect(page.headers.get('content-security-policy')).toMatch(/^default-src 'none'(?!.*unsafe)/)
  const files = (await page.text()).match(/console-\w+\.\w+/g) ?? []
  expect(files).toHaveLength(3)
  let bytes = 0
  for (const name of ['', ...files]) {
    const response = await fetch(base + name, {
      decompress: false,
      headers: { 'accept-encoding': 'gzip' },
    })
    expect(response.headers.get('content-encoding')).toBe('gzip')
    expect(response.headers.get('cache-control')).toContain(name ? 'immutable' : 'no-cache')
    bytes += (await response.bytes()).length
  }
  expect(bytes).toBeLessThan(150_000)
  const headers = { 'if-none-match': page.headers.get('etag') ?? '' }
  expect((await fetch(base, { headers })).status).toBe(304)
  expect((await fetch(`${base}other.js`)).status).toBe(404)
})

test('a redrive with a new input keeps the request and the original call', async () => {
  const headers = { 'fn-invoke-type': 'detached', 'x-trace': '7' }
  const queued = await fetch(`${fn.url}?a=1`, { method: 'PUT', headers, body: 'bad' })
  const id = queued.headers.get('fn-call-id') ?? ''
  await node.api('GET', `/fnd/v1/calls/${id}?wait=30`)
  const copy = (await ok('calls', 'redrive', id, '-d', 'better')).trim()
  expect(JSON.parse(await ok('calls', 'result', copy))).toMatchObject({
    ...{ method: 'PUT', url: `${fn.url}?a=1`, body: 'better' },
    headers: { 'x-trace': '7', 'content-length': '6' },
  })
  expect(await node.api('GET', `/fnd/v1/calls/${id}/preview`)).toMatchObject({
    request: { method: 'PUT', body: 'bad', truncated: false },
    response: { status: 400 },
  })
})

test('a test request reaches a private or keyed function, which sees no credential', async () => {
  const annotations = { 'fnd.io/invoke-key': 'a-key-of-some-length' }
  await ok('fns', 'update', 'e2e/echo', '--private')
  await ok('call', 'e2e/echo', '-X', 'GET')
  await node.api('PUT', `/v2/apps/${fn.appId}`, { annotations })
  const seen = JSON.parse(
    await ok('call', 'e2e/echo', '-X', 'PUT', '--path', '/echo?a', '-d', '{}'),
  )
  expect(seen).toMatchObject({ method: 'PUT', url: `${fn.url}?a`, body: '{}' })
  expect(Object.keys(seen.headers).join()).not.toMatch(/authorization|key|explain/)
  const send = (body: object) => node.api('POST', `/fnd/v1/fns/${fn.id}/test`, body)
  expect(JSON.parse((await send({ path: '/é' })).body).url).toBe(`${node.url}/%C3%A9`)
  expect((await send({ headers: { 'Fnd-Invoke-Key': 'wrong' } })).status).toBe(401)
  for (const body of [
    { method: 'X' },
    { path: 'a' },
    { headers: { a: '\n' } },
    { body_base64: '!' },
  ]) {
    expect((await node.request('POST', `/fnd/v1/fns/${fn.id}/test`, body)).status).toBe(400)
  }
  await node.api('PUT', `/v2/apps/${fn.appId}`, { annotations: { 'fnd.io/invoke-key': '' } })
  await ok('fns', 'update', 'e2e/echo', '--no-private')
})

test('a body is bounded in size and time', async () => {
  const long = await bodyToWire(new Blob([`a${'é'.repeat(bodyBytesMax)}`]).stream())
  expect([long.body?.length, long.truncated]).toEqual([bodyBytesMax / 2, true])
  expect(await bodyToWire(new ReadableStream(), 1)).toEqual({ body: '', truncated: true })
  expect(await bodyToWire(Uint8Array.of(255))).toEqual({ body_base64: '/w==', truncated: false })
})

test('the command line searches, and shows usage and the results of a schedule', async () => {
  expect(await ok('fns', 'search', 'ECH', 'e2')).toContain('e2e/echo')
  const id = (await ok('schedules', 'run', 'e2e/echo')).trim()
  await ok('calls', 'result', id)
  expect(await ok('schedules', 'show', 'e2e/echo')).toContain(`${id}  done`)
  expect(await ok('nodes', 'usage')).toMatch(/e2e\/echo +1/)
  await ok('redis', 'enable', 'e2e')
  expect(await ok('redis', 'list')).toMatch(/e2e +0 /)
  expect((await node.request('GET', '/fnd/v1/fns/search?limit=0')).status).toBe(400)
})

test('the history has the deploys of its subject, and a search the current version', async () => {
  const first = await node.deploy('a', { source }, { app: 'marked' })
  await node.deploy('b', { source }, { app: 'marked' })
  const image = await node.upload({ source: `${source} // v2` })
  await node.api('POST', '/fnd/v1/deploys', { app: 'marked', name: 'a', image, percent: 10 })
  const deploys = async (query: string, token = node.token) => {
    const headers = { authorization: `Bearer ${token}` }
    const response = await fetch(`${node.url}/fnd/v1/history?${query}`, { headers })
    const { deploys = [] } = (await response.json()) as WireHistory
    return deploys.map(one => `${one.function} v${one.version}`).sort()
  }
  const ofApp = ['marked/a v1', 'marked/a v2', 'marked/b v1']
  expect(await deploys('')).toEqual(['e2e/echo v1', ...ofApp])
  expect(await deploys(`app_id=${first.appId}`)).toEqual(ofApp)
  expect(await deploys(`fn_id=${first.id}`)).toEqual(ofApp.slice(0, 2))
  expect(await deploys('until=2h')).toEqual([])
  const reader = await node.api('POST', '/fnd/v1/tokens', {
    name: 'r',
    role: 'read',
    app: 'marked',
  })
  expect(await deploys('', reader.token)).toEqual(ofApp)

  const search = async () =>
    (await node.api('GET', `/fnd/v1/fns/search?app_id=${first.appId}`)).items
  const other = { function: 'marked/b', version: 1, is_split: false }
  expect(await search()).toMatchObject([{ version: 1, is_split: true }, other])
  const { items } = await node.api('PUT', `/fnd/v1/fns/${first.id}/traffic`, { shares: { 2: 100 } })
  const promoted = { version: 2, is_split: false, deployed_at: items[0].created_at }
  expect(await search()).toMatchObject([promoted, other])
})
