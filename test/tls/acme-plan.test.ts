import { expect, test } from 'bun:test'
import { readConfig } from '../../src/config.ts'
import { nextOrder, renewalMs, retryDelayMs, wantedNames } from '../../src/tls/acme-plan.ts'

test('hosts get certificates unless they are private, or a file covers them', () => {
  const hosts = ['a.test', 'a.shop.test', 'a.b.shop.test', 'intranet', 'x.localhost', '10.0.0.1']
  expect(wantedNames(['fn.internal'], hosts, ['a.test', '*.shop.test'])).toEqual([
    'fn.internal',
    'a.b.shop.test',
  ])
})

test('an order is due by its time or by a new directory; failing names come last', () => {
  const rows = new Map([
    ['failing', { directory: 'd', dueMs: 10, failures: 2 }],
    ['good', { directory: 'd', dueMs: 20, failures: 0 }],
  ])
  const at = (nowMs: number, directory = 'd') => nextOrder([...rows.keys()], rows, directory, nowMs)
  expect([at(9), at(10), at(20), at(0, 'other')]).toEqual([undefined, 'failing', 'good', 'good'])
})

test('neither failures nor a wrong clock flood the authority', () => {
  expect([1, 2, 5000].map(failures => retryDelayMs(failures) / 60_000)).toEqual([3, 6, 360])
  expect(renewalMs({ notAfterMs: 190 }, 100)).toBe(160)
  expect(renewalMs({ notAfterMs: 50 }, 100)).toBeGreaterThan(3_600_000)
})

test('--acme chooses the ports and the public URL', () => {
  expect(readConfig({ acme: 'Bücher.test, b.test' }, {})).toMatchObject({
    config: {
      port: 443,
      publicUrl: 'https://xn--bcher-kva.test',
      tls: { redirectListen: { host: '0.0.0.0', port: 80 } },
      cluster: { peerListen: { port: 8081 } },
    },
  })
})

test.each([
  ['FND_ACME', '*.a.test'],
  ['FND_ACME', 'https://a.test'],
  ['FND_ACME', 'a.test/x'],
  ['FND_ACME', '10.0.0.1'],
  ['FND_ACME', 'true'],
  ['FND_ACME_DIRECTORY', 'http://127.0.0.1/dir'],
  ['FND_ACME_EMAIL', 'ada'],
  ['FND_ACME_EAB', 'id'],
  ['FND_ACME_CA', '/etc/ca.pem'],
])('%s=%s is refused', (name, value) => {
  const read = readConfig({}, { FND_ACME: 'a.test', [name]: value })
  expect(read).toEqual({ ok: false, faults: [expect.stringContaining(`${name}:`)] })
})
