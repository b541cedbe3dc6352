/** The sockets on which Redis clients connect. */
import { readFileSync, writeFileSync } from 'node:fs'
import { type Address, formatAddress } from '../../base/parse/address.ts'
import type { TlsTerminator } from '../../http/server/tls.ts'
import { TcpTransport } from '../../http/server/transport.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { RedisServer } from './server.ts'

export interface Port extends Address, Disposable {}

const handshakeMsMax = 10_000

/** Binds synchronously, in the calling thread's network namespace. Throws if that fails. */
export function openPort(server: RedisServer, { host, port }: Address, tls?: TlsTerminator): Port {
  const accept = (transport: TcpTransport, peer: string) => {
    const address = formatAddress({ host: peer, port: transport.peerPort })
    if (tls === undefined) server.accept(transport, address)
    else tls.secure(transport, peer, handshakeMsMax, () => server.accept(transport, address))
  }
  const socket = TcpTransport.handlers(accept, error => server.onFault(error, 'Redis connection'))
  const listener = Bun.listen({
    hostname: host,
    port,
    exclusive: true,
    allowHalfOpen: true,
    socket,
  })
  return { host, port: listener.port, [Symbol.dispose]: () => listener.stop() }
}

/** Binds the loopback port that `path` remembers, or else one that the kernel knows to be free. */
export function openRememberedPort(server: RedisServer, path: string): Port {
  const host = '127.0.0.1'
  try {
    const port = Number(readFileSync(path, 'utf8'))
    if (Number.isInteger(port) && port > 0 && port < 2 ** 16) {
      return openPort(server, { host, port })
    }
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
  }
  const opened = openPort(server, { host, port: 0 })
  try {
    writeFileSync(path, `${opened.port}\n`)
  } catch (cause) {
    // On a full disk the port works all the same, and may differ after a restart.
    if (!isSystemError(cause)) throw cause
  }
  return opened
}
