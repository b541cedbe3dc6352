import { expect, test } from 'bun:test'
import { AF_INET, SOCK_STREAM } from '../../src/linux/constants.ts'
import { mustSyscall } from '../../src/linux/syscall.ts'
import { localAddressOf } from '../../src/network/host-routes.ts'
import { connectFrom } from '../../src/ports/published/server-sockets.ts'
import { socketNameOf } from '../../src/ports/published/socket-names.ts'
import { acceptClient, closeSocket } from '../../src/ports/published/sockets.ts'

test('a connection waits for a busy server, and fails at a closed port', async () => {
  using sockets = new DisposableStack()
  const listener = sockets.adopt(mustSyscall('socket', AF_INET, SOCK_STREAM, 0), closeSocket)
  const name = socketNameOf({ host: '127.0.0.1', port: 0 })
  mustSyscall('bind', listener, name, name.length)
  const connect = () => connectFrom('127.0.0.99', localAddressOf(listener))
  expect(await connect()).toBeUndefined()

  // With this backlog, the kernel drops a second client's SYN until the first has been accepted.
  mustSyscall('listen', listener, 0)
  sockets.adopt((await connect()) ?? expect.unreachable(), closeSocket)
  const waiting = connect()
  expect(await Promise.race([waiting, Bun.sleep(50).then(() => 'waits')])).toBe('waits')
  sockets.adopt(acceptClient(listener), closeSocket)
  const fd = sockets.adopt((await waiting) ?? expect.unreachable(), closeSocket)
  expect(localAddressOf(fd).host).toBe('127.0.0.99')
})
