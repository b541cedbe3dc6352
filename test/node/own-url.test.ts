import { expect, test } from 'bun:test'
import { ownUrlsOf } from '../../src/node/own-url.ts'

const ipv4 = (address: string, internal = false) => [{ address, family: 'IPv4' as const, internal }]
const interfaces = () => ({
  lo: ipv4('127.0.0.1', true),
  eth0: ipv4('10.0.0.5'),
  docker0: ipv4('172.17.0.1'),
})
const local = 'http://127.0.0.1:8080'
const named = 'https://fn.example.com'

test.each([
  ['127.0.0.1', local, '', false, local, undefined],
  ['0.0.0.0', local, '', false, local, 'http://172.17.0.1:8080'],
  ['10.0.0.5', 'http://10.0.0.5:81', '', false, 'http://10.0.0.5:81', 'http://10.0.0.5:81'],
  ['127.0.0.1', local, named, false, local, named],
  ['0.0.0.0', local, named, true, named, named],
  ['0.0.0.0', 'https://127.0.0.1:443', named, false, named, named],
])('on %s as %s, public URL "%s", PROXY %p', (host, url, publicUrl, hasProtocol, own, other) => {
  const config = { host, publicUrl, proxies: { hasProtocol } }
  expect(ownUrlsOf(config, url, interfaces)).toEqual({ process: own, container: other })
})

test('containers get an address that the host has only got after the start of fnd', () => {
  const config = { host: '0.0.0.0', publicUrl: '', proxies: { hasProtocol: false } }
  let present = {}
  const urls = ownUrlsOf(config, local, () => present)
  expect(urls.container).toBeUndefined()
  present = interfaces()
  expect(urls.container).toBe('http://172.17.0.1:8080')
})
