/** A port whose connections begin with a PROXY header, with TLS, or with both. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import type { ServerContext } from './connections.ts'
import { Http1Connection } from './http1.ts'
import { parseProxyHeader } from './proxy-protocol.ts'
import { StreamTransport } from './stream-transport.ts'
import type { TlsTerminator } from './tls.ts'
import { probeAfterMs } from './transport.ts'

export interface PortOptions {
  readonly hostname: string
  readonly port: number
  /** An inherited socket that already listens on this address. */
  readonly fd?: number | undefined
  /** Connections from these addresses begin with a PROXY header, and no others. */
  readonly isProxy?: ((address: string) => boolean) | undefined
  /** Called when a proxy's connection is dropped because it has no valid PROXY header. */
  readonly onBadProxyHeader?: (address: string) => void
  readonly tls?: TlsTerminator
}

const headerMsMax = 10_000

export async function openLayeredPort(server: ServerContext, options: PortOptions) {
  const { hostname, port, fd, isProxy, tls } = options
  const listener = createServer({ allowHalfOpen: true, noDelay: true }, socket => {
    socket.on('error', () => socket.destroy())
    socket.setKeepAlive(true, probeAfterMs)
    const peer = (socket.remoteAddress ?? '').replace(/^::ffff:/, '')
    const serve = (address = peer) => {
      if (tls !== undefined) tls.accept(server, socket, address)
      else new Http1Connection(server, new StreamTransport(socket), address, 'http')
    }
    if (isProxy?.(peer) === true)
      readProxyHeader(socket, serve, () => options.onBadProxyHeader?.(peer))
    else serve()
  })
  await once(listener.listen(fd === undefined ? { port, host: hostname } : { fd }), 'listening')
  listener.on('error', server.onError)
  return {
    port: (listener.address() as AddressInfo).port,
    fd: (listener as unknown as { _handle: { fd: number } })._handle.fd,
    stop: () => void listener.close(),
  }
}

/** The command line and health checks share the address of a proxy that runs on this machine. */
function isLocal({ remoteAddress, localAddress }: Socket): boolean {
  return remoteAddress === localAddress || /^(::ffff:)?127\.0\.0\.1$/.test(remoteAddress ?? '')
}

function readProxyHeader(
  socket: Socket,
  then: (address?: string) => void,
  onBad: () => void,
): void {
  const drop = () => void socket.destroy()
  const timer = setTimeout(drop, headerMsMax).unref()
  let bytes = Buffer.alloc(0)
  const read = (piece: Buffer) => {
    bytes = Buffer.concat([bytes, piece])
    const header = parseProxyHeader(bytes)
    if (header === 'more') return
    clearTimeout(timer)
    if (header === 'bad' || (header === 'absent' && !isLocal(socket))) {
      onBad()
      return drop()
    }
    socket.off('data', read).off('end', drop).pause()
    socket.unshift(header === 'absent' ? bytes : bytes.subarray(header.length))
    then(header === 'absent' ? undefined : header.address)
  }
  socket.on('data', read).on('end', drop)
}
