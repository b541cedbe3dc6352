/** Clients cannot forge the headers that fnd sets for a function. */

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { cli, LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { until } from '../until.ts'
import { type Deployed, Fnd, RawConnection } from './fnd.ts'

const show = `({ url, headers }) => Response.json({ url, headers: Object.fromEntries(headers) })`
const forms = {
  module: { source: `export default { fetch: ${show} }` },
  server: { source: `Bun.serve({ port: 3000, fetch: ${show} })` },
}

describe.each(Object.entries(forms))('headers that fnd sets, for a %s', (_, code) => {
  const names = `Fnd-Schedule Fnd-Scheduled-At Fnd-Source-Call-Id Fnd-Source-State Fnd-Attempt
    Fnd-Params Fnd-Prefix Fnd-Url Fnd-Ticket Fn-Call-Id Fn-Deadline X-Forwarded-Prefix
    Fnd-Client-Address Fnd-Schedule-Cron Fnd-Schedule-Http X-Real-IP True-Client-IP Client-IP
    X-Forwarded-Port X-Forwarded-Ssl`.split(/\s+/)
  const spellings = names.flatMap(name => [name, `Fn-Http-H-${name}`, name.replaceAll('-', '_')])
  const forged = Object.fromEntries(spellings.map(name => [name, 'forged']))
  const headers = { ...forged, 'x-own': 'kept' }
  let fnd: Fnd
  let fn: Deployed

  beforeAll(async () => {
    fnd = await Fnd.start()
    fn = await fnd.deploy('show', code)
    const annotations = { 'fnd.io/host': 'shop.example' }
    const trigger = { app_id: fn.appId, fn_id: fn.id, name: 'site', type: 'http', source: '/site' }
    await fnd.api('POST', '/v2/triggers', { ...trigger, annotations })
  })
  afterAll(() => fnd[Symbol.asyncDispose]())

  function expectGenuine(seen: string): void {
    expect(seen).toContain('"x-own":"kept')
    expect(seen).not.toContain('forged')
  }

  async function resultAt(location: string): Promise<string> {
    await fetch(`${location}?wait=30s`)
    return (await fetch(`${location}/response`)).text()
  }

  const asTrigger = {
    'fn-intent': 'httprequest',
    'fn-http-request-url': 'http://shop.example/',
    'fn-http-h-x-own': 'kept',
  }
  const ways = (): [string, Record<string, string>][] => [
    [fn.url, {}],
    [fn.invokeUrl, {}],
    [fn.invokeUrl, asTrigger],
    [`${fnd.url}/r/e2e/show`, {}],
    [`${fnd.url}/`, { host: 'shop.example' }],
  ]

  test('are removed from calls', async () => {
    for (const [url, more] of ways()) {
      const response = await fetch(url, { method: 'POST', headers: { ...headers, ...more } })
      expectGenuine(await response.text())
    }
  })

  test('are removed from queued calls, which get the real attempt', async () => {
    for (const [url, more] of ways()) {
      const all = { ...headers, ...more, 'fn-invoke-type': 'detached' }
      const response = await fetch(url, { method: 'POST', headers: all })
      const { pathname } = new URL(response.headers.get('location') ?? '')
      const seen = await resultAt(fnd.url + pathname)
      expectGenuine(seen)
      if (more !== asTrigger) expect(seen).toContain('"fnd-attempt":"1"')
    }
  })

  test('include X-Real-IP, and an undeclared proxy causes one warning', async () => {
    for (const sent of [{}, headers, headers]) {
      const response = await fetch(fn.url, { headers: sent })
      expect(await response.text()).toContain('"x-real-ip":"127.0.0.1"')
    }
    const warnings = await until(() => fnd.logText().match(/add it to FND_TRUSTED_PROXIES/g))
    expect(warnings).toHaveLength(1)
  })

  test('are removed from batches', async () => {
    const body = JSON.stringify({ body: '', headers })
    const response = await fetch(`${fn.invokeUrl}/batch`, { method: 'POST', body })
    const { calls } = (await response.json()) as { calls: [{ location: string }] }
    expectGenuine(await resultAt(calls[0].location))
  })

  test('are removed from WebSocket handshakes', async () => {
    const lines = Object.entries({
      ...headers,
      host: 'x',
      upgrade: 'websocket',
      connection: 'Upgrade',
      'sec-websocket-version': '13',
      'sec-websocket-key': `${'A'.repeat(22)}==`,
    }).map(([name, value]) => `${name}: ${value}\r\n`)
    using connection = new RawConnection(fnd.port)
    connection.send(`GET /t/e2e/show HTTP/1.1\r\n${lines.join('')}\r\n`)
    expectGenuine(await connection.read(/\}\}/))
  })
})

test('headers that fnd sets are removed from a call that runs on another node', async () => {
  await using cluster = await LocalCluster.start(3)
  const front = cluster.node(2)
  await front.deploy('show', forms.server)
  expect((await cli(front, 'nodes', 'drain', '3')).code).toBe(0)
  const headers = { 'fnd-schedule': 'forged', 'fn-http-h-fnd-attempt': 'forged', 'x-own': 'kept' }
  await until(
    async () => {
      const response = await fetch(`${front.url}/t/e2e/show`, { headers })
      const seen = await response.text()
      expect(seen).not.toContain('forged')
      return seen.includes('kept') && /\bway;/.test(response.headers.get('server-timing') ?? '')
    },
    'a call is forwarded',
    30_000,
  )
})
