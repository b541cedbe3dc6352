/** A port that closes resets no connection that was opened before. */
import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { acceptWaitingConnections } from '../../src/http/server/server.ts'
import { serve } from './serve.ts'

const request = 'GET / HTTP/1.1\r\nHost: x\r\n\r\n'
const statusOf = (socket: Socket) => text(socket).then(all => all.slice(0, 12), String)

test('connections that wait to be accepted are served', async () => {
  const server = await serve({ handle: () => new Response('ok') })
  // The kernel completes these connections while the event loop does not turn.
  const sockets = Array.from({ length: 45 }, () => connect(server.port, '127.0.0.1'))
  const statuses = Promise.all(sockets.map(statusOf))
  for (const socket of sockets) socket.write(request)
  await new Promise(resolve => process.nextTick(resolve))
  Bun.sleepSync(50)
  await acceptWaitingConnections()
  await server.stop()
  await server.stop(true)
  expect(new Set(await statuses)).toEqual(new Set(['HTTP/1.1 200']))
})

test('a new connection may send its first request late', async () => {
  const server = await serve({ handle: () => new Response('ok') })
  const socket = connect(server.port, '127.0.0.1')
  await once(socket, 'connect')
  const stopped = server.stop().then(() => server.stop(true))
  const status = statusOf(socket)
  await Bun.sleep(200)
  socket.write(request)
  expect(await status).toBe('HTTP/1.1 200')
  await stopped
})
