import { afterEach, describe, expect, test } from 'bun:test'
import { connect } from 'node:net'
import { rawRequest, readAll, serve, stopServers } from './serve.ts'

afterEach(stopServers)

function exchange(
  port: number,
  bytes: string | Uint8Array,
  localAddress = '127.0.0.1',
): Promise<string> {
  const socket = connect({ port, host: '127.0.0.1', localAddress })
  socket.write(bytes)
  return readAll(socket)
}

describe('the PROXY protocol', () => {
  const signature = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1')
  const v2 = (command: number, family: number, addresses: readonly number[]) =>
    Buffer.concat([signature, Buffer.from([command, family, 0, addresses.length, ...addresses])])
  const v6 = [0x20, 0x01, 0x0d, 0xb8, ...Array(11).fill(0), 1, ...Array(16).fill(0), 1, 2, 3, 4]

  test.each([
    ['PROXY TCP4 203.0.113.9 10.0.0.1 56324 443\r\n', '203.0.113.9'],
    ['PROXY TCP6 2001:db8::1 ::1 56324 443\r\n', '2001:db8::1'],
    ['PROXY UNKNOWN\r\n', '127.0.0.1'],
    [v2(0x21, 0x11, [203, 0, 113, 9, 10, 0, 0, 1, 1, 2, 3, 4]), '203.0.113.9'],
    [v2(0x21, 0x21, v6), '2001:db8::1'],
    [v2(0x21, 0x21, [...Array(10).fill(0), 255, 255, 192, 0, 2, 1, ...v6.slice(16)]), '192.0.2.1'],
    ['PROXY TCP6 ::ffff:192.0.2.1 ::1 1 2\r\n', '192.0.2.1'],
    ['PROXY TCP6 2001:0DB8:0:0:0:0:0:1 ::1 1 2\r\n', '2001:db8::1'],
    [v2(0x20, 0, []), '127.0.0.1'],
  ])("provides the client's address: %#", async (header, caller) => {
    const { port } = await serve({ isProxy: () => true })
    const sent = Buffer.concat([Buffer.from(header), Buffer.from(rawRequest('GET /'))])
    expect(await exchange(port, sent)).toEndWith(`["GET","","${caller}"]`)
  })

  test.each([
    'PROXY TCP4 abc 10.0.0.1 1 2\r\n',
    'PROXY TCP4 2001:db8::1 ::1 1 2\r\n',
    'PROXY TCP6 203.0.113.9 10.0.0.1 1 2\r\n',
    'PROXY TCP4 203.0.113.9\r\n',
    'PROXY TCP4 203.0.113.9 10.0.0.1 1 65536\r\n',
    v2(0x22, 0x11, Array(12).fill(1)),
    v2(0x21, 0x41, Array(12).fill(1)),
    v2(0x21, 0x13, Array(12).fill(1)),
    v2(0x21, 0x11, [1, 2, 3, 4]),
  ])('drops a connection with a malformed header, and reports it: %#', async header => {
    const reported: string[] = []
    const { port } = await serve({
      isProxy: () => true,
      onBadProxyHeader: one => reported.push(one),
    })
    const sent = Buffer.concat([Buffer.from(header), Buffer.from(rawRequest('GET /'))])
    expect([await exchange(port, sent), reported]).toEqual(['', ['127.0.0.1']])
  })

  test('is required from proxies, optional locally, and refused from others', async () => {
    const [strict, plain] = [
      await serve({ isProxy: () => true }),
      await serve({ isProxy: () => false }),
    ]
    expect(await exchange(strict.port, rawRequest('GET /'), '127.0.0.9')).toBe('')
    expect(await exchange(strict.port, rawRequest('GET /'))).toEndWith('["GET","","127.0.0.1"]')
    expect(await exchange(plain.port, rawRequest('GET /'))).toEndWith('["GET","","127.0.0.1"]')
    const claimed = `PROXY TCP4 203.0.113.9 10.0.0.1 1 2\r\n${rawRequest('GET /')}`
    expect(await exchange(plain.port, claimed)).toMatch(/^HTTP\/1\.1 [45]/)
  })

  test('may arrive in pieces, before a large body', async () => {
    const { port } = await serve({ isProxy: () => true })
    const body = 'x'.repeat(5_000_000)
    const request = rawRequest('POST /', `content-length: ${body.length}\r\n`, body)
    const text = `PROXY TCP4 203.0.113.9 10.0.0.1 1 2\r\n${request}`
    const response = await new Promise<string>(resolve => {
      let got = ''
      const socket = connect(port, '127.0.0.1', async () => {
        for (const piece of [text.slice(0, 3), text.slice(3, 30), text.slice(30)]) {
          socket.write(piece)
          await Bun.sleep(20)
        }
      })
      socket.on('data', piece => {
        got += piece
      })
      socket.on('close', () => resolve(got))
    })
    expect(response).toEndWith('x","203.0.113.9"]')
    expect(response.length).toBeGreaterThan(body.length)
  })
})
