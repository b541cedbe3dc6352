/** The sockets on which Redis clients connect. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { type Address, formatAddress } from '../../base/address.ts'
import { isSystemError } from '../../exec/process/libc.ts'
import { StreamTransport } from '../../http/server/stream-transport.ts'
import type { TlsTerminator } from '../../http/server/tls.ts'
import { probeAfterMs, TcpTransport } from '../../http/server/transport.ts'
import type { RedisServer } from './server.ts'

export interface Port extends Address, Disposable {}

const handshakeMsMax = 10_000

/** Binds synchronously, in the calling thread's network namespace. Throws if that fails. */
export function openPlainPort(server: RedisServer, { host, port }: Address): Port {
  let remotePort = 0
  const handlers = TcpTransport.handlers((transport, remoteHost) =>
    server.accept(transport, formatAddress({ host: remoteHost, port: remotePort })),
  )
  const socket: typeof handlers = {
    ...handlers,
    open: opened => {
      remotePort = opened.remotePort
      return handlers.open?.(opened)
    },
    error: (failed, error) => {
      server.onFault(error, 'Redis connection')
      failed.terminate()
    },
  }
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
      return openPlainPort(server, { host, port })
    }
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
  }
  const opened = openPlainPort(server, { host, port: 0 })
  try {
    writeFileSync(path, `${opened.port}\n`)
  } catch (cause) {
    // On a full disk the port works all the same, and may differ after a restart.
    if (!isSystemError(cause)) throw cause
  }
  return opened
}

export async function openTlsPort(
  server: RedisServer,
  { host, port }: Address,
  tls: TlsTerminator,
): Promise<Port> {
  const listener = createServer({ allowHalfOpen: true, noDelay: true }, plain => {
    plain.on('error', () => plain.destroy()).setKeepAlive(true, probeAfterMs)
    const address = formatAddress({ host: plain.remoteAddress ?? '', port: plain.remotePort ?? 0 })
    tls.secure(plain, handshakeMsMax, socket => server.accept(new StreamTransport(socket), address))
  })
  await once(listener.listen({ host, port }), 'listening')
  listener.on('error', error => server.onFault(error, 'Redis listener'))
  const bound = listener.address() as AddressInfo
  return { host, port: bound.port, [Symbol.dispose]: () => void listener.close() }
}
