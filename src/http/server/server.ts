/** The HTTP server for clients. docs/decisions/0008-http-server.md says why it is not Bun's. */
import { guard, type ServeOptions, type ServerContext, sweepMs } from './connections.ts'
import { Http1Connection } from './http1.ts'
import type { PortOptions } from './layered-port.ts'
import { TcpTransport } from './transport.ts'

export type ServerOptions = ServeOptions & PortOptions

export interface HttpServer {
  readonly port: number
  /** The listening socket. */
  readonly fd: number
  /**
   * Closes the port, and resolves when no request is under way. Open connections are served once
   * more, because a request may be in transit; with `isForced` they are closed at once.
   */
  stop(isForced?: boolean): Promise<void>
}

const stopPollMs = 50

/** A server that accepts calls from clients. */
export interface StoppableListener {
  /** Closes the port, and resolves when all connections have closed. `isForced` closes them. */
  stop(isForced?: boolean): Promise<void>
}

export interface Listener extends HttpServer {
  /** The node's URL for clients on this machine. */
  readonly url: string
}

/** Rejects if the address cannot be bound. */
export async function listenHttp(options: ServerOptions): Promise<HttpServer> {
  const server: ServerContext = { ...options, connections: new Set(), isStopping: false }
  const { connections } = server
  const listener =
    options.tls === undefined && options.isProxy === undefined
      ? openPlainPort(server, options)
      : await (await import('./layered-port.ts')).openLayeredPort(server, options)
  const sweep = setInterval(() => {
    for (const connection of connections) guard(server, connection, () => connection.sweep())
    if (server.isStopping && connections.size === 0) clearInterval(sweep)
  }, sweepMs).unref()
  return {
    port: options.port || listener.port,
    fd: listener.fd,
    async stop(isForced = false) {
      if (!server.isStopping) listener.stop()
      server.isStopping = true
      for (const connection of connections) {
        if (isForced) connection.destroy()
        else connection.goAway?.()
      }
      if (isForced || connections.size === 0) return
      do await Bun.sleep(stopPollMs)
      while (connections.values().some(connection => connection.isBusy))
    },
  }
}

function openPlainPort(server: ServerContext, { hostname, port, fd }: PortOptions) {
  const socket = TcpTransport.handlers((transport, address) => {
    new Http1Connection(server, transport, address.replace(/^::ffff:/, ''), 'http')
  })
  socket.error = (failed, error) => {
    server.onError(error)
    failed.terminate()
  }
  // Bun's types lack `fd`, both as an option and as a property.
  const address = { hostname, port, ...(fd === undefined ? {} : { fd }) }
  const listener = Bun.listen({ ...address, exclusive: true, allowHalfOpen: true, socket })
  return listener as typeof listener & { readonly fd: number }
}
