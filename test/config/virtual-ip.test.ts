import { expect, test } from 'bun:test'
import { type ConfigFlags, readConfig } from '../../src/config/config.ts'

function read(flags: ConfigFlags, env: Record<string, string> = {}) {
  const result = readConfig(flags, env)
  return result.ok ? result.config.virtualIp : result.errors.join('\n')
}

test('there is no virtual IP unless one is given', () => {
  expect(read({})).toBeUndefined()
})

test('addresses of both families are read, with or without a prefix', () => {
  const env = { FND_VIRTUAL_IP: '2001:DB8:0:0::a:100/64, 10.0.0.100', FND_LISTEN: '[::]:80' }
  const v6 = Buffer.from('20010db80000000000000000000a0100', 'hex')
  expect(read({}, env)).toMatchObject({
    addresses: [
      { host: '10.0.0.100', prefixLength: 32, bytes: Buffer.of(10, 0, 0, 100) },
      { host: '2001:db8::a:100', prefixLength: 64, bytes: v6 },
    ],
  })
})

test.each([
  ...['lb.example', '10.0.0.300/24', '10.0.0.1/33', '10.0.0.1/0', '10.0.0.1/', '10.0.0.1:80'],
  ...['10.0.0.0/24', '10.0.0.255/24', '0.0.0.0', '127.0.0.2', '224.0.0.1'],
  ...['::', '::1', 'ff02::1', 'fe80::1/64', '2001:db8::1/129'],
])('%s is refused', virtualIp => {
  expect(read({ virtualIp, listen: '[::]:80' })).toContain('is not a unicast address')
})

test('the listener must cover the address, unless a command moves it', () => {
  const flags = { virtualIp: '10.0.0.100/24', listen: '10.0.0.1:80' }
  expect(read(flags)).toContain('use --listen 0.0.0.0:<port>')
  expect(read({ virtualIp: '2001:db8::1/64' })).toContain('use --listen [::]:<port>')
  expect(read({ ...flags, virtualIpCommand: 'move' })).toMatchObject({ command: { text: 'move' } })
})

test('the address cannot be the one at which peers reach the node', () => {
  for (const own of [{ advertise: '10.0.0.100' }, { peerListen: '10.0.0.100:8081' }]) {
    expect(read({ virtualIp: '10.0.0.100/24', ...own })).toContain('moves between nodes')
  }
})

test('an interface that would be ignored is refused', () => {
  expect(read({ virtualIpInterface: 'eth0' })).toContain('needs --virtual-ip')
})
