import { afterEach, expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect } from 'node:net'
import { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { errors, makeTls, serve, stopServers } from './serve.ts'

afterEach(stopServers)

test('a damaged record ends its connection, and does not count as a bug', async () => {
  const { port } = await serve({ tls: await makeTls() })
  const plain = connect(port, '127.0.0.1').on('error', () => {})
  const socket = new Duplex({ read() {}, write: (bytes, _, done) => plain.write(bytes, done) })
  plain.on('data', bytes => socket.push(bytes))
  socket.on('error', () => {})
  const secure = connectTls({ socket, rejectUnauthorized: false }).on('error', () => {})
  secure.write('GET / HTTP/1.1\r\nhost: x\r\n\r\n')
  await once(secure, 'data')
  plain.write(Buffer.from([23, 3, 3, 0, 32, ...Buffer.alloc(32)]))
  await new Promise(resolve => plain.once('close', resolve))
  expect(errors).toEqual([])
})
