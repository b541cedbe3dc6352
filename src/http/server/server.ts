/**
 * The HTTP server for clients. docs/decisions/0008-http-server.md says why it is not Bun's.
 *
 * Every port is a plain TCP listener. A connection from a trusted proxy first gives its PROXY
 * header. It is then served as HTTP/1.1 (`http1.ts`), or handed to `tls.ts`, after whose handshake
 * it speaks HTTP/1.1 or HTTP/2 (`http2/`). One sweep over all connections of a port enforces their
 * timeouts.
 */

import { backgroundClock } from '../../base/time/clock.ts'
import { PacedTimer } from '../../base/time/paced-timer.ts'
import { guard, type ServeOptions, type ServerContext, sweepMs } from './connections.ts'
import { Http1Connection } from './http1.ts'
import type { OpenResponses } from './open-responses.ts'
import type { TlsTerminator } from './tls.ts'
import { TcpTransport } from './transport.ts'

interface PortOptions {
  readonly hostname: string
  readonly port: number
  /** An inherited socket that already listens on this address. */
  readonly fd?: number | undefined
  /** Connections from these addresses begin with a PROXY header, and no others. */
  readonly isProxy?: ((address: string) => boolean) | undefined
  /** Called when a proxy's connection is dropped because it has no valid PROXY header. */
  readonly onBadProxyHeader?: (address: string) => void
  /** The address that all clients of this port are taken to have. */
  readonly clientAddress?: string
  readonly tls?: TlsTerminator
  readonly responses?: OpenResponses
}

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
const quickTurnMs = 1
const closingTurnsMax = 50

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
  return listenHttpSync(options, options.isProxy && (await import('./proxied.ts')))
}

type Proxied = typeof import('./proxied.ts')

/** Binds in the calling thread's network namespace. `isProxy` needs `proxied`. */
export function listenHttpSync(options: ServerOptions, proxied?: Proxied): HttpServer {
  const onConnection = (): void => sweeps.wake()
  const server: ServerContext = {
    ...options,
    connections: new Set(),
    isStopping: false,
    onConnection,
  }
  const { connections } = server
  const sweeps = new PacedTimer(
    backgroundClock,
    'timing connections out',
    { busyMs: sweepMs },
    () => {
      for (const connection of connections) guard(server, connection, () => connection.sweep())
      return connections.size > 0
    },
  )
  const listener = openPort(server, options, proxied)
  options.responses?.watch(connections)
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
      while (connections.values().some(({ isBusy, isNew }) => isBusy || isNew))
    },
  }
}

/**
 * Closing a port resets the connections that the kernel has completed and fnd has not accepted.
 * They pile up during a slow turn of the event loop, so this resolves right after a quick one.
 * A socket that systemd holds needs no such care: its connections wait for the next process.
 */
export async function acceptWaitingConnections(): Promise<void> {
  const nextTurn = () => new Promise(resolve => setImmediate(resolve))
  await nextTurn()
  for (let turns = 0; turns < closingTurnsMax; turns += 1) {
    const fromMs = performance.now()
    await nextTurn()
    if (performance.now() - fromMs < quickTurnMs) return
  }
}

function openPort(server: ServerContext, options: PortOptions, proxied: Proxied | undefined) {
  const { hostname, port, fd, tls, isProxy, onBadProxyHeader } = options
  const serve = (transport: TcpTransport, address: string) => {
    if (tls === undefined) new Http1Connection(server, transport, address, 'http')
    else tls.accept(server, transport, address)
  }
  const socket = TcpTransport.handlers((transport, peer) => {
    if (isProxy?.(peer)) proxied?.readProxyHeader(transport, peer, serve, onBadProxyHeader)
    else serve(transport, options.clientAddress ?? peer)
  }, server.onError)
  // Bun's types lack `fd`, both as an option and as a property.
  const address = { hostname, port, ...(fd === undefined ? {} : { fd }) }
  const listener = Bun.listen({ ...address, exclusive: true, allowHalfOpen: true, socket })
  return listener as typeof listener & { readonly fd: number }
}
