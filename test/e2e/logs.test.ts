/** Function logs and the access log of the compiled binary, across a restart. */
import { beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { cli } from '../cluster-e2e/local-cluster.ts'
import { until } from '../until.ts'
import { type Deployed, sharedFnd } from './fnd.ts'

setDefaultTimeout(60_000)

const source = `export default () => { console.log('paying'); console.error('Card DECLINED'); return 'ok' }`
const fnd = sharedFnd({ FND_ACCESS_LOG: 'on', FND_TRUSTED_PROXIES: '127.0.0.1' })
let pay: Deployed
/** One test deletes it. */
let old: Deployed
let callId: string

beforeAll(async () => {
  pay = await fnd.deploy('pay', { source }, { app: 'shop' })
  const headers = { 'x-forwarded-for': '203.0.113.7' }
  callId = (await fetch(`${pay.url}?secret=1`, { headers })).headers.get('fn-call-id') ?? ''
  await fetch(`${fnd.url}/v2/apps`)
  const read = async () => (await fnd.request('GET', `/fnd/v1/calls/${callId}/log`)).text()
  await until(async () => /paying/.test(await read()) && /DECLINED/.test(await read()))
  old = await fnd.deploy('old', { source: source.replace('DECLINED', 'EXPIRED') }, { app: 'gone' })
  await fetch(old.url)
  const readOld = async () => (await fnd.request('GET', `/fnd/v1/fns/${old.id}/logs`)).text()
  await until(async () => /paying/.test(await readOld()) && /EXPIRED/.test(await readOld()))
  await fnd.stop()
  await fnd.start()
}, 60_000)

test('one command finds an error from before the restart', async () => {
  const { stdout } = await cli(fnd, 'logs', '--since', '1d', '--grep', 'declined', '-i')
  expect(stdout).toMatch(new RegExp(`^\\S+Z shop/pay ${callId} stderr Card DECLINED\n$`))
  expect((await cli(fnd, 'logs', 'shop', '-n', '1')).stderr).toContain('the last 1 lines')
  expect((await cli(fnd, 'logs', 'pay', '--until', '1h')).stderr).toBe('no stored output matches\n')
})

test('every route of a call has its log after the restart', async () => {
  for (const path of ['/fnd/v1', `/v2/fns/${pay.id}`, '/v1/apps/shop']) {
    expect(await (await fnd.request('GET', `${path}/calls/${callId}/log`)).text()).toContain(
      'paying',
    )
  }
  await fnd.appId('other')
  expect((await fnd.request('GET', `/v1/apps/other/calls/${callId}/log`)).status).toBe(404)
})

test("a deleted function's output stays with its app, not with the app's name", async () => {
  await fnd.api('DELETE', `/v2/fns/${old.id}`)
  expect((await cli(fnd, 'logs', 'gone/', '--stderr')).stdout).toMatch(
    /^\S+ gone\/old .*EXPIRED\n$/,
  )
  await fnd.api('DELETE', `/v2/apps/${old.appId}`)
  await fnd.appId('gone')
  expect(await cli(fnd, 'logs', 'gone')).toMatchObject({ code: 0, stdout: '' })
})

test('the access log has calls and refused admin requests, without the query', () => {
  const text = readFileSync(join(fnd.dataDir, 'logs/access.log'), 'utf8')
  const entries = text
    .trim()
    .split('\n')
    .map(line => JSON.parse(line))
  expect(entries.find(entry => entry.call_id === callId)).toEqual({
    time: expect.any(String),
    client: '203.0.113.7',
    method: 'GET',
    host: new URL(pay.url).host,
    path: '/t/shop/pay',
    status: 200,
    duration_ms: expect.any(Number),
    bytes: 2,
    call_id: callId,
    app: 'shop',
    fn: 'pay',
  })
  expect(entries.find(entry => entry.status === 401)).toMatchObject({
    client: '127.0.0.1',
    path: '/v2/apps',
  })
})
