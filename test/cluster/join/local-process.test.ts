import { expect, test } from 'bun:test'
import { inodeOf, isTrustedLocalProcess } from '../../../src/cluster/join/local-process.ts'
import { isClientTrusted } from './local-process-setup.ts'

test('a process of the same user is trusted over every local address', async () => {
  expect(await isClientTrusted('127.0.0.1', '127.0.0.1', [])).toBe(true)
  expect(await isClientTrusted('::', '127.0.0.1', [])).toBe(true)
  expect(await isClientTrusted('::1', '::1', [])).toBe(true)
})

test('a connection that the kernel does not list is not trusted', async () => {
  const endpoints = { remoteAddress: '127.0.0.1', remotePort: 1, localAddress: '127.0.0.1' }
  expect(await isTrustedLocalProcess({ ...endpoints, localPort: 2 })).toBe(false)
})

test('a socket that has closed, and so has no ports, is not trusted', async () => {
  const socket = { open: () => {}, data: () => {} }
  using listener = Bun.listen({ hostname: '127.0.0.1', port: 0, socket })
  const closed = await Bun.connect({ hostname: '127.0.0.1', port: listener.port, socket })
  closed.terminate()
  expect(closed.remotePort).toBeUndefined()
  expect(await isTrustedLocalProcess(closed)).toBe(false)
})

test("the kernel's socket table is parsed", () => {
  const table = [
    '  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout',
    '   0: 0100007F:1F91 0100007F:C350 01 00000000:00000000 00:00000000 00000000     0        0 11 1',
    '   1: 0100007F:C350 0100007F:1F91 01 00000000:00000000 00:00000000 00000000  1000        0 22 1',
    '   2: 0100007F:C351 0100007F:1F91 06 00000000:00000000 00:00000000 00000000     0        0 0 1',
    '   3: 00000000000000000000000001000000:C352 00000000000000000000000001000000:1F91 01 ' +
      '00000000:00000000 00:00000000 00000000     0        0 33 1',
    '   4: 0000000000000000FFFF00000100007F:C353 0000000000000000FFFF00000100007F:1F91 01 ' +
      '00000000:00000000 00:00000000 00000000     0        0 44 1',
    '',
  ].join('\n')
  const of = (address: string, remotePort: number) =>
    inodeOf(table, { remoteAddress: address, remotePort, localAddress: address, localPort: 8081 })
  expect([0xc350, 0xc351, 0xc352, 0xc353].map(port => of('127.0.0.1', port))).toEqual([
    '22',
    undefined,
    undefined,
    '44',
  ])
  expect(of('::1', 0xc352)).toBe('33')
  expect(of('::ffff:127.0.0.1', 0xc350)).toBe('22')
  expect(of('127.0.0.2', 0xc350)).toBeUndefined()
})
