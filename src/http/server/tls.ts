/** Terminates TLS. New certificates apply to new handshakes; open connections are unaffected. */
import type { Socket } from 'node:net'
import { createSecureContext, type SecureContext, TLSSocket } from 'node:tls'
import type { ServerContext } from './connections.ts'
import { HandshakeQueue } from './handshake-queue.ts'
import { Http1Connection } from './http1.ts'
import { serveHttp2 } from './http2.ts'
import { StreamTransport } from './stream-transport.ts'

export interface ServedCertificate {
  readonly cert: string
  readonly key: string
  readonly names: readonly string[]
}

const handshakeMsMax = 60_000
/** A TLS record begins with its type, a version of two bytes, and a length of two bytes. */
const recordHeadBytes = 5
const handshakeRecord = 22
/** More than the largest record, and than the early data that a client sends with its hello. */
const helloBytesMax = 128 * 1024

export class TlsTerminator {
  readonly #protocols: string[]
  readonly #handshakes = new HandshakeQueue()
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
    const serve = (socket: TLSSocket) => {
      if (socket.alpnProtocol === 'h2') serveHttp2(server, socket, address)
      else new Http1Connection(server, new StreamTransport(socket), address, 'https')
    }
    this.secure(plain, server.idleMs || handshakeMsMax, serve, address)
  }

  /** Calls `serve` after the handshake, and drops a connection that does not finish it in time. */
  secure(
    plain: Socket,
    timeoutMs: number,
    serve: (socket: TLSSocket) => void,
    address = plain.remoteAddress ?? '',
  ): void {
    const deadlineMs = performance.now() + timeoutMs
    const drop = () => void plain.destroy()
    const timer = setTimeout(drop, timeoutMs).unref()
    let hello: Buffer = Buffer.alloc(0)
    let withdraw: (() => void) | undefined
    const stopWaiting = () => {
      clearTimeout(timer)
      withdraw?.()
    }
    const start = () => {
      stopWaiting()
      if (plain.destroyed) return
      plain.off('data', read).off('end', drop).off('close', stopWaiting).pause()
      plain.unshift(hello)
      this.#shakeHands(plain, deadlineMs - performance.now(), serve)
    }
    const read = (piece: Buffer) => {
      hello = Buffer.concat([hello, piece])
      if (hello.length > helloBytesMax) drop()
      else if (hasFirstRecord(hello)) withdraw ??= this.#handshakes.add(address, start)
    }
    // Reading goes on during the wait, so that a client that gives up costs no handshake.
    plain.on('data', read).on('end', drop).on('close', stopWaiting).resume()
  }

  #shakeHands(plain: Socket, timeoutMs: number, serve: (socket: TLSSocket) => void): void {
    const socket = new TLSSocket(plain, {
      isServer: true,
      secureContext: this.#contextOf(''),
      SNICallback: (name, done) => done(null, this.#contextOf(name.toLowerCase())),
      ALPNProtocols: this.#protocols,
    })
    const timer = setTimeout(() => socket.destroy(), Math.max(0, timeoutMs)).unref()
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

/** The costly work begins with the whole hello. Also true for bytes that TLS will refuse. */
function hasFirstRecord(bytes: Buffer): boolean {
  if (bytes[0] !== handshakeRecord) return true
  return bytes.length >= recordHeadBytes && bytes.length >= recordHeadBytes + bytes.readUInt16BE(3)
}
