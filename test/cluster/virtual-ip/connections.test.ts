import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { Connections } from '../../../src/cluster/virtual-ip/connections.ts'
import { writeSoon } from '../../../src/http/write-batch.ts'
import { syscall } from '../../../src/linux/syscall.ts'
import { until } from '../../until.ts'

/** The clients have the address 127.0.0.1, so a handover leaves their sockets alone. */
const hostname = '127.0.0.2'
const drain = () => new Connections(syscall, [Uint8Array.of(127, 0, 0, 2)]).drain(() => new Set())

test('a handover closes an idle connection, but not one whose request is unread', async () => {
  const accepted: Bun.Socket[] = []
  using server = Bun.listen({
    hostname,
    port: 0,
    socket: {
      open: socket => void accepted.push(socket),
      data: socket => void socket.end('response'),
    },
  })
  const [idle, waiting] = [connect(server.port, hostname), connect(server.port, hostname)]
  const idleEnd = once(idle.resume(), 'end')
  const response = text(waiting)
  await until(() => accepted.length === 2)
  // A node that gets no CPU time leaves a request in the kernel in the same way.
  for (const socket of accepted) socket.pause()
  await new Promise(resolve => waiting.write('request', resolve))
  await Bun.sleep(250)

  await drain()
  await idleEnd
  for (const socket of accepted) socket.resume()
  expect(await response).toBe('response')
})

test('a node that stalls during a handover still sends its pending response', async () => {
  const drained = Promise.withResolvers<void>()
  using server = Bun.listen({
    hostname,
    port: 0,
    socket: {
      data(socket) {
        drained.resolve(drain())
        Bun.sleepSync(250)
        writeSoon({ writePending: () => socket.end('response'), writeFailed: drained.reject })
      },
    },
  })
  const client = connect(server.port, hostname)
  client.write('request')
  const [response] = await Promise.all([text(client), drained.promise])
  expect(response).toBe('response')
})
