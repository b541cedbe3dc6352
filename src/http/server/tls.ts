/** Terminates TLS. New certificates apply to new handshakes; open connections are unaffected. */
import { createSecureContext, type SecureContext } from 'node:tls'
import type { ServerContext } from './connections.ts'
import { HandshakeQueue } from './handshake-queue.ts'
import { Http1Connection } from './http1.ts'
import { Http2Connection } from './http2/connection.ts'
import { Preamble } from './preamble.ts'
import type { TcpTransport } from './transport.ts'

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
  /** Receives the name that each client asks for. */
  onServerName: ((name: string) => void) | undefined
  /** As ALPN lists them: each after its length. */
  readonly #protocols: Buffer
  readonly #handshakes = new HandshakeQueue()
  /** By name, `*.example.com` included; `''` is the default. */
  #contexts = new Map<string, SecureContext>()

  constructor(certificates: readonly ServedCertificate[], hasHttp2: boolean) {
    const names = [...(hasHttp2 ? ['h2'] : []), 'http/1.1', 'http/1.0']
    this.#protocols = Buffer.from(names.map(one => String.fromCharCode(one.length) + one).join(''))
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

  accept(server: ServerContext, transport: TcpTransport, address: string): void {
    this.secure(transport, address, server.idleMs || handshakeMsMax, protocol => {
      if (protocol === 'h2') new Http2Connection(server, transport, address)
      else new Http1Connection(server, transport, address, 'https')
    })
  }

  /** Calls `serve` after the handshake, and drops a connection that does not finish it in time. */
  secure(
    transport: TcpTransport,
    address: string,
    timeoutMs: number,
    serve: (protocol: string) => void,
  ): void {
    const start = () =>
      transport.startTls({
        hello: preamble.bytes,
        protocols: this.#protocols,
        contextOf: this.#contextOf,
        onSecure: protocol => {
          preamble.finish()
          serve(protocol)
        },
      })
    // Reading goes on during the wait, so that a client that gives up costs no handshake.
    const preamble: Preamble = new Preamble(transport, timeoutMs, hello => {
      if (hello.length > helloBytesMax) transport.close()
      else if (hasFirstRecord(hello)) preamble.onClosed ??= this.#handshakes.add(address, start)
    })
  }

  readonly #contextOf = (serverName: string): SecureContext | undefined => {
    const all = this.#contexts
    const name = serverName.toLowerCase()
    this.onServerName?.(name)
    return all.get(name) ?? all.get(name.replace(/^[^.]+/, '*')) ?? all.get('')
  }
}

/** The costly work begins with the whole hello. Also true for bytes that TLS will refuse. */
function hasFirstRecord(bytes: Buffer): boolean {
  if (bytes[0] !== handshakeRecord) return true
  return bytes.length >= recordHeadBytes && bytes.length >= recordHeadBytes + bytes.readUInt16BE(3)
}
