/**
 * The HTTP listener. `Bun.serve` closes the connection silently on an unknown method, and takes
 * trailers for another request. Its `node:http` mode does neither, so the server is created in that
 * mode and its handler replaced, which skips Node's objects. 100 Continue is then ours to send.
 */
import { createServer } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { ProxyFront } from './proxy-front.ts'

export type ServerOptions = HttpOptions &
  ({ readonly websocket: Bun.WebSocketHandler<unknown> } | { readonly websocket?: never })

interface HttpOptions {
  readonly hostname: string
  readonly port: number
  /** Seconds, at most 255; 0 = none. */
  readonly idleTimeout: number
  /** A client that closes its sending side still gets its answer. */
  readonly allowsHalfClose?: boolean
  readonly fetch: (request: Request, server: Server) => Response | Promise<Response>
}

export type Server = Bun.Server<unknown>

/** A server at its port. */
export type Bound = Pick<HttpServer, 'bun' | 'stop'>
export type Bind = (options: ServerOptions) => Promise<Bound>

export interface HttpServer {
  readonly port: number
  /** Its `timeout` and `requestIP` work for any request, also after TLS replaced this server. */
  readonly bun: Server
  /** Where a request comes from; `''` when its caller has left. */
  addressOf(request: Request): string
  /** Resolves when the last request was answered; forced, connections are ended at once. */
  stop(isForced?: boolean): Promise<void>
}

/**
 * `isProxy` is given where connections of proxies begin with a PROXY header. Rejects when the
 * address cannot be had.
 */
export async function listenHttp(
  options: ServerOptions,
  isProxy?: (address: string) => boolean,
  bind: Bind = bindPlain,
): Promise<HttpServer> {
  if (isProxy === undefined) {
    const bound = await bind(options)
    const { bun } = bound
    return {
      port: bun.port ?? options.port,
      bun,
      addressOf: request => bun.requestIP(request)?.address ?? '',
      stop: isForced => bound.stop(isForced),
    }
  }
  const { hostname, port } = options
  const bound = await bind({ ...options, hostname: '127.0.0.1', port: 0 })
  const { bun } = bound
  const front = await ProxyFront.open({ hostname, port, innerPort: bun.port ?? 0, isProxy })
  return {
    port: front.port,
    bun,
    addressOf: request => {
      const from = bun.requestIP(request)
      return from === null ? '' : (front.callerAt(from.port) ?? from.address)
    },
    stop: isForced => {
      front.stop(isForced === true)
      return bound.stop(isForced)
    },
  }
}

async function bindPlain(options: ServerOptions): Promise<Bound> {
  // Only plain `Bun.serve` times out connections that never send anything.
  const server = options.idleTimeout > 0 ? undefined : await serveAsNode(options)
  // Limits of bodies are checked where their errors are known; bodies stream.
  const bun = server ?? Bun.serve({ ...options, maxRequestBodySize: Number.MAX_SAFE_INTEGER })
  return { bun, stop: isForced => bun.stop(isForced) }
}

async function serveAsNode(options: ServerOptions): Promise<Server | undefined> {
  const { hostname, port, fetch } = options
  const nodeServer = createServer({ keepAliveTimeout: 0, headersTimeout: 0, requestTimeout: 0 })
  Object.assign(nodeServer, { httpAllowHalfOpen: options.allowsHalfClose === true })
  nodeServer.on('clientError', refuse)
  const sockets = new Map<string, Socket>()
  nodeServer.on('connection', socket => {
    const name = nameOf(socket.remoteAddress, socket.remotePort)
    sockets.set(name, socket)
    socket.once('close', () => sockets.delete(name))
  })
  const listening = Promise.withResolvers<void>()
  nodeServer.once('error', listening.reject)
  nodeServer.listen(port, hostname, listening.resolve)
  await listening.promise
  const fields = Object.getOwnPropertySymbols(nodeServer).map(key => Reflect.get(nodeServer, key))
  const server: Server | undefined = fields.find(field => typeof field?.reload === 'function')
  if (server === undefined) {
    nodeServer.close()
    return undefined
  }
  const socketOf = (request: Request) => {
    const from = server.requestIP(request)
    return sockets.get(nameOf(from?.address, from?.port))
  }
  server.reload({
    ...options,
    fetch: request => {
      const { headers } = request
      if ((headers.get('transfer-encoding') ?? 'chunked').toLowerCase() !== 'chunked') {
        // Where such a body ends cannot be told, so nothing that follows may be read.
        answerLast(
          socketOf(request),
          '501 Not Implemented',
          'Only the transfer coding chunked is known',
        )
        return new Promise(() => undefined)
      }
      if (headers.has('expect')) socketOf(request)?.write('HTTP/1.1 100 Continue\r\n\r\n')
      return fetch(request, server)
    },
  })
  return server
}

function nameOf(address: string | undefined, port: number | undefined): string {
  return `${address} ${port}`
}

/** Answers what Bun cannot read as a request. */
function refuse(error: NodeJS.ErrnoException, socket: Duplex): void {
  const [status, reason] = refusals[error.code ?? ''] ?? ['400 Bad Request', 'This is not HTTP/1.1']
  answerLast(socket, status, reason)
}

/** Answers past Bun, and ends the connection. */
function answerLast(socket: Duplex | undefined, status: string, reason: string): void {
  if (socket?.writable !== true) return void socket?.destroy()
  const body = reason === '' ? '' : JSON.stringify({ message: reason })
  const type = reason === '' ? '' : 'content-type: application/json\r\n'
  const length = `content-length: ${body.length}\r\n`
  socket.end(`HTTP/1.1 ${status}\r\nconnection: close\r\n${type}${length}\r\n${body}`)
}

const refusals: Readonly<Record<string, readonly [status: string, reason: string]>> = {
  HPE_INVALID_METHOD: ['501 Not Implemented', 'The method is unknown; methods are in capitals'],
  HPE_INVALID_VERSION: ['505 HTTP Version Not Supported', 'fnd speaks HTTP/1.1'],
  HPE_HEADER_OVERFLOW: ['431 Request Header Fields Too Large', ''],
}
