/** A port whose connections begin with a PROXY header, with TLS, or with both. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import type { ServerContext } from './connections.ts'
import { Http1Connection } from './http1.ts'
import { parseProxyHeader } from './proxy-protocol.ts'
import { StreamTransport } from './stream-transport.ts'
import type { TlsTerminator } from './tls.ts'

export interface PortOptions {
  readonly hostname: string
  readonly port: number
  /** Connections from these addresses begin with a PROXY header, and no others. */
  readonly isProxy?: ((address: string) => boolean) | undefined
  readonly tls?: TlsTerminator
}

const headerMsMax = 10_000

export async function openLayeredPort(server: ServerContext, options: PortOptions) {
  const { hostname, port, isProxy, tls } = options
  const listener = createServer({ allowHalfOpen: true, noDelay: true }, socket => {
    socket.on('error', () => socket.destroy())
    const peer = (socket.remoteAddress ?? '').replace(/^::ffff:/, '')
    const serve = (address = peer) => {
      if (tls !== undefined) tls.accept(server, socket, address)
      else new Http1Connection(server, new StreamTransport(socket), address, 'http')
    }
    if (isProxy?.(peer) === true) readProxyHeader(socket, serve)
    else serve()
  })
  await once(listener.listen(port, hostname), 'listening')
  listener.on('error', server.onError)
  return { port: (listener.address() as AddressInfo).port, stop: () => void listener.close() }
}

function readProxyHeader(socket: Socket, then: (address?: string) => void): void {
  const drop = () => void socket.destroy()
  const timer = setTimeout(drop, headerMsMax).unref()
  let bytes = Buffer.alloc(0)
  const read = (piece: Buffer) => {
    bytes = Buffer.concat([bytes, piece])
    const header = parseProxyHeader(bytes)
    if (header === 'more') return
    clearTimeout(timer)
    if (header === 'bad') return drop()
    socket.off('data', read).off('end', drop).pause()
    socket.unshift(bytes.subarray(header.length))
    then(header.address)
  }
  socket.on('data', read).on('end', drop)
}
