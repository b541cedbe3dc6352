import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { sendCheck } from '../../src/ports/primary-check.ts'

async function checkAgainst(respond: (socket: Socket) => unknown): Promise<string> {
  const host = '127.0.0.1'
  const server = createServer(one =>
    one.on('error', () => undefined).once('data', () => respond(one)),
  )
  await once(server.listen(0, host), 'listening')
  const { port } = server.address() as AddressInfo
  return sendCheck({ host, port }, { port, path: '/' }).finally(() => server.close())
}

test('a check tells silence from a failure', async () => {
  expect(await checkAgainst(() => undefined)).toBe('silent')
  for (const text of ['', '-ERR 200\r\n', 'HTTP/1.1 503 Standby\r\n\r\n'])
    expect(await checkAgainst(socket => socket.end(text))).toBe('fails')
})

test('a server can send its body after the check has passed', async () => {
  const served = Promise.withResolvers<Socket>()
  const respond = (socket: Socket): unknown =>
    socket.write('HTTP/1.0 200 OK\r\n\r\n', () => served.resolve(socket))
  expect(await checkAgainst(respond)).toBe('passes')
  const socket = await served.promise
  await Bun.sleep(50)
  expect(socket.readyState).toBe('open')
  socket.end('body')
})
