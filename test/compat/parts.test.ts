import { expect, test } from 'bun:test'
import { Throughput } from '../../src/compat/fnlb/throughput.ts'
import { Upstream } from '../../src/compat/fnlb/upstreams.ts'
import { readConfig } from '../../src/config/config.ts'
import { parseGoDuration } from '../../src/http/go-duration.ts'
import { parseAuths } from '../../src/model/images/registry-auth.ts'

test("IronFunctions' variables apply after Fn's, and only with values valid for them", () => {
  const DOCKER_AUTH = '[{"name":"https://r.example","username":"u","password":"p"}]'
  expect(readConfig({}, { PORT: '81', LOG_LEVEL: 'debug', DOCKER_AUTH })).toMatchObject({
    config: { port: 81, log: { level: 'debug' }, docker: { authText: DOCKER_AUTH } },
  })
  const parsed = parseAuths(DOCKER_AUTH)
  expect(parsed.ok && parsed.auths.credentials.get('r.example')).toMatchObject({ password: 'p' })
  expect(readConfig({}, { PORT: '81', FN_PORT: '82', LOG_LEVEL: 'loud' })).toMatchObject({
    config: { port: 82, log: { level: 'info' } },
  })
  expect(readConfig({}, { FND_V1_DIALECT: 'steel' }).ok).toBe(false)
})

test("Go's durations", () => {
  const texts = ['1h1m1.5s', '2ms', '500µs', '500\xc2\xb5s', '1000000ns', 'soon']
  expect(texts.map(parseGoDuration)).toEqual([3_661_500, 2, 0.5, 0.5, 1, 0])
})

test('the first probe sets the health, and later only enough consecutive probes change it', () => {
  const upstream = new Upstream('a:1')
  const states = [...'+-+--++-+++'].map(probe => {
    upstream.recordProbe(probe === '+', { healthy: 3, unhealthy: 2 })
    return upstream.isHealthy ? '+' : '-'
  })
  expect(states.join('')).toBe('++++------+')
})

test('a long wait decays without new calls', () => {
  const upstream = new Upstream('a:1')
  upstream.recordResponse('/f', 10_000, 0)
  expect([0, 10_000].map(nowMs => upstream.waitMs('/f', nowMs))).toEqual([1000, 250])
})

test('throughput holds a minute, and a bounded number of functions', () => {
  const throughput = new Throughput()
  for (let n = 0; n < 300; n++) throughput.count(`/f${n}`, 500, 0)
  expect(throughput.samples('a', 59_000).at(-1)).toMatchObject({
    func: 'others',
    tp: 100,
    wait: 0.5,
  })
  expect(throughput.samples('a', 61_000)).toEqual([])
})
