import { afterEach, describe, expect, test } from 'bun:test'
import { connect } from 'node:net'
import { ask, received, serve, stopServers } from './serve.ts'

afterEach(stopServers)

function exchange(port: number, bytes: string | Uint8Array): Promise<string> {
  const socket = connect(port, '127.0.0.1')
  socket.write(bytes)
  return received(socket)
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
    [v2(0x21, 0x21, v6), '2001:db8:0:0:0:0:0:1'],
    [v2(0x20, 0, []), '127.0.0.1'],
  ])('tells who calls: %#', async (header, caller) => {
    const { port } = await serve({ isProxy: () => true })
    const sent = Buffer.concat([Buffer.from(header), Buffer.from(ask('GET /'))])
    expect(await exchange(port, sent)).toEndWith(`["GET","","${caller}"]`)
  })

  test('is asked of proxies, and of nobody else', async () => {
    const [strict, plain] = [
      await serve({ isProxy: () => true }),
      await serve({ isProxy: () => false }),
    ]
    expect(await exchange(strict.port, ask('GET /'))).toBe('')
    expect(await exchange(plain.port, ask('GET /'))).toEndWith('["GET","","127.0.0.1"]')
    const claimed = `PROXY TCP4 203.0.113.9 10.0.0.1 1 2\r\n${ask('GET /')}`
    expect(await exchange(plain.port, claimed)).toMatch(/^HTTP\/1\.1 [45]/)
  })

  test('may come in pieces, before a large body', async () => {
    const { port } = await serve({ isProxy: () => true })
    const body = 'x'.repeat(5_000_000)
    const request = ask('POST /', `content-length: ${body.length}\r\n`, body)
    const text = `PROXY TCP4 203.0.113.9 10.0.0.1 1 2\r\n${request}`
    const answer = await new Promise<string>(resolve => {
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
    expect(answer).toEndWith('x","203.0.113.9"]')
    expect(answer.length).toBeGreaterThan(body.length)
  })
})
