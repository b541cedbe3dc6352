import { expect, test } from 'bun:test'
import type { Config } from '../../src/config/config.ts'
import { apiUrlOf } from '../../src/node/cluster/member.ts'

const urlWith = (config: object, peerHost = '10.0.0.7') =>
  apiUrlOf({ publicUrl: '', host: '0.0.0.0', ...config } as Config, peerHost, 8080)

test('the API URL of a node has the scheme of its listener, and no wildcard address', () => {
  expect(urlWith({})).toBe('http://10.0.0.7:8080')
  expect(urlWith({ tls: {} })).toBe('https://10.0.0.7:8080')
  expect(urlWith({ host: '::' }, 'fd00::7')).toBe('http://[fd00::7]:8080')
  expect(urlWith({ host: '127.0.0.1' })).toBe('http://127.0.0.1:8080')
  expect(urlWith({ publicUrl: 'https://fn.example.com' })).toBe('https://fn.example.com')
})
