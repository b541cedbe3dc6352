/** Terminates TLS. New certificates apply to new handshakes; open connections are unaffected. */
import type { Socket } from 'node:net'
import { createSecureContext, type SecureContext, TLSSocket } from 'node:tls'
import type { ServerContext } from './connections.ts'
import { Http1Connection } from './http1.ts'
import { serveHttp2 } from './http2.ts'
import { StreamTransport } from './stream-transport.ts'

export interface ServedCertificate {
  readonly cert: string
  readonly key: string
  readonly names: readonly string[]
}

const handshakeMsMax = 60_000

export class TlsTerminator {
  readonly #protocols: string[]
  /** By name, `*.example.com` included; `''` is the default. */
  #contexts = new Map<string, SecureContext>()

  constructor(certificates: readonly ServedCertificate[], hasHttp2: boolean) {
    this.#protocols = [...(hasHttp2 ? ['h2'] : []), 'http/1.1', 'http/1.0']
    this.use(certificates)
  }

  /** The first certificate with a name is served for it, and the very first is the default. */
  use(certificates: readonly ServedCertificate[]): void {
    const entries = certificates.toReversed().flatMap(({ cert, key, names }) => {
      const context = createSecureContext({ cert, key })
      return ['', ...names].map(name => [name.toLowerCase(), context] as const)
    })
    this.#contexts = new Map(entries)
  }

  accept(server: ServerContext, plain: Socket, address: string): void {
    this.secure(plain, server.idleMs || handshakeMsMax, socket => {
      if (socket.alpnProtocol === 'h2') serveHttp2(server, socket, address)
      else new Http1Connection(server, new StreamTransport(socket), address, 'https')
    })
  }

  /** Calls `serve` after the handshake, and drops a connection that does not finish it in time. */
  secure(plain: Socket, timeoutMs: number, serve: (socket: TLSSocket) => void): void {
    const socket = new TLSSocket(plain, {
      isServer: true,
      secureContext: this.#contextOf(''),
      SNICallback: (name, done) => done(null, this.#contextOf(name.toLowerCase())),
      ALPNProtocols: this.#protocols,
    })
    const timer = setTimeout(() => socket.destroy(), timeoutMs).unref()
    socket.on('error', () => socket.destroy()).once('close', () => clearTimeout(timer))
    socket.once('secure', () => {
      clearTimeout(timer)
      socket.allowHalfOpen = socket.alpnProtocol !== 'h2'
      serve(socket)
    })
  }

  #contextOf(name: string): SecureContext | undefined {
    const all = this.#contexts
    return all.get(name) ?? all.get(name.replace(/^[^.]+/, '*')) ?? all.get('')
  }
}
