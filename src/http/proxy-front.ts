/**
 * A front for the PROXY protocol, which Bun's server does not speak: it strips the header, and
 * relays the connection to the server over loopback.
 */
import { connect, createServer, type Server, type Socket } from 'node:net'
import { parseProxyHeader } from './proxy-protocol.ts'

export interface ProxyFrontOptions {
  readonly hostname: string
  readonly port: number
  /** Where the server listens on 127.0.0.1. */
  readonly innerPort: number
  /** Connections from these addresses begin with the header, and no others. */
  readonly isProxy: (address: string) => boolean
}

const headerMs = 10_000

export class ProxyFront {
  readonly #options: ProxyFrontOptions
  readonly #server: Server
  readonly #sockets = new Set<Socket>()
  /** Client addresses, by the source port of the relayed connection. */
  readonly #callers = new Map<number, string>()

  /** Rejects when the address cannot be had. */
  static async open(options: ProxyFrontOptions): Promise<ProxyFront> {
    const front = new ProxyFront(options)
    const listening = Promise.withResolvers<void>()
    front.#server.once('error', listening.reject)
    front.#server.listen(options.port, options.hostname, listening.resolve)
    await listening.promise
    return front
  }

  private constructor(options: ProxyFrontOptions) {
    this.#options = options
    this.#server = createServer(socket => this.#take(socket))
  }

  get port(): number {
    const address = this.#server.address()
    return typeof address === 'object' && address !== null ? address.port : 0
  }

  /** The client address of the connection that the server sees from this port. */
  callerAt(port: number): string | undefined {
    return this.#callers.get(port)
  }

  stop(isForced: boolean): void {
    this.#server.close()
    if (isForced) for (const socket of this.#sockets) socket.destroy()
  }

  #take(socket: Socket): void {
    this.#sockets.add(socket)
    socket.once('close', () => this.#sockets.delete(socket))
    socket.on('error', () => socket.destroy())
    const peer = (socket.remoteAddress ?? '').replace(/^::ffff:/, '')
    if (!this.#options.isProxy(peer)) return this.#pass(socket, peer)
    socket.setTimeout(headerMs, () => socket.destroy())
    let bytes = Buffer.alloc(0)
    const read = (piece: Buffer) => {
      bytes = Buffer.concat([bytes, piece])
      const header = parseProxyHeader(bytes)
      if (header === 'more') return
      socket.off('data', read)
      socket.setTimeout(0)
      if (header === 'bad') return void socket.destroy()
      socket.pause()
      socket.unshift(bytes.subarray(header.length))
      this.#pass(socket, header.address ?? peer)
    }
    socket.on('data', read)
  }

  #pass(socket: Socket, caller: string): void {
    const inner = connect(this.#options.innerPort, '127.0.0.1', () => {
      const port = inner.localPort ?? 0
      this.#callers.set(port, caller)
      inner.once('close', () => this.#callers.delete(port))
      socket.pipe(inner).pipe(socket)
    })
    inner.on('error', () => socket.destroy())
    inner.once('close', () => socket.destroySoon())
    socket.once('close', () => inner.destroy())
  }
}
