import { expect, test } from 'bun:test'
import { instanceIdentityOf, served } from '../../../src/model/deploys/rollout.ts'
import { hasPrivatePorts, tcpPortsOf } from '../../../src/model/network/private-ports.ts'
import { describePublished } from '../../../src/model/network/published-ports.ts'
import { describeAddresses } from '../../../src/model/network/tunnel-ports.ts'
import { published } from '../../../src/model/settings/sections/published.ts'
import { planPorts } from '../../../src/ports/published/plan.ts'
import type { FnRoute } from '../../../src/store/state/state.ts'
import { aFn, anApp } from '../../store/sample.ts'

function routeOf(settings: Record<string, unknown>, name = 'git'): FnRoute {
  const all = Object.entries({ commands: { web: '' }, ...settings })
  const texts = all.map(([key, one]) => [
    key.includes('/') ? key : `fnd.io/${key}`,
    JSON.stringify(one),
  ])
  const fn = aFn(name, 'a', { name, annotations: Object.fromEntries(texts) })
  return { app: anApp('a', { name: 'shop' }), fn }
}

function rolloutOf(from: FnRoute, to: FnRoute): FnRoute {
  const previous = { ...from.fn, appConfig: {}, syslogUrl: '', restarts: 0 }
  return { ...to, rollout: { id: 'r', atMs: 0, steps: {}, previous } }
}

test.each([
  ['1883', '1883/tcp -> 1883'],
  ['2222:22/TCP', '2222/tcp -> 22'],
  ['127.0.0.1:53:5353/udp', '127.0.0.1:53/udp -> 5353'],
  ['[0:0::1]:25:25', '[::1]:25/tcp -> 25'],
  ['[::]:25:25', '25/tcp -> 25'],
  ['7000-7002:8000-8002/udp', '7000-7002/udp -> 8000-8002'],
])('%s means %s', (entry, text) => {
  expect(describePublished({ 'fnd.io/publish': entry })).toEqual([text])
})

test.each([
  '127.0.0.1:80',
  '127.1:80:80',
  '300.0.0.1:80:80',
  '[1::2::3]:80:80',
  '80-82:80',
  '82-80',
  '65535-65536',
  '1000-1128',
  '80:80,127.0.0.1:80:81',
  '0.0.0.0:80:80,10.0.0.1:80:80',
  '80:80,',
])('%s is refused', entry => {
  expect(published.ports.type.parse(entry)).toBeUndefined()
})

test('one number can serve both protocols, and several addresses', () => {
  const entries = '53:53,53:53/udp,10.0.0.1:80:80,10.0.0.2:80:81,0.0.0.0:25:25,[::1]:25:25'
  expect(published.ports.type.read(entries)).toHaveLength(6)
})

test('only a change of its own ports restarts a service, and none does with any-port', () => {
  const identity = (settings: Record<string, unknown>) => instanceIdentityOf(routeOf(settings))
  expect(identity({ publish: '2222:22' })).toBe(identity({ publish: '222:22,53/udp' }))
  expect(identity({ publish: '2222:22' })).not.toBe(identity({ publish: '2222:23' }))
  expect(identity({ publish: '53/udp' })).not.toBe(identity({}))
  expect(identity({ 'any-port': true, publish: '2222:22' })).toBe(identity({ 'any-port': true }))
  expect(tcpPortsOf(routeOf({ tcp: '80', publish: '2222:22,53/udp' }).fn)).toEqual([80, 22])
  expect(hasPrivatePorts(routeOf({ publish: '53/udp' }).fn)).toBe(true)
})

test('in a rollout, a port leads to the old version, and a removed one is closed', () => {
  const old = routeOf({ publish: '2222:22,25:25' })
  const route = rolloutOf(old, routeOf({ publish: '2222:23', 'proxy-protocol': '22,23' }))
  expect(tcpPortsOf(served(route).fn)).toEqual([22, 25])
  expect(planPorts([route])).toMatchObject([{ port: 2222, target: 22, hasProxyHeader: false }])
})

test('of two services that have claimed one port at once, the first keeps it', () => {
  const routes = [routeOf({ publish: '2222:22' }), routeOf({ publish: '127.0.0.1:2222:22' }, 'new')]
  expect(planPorts(routes).map(one => one.lostTo)).toEqual([undefined, 'shop/git'])
})

test('the ports of a Compose file and of the image have addresses, after those in tcp', () => {
  const ports = { 'fnd-deploy/ports': '80,5432', 'fnd-deploy/image-ports': '22,80' }
  const addresses = describeAddresses(routeOf({ 'any-port': true, tcp: '5432', ...ports }).fn)
  expect(addresses?.map(one => [one.port, one.is_for_tunnels])).toEqual([
    [5432, undefined],
    [80, true],
    [22, true],
  ])
  expect(describeAddresses(routeOf(ports).fn)).toBeUndefined()
})
