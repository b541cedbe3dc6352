/** A client's connection as bytes with backpressure both ways, and its implementation for TCP. */
import type { SecureContext } from 'node:tls'
import type { Socket, SocketHandler } from 'bun'
import { free } from '../relay.ts'

export interface Receiver {
  /** The receiver owns the bytes. */
  data(bytes: Buffer): void
  /** The client sends no more. It may still be reading. */
  ended(): void
  closed(): void
}

export interface Transport {
  receiver: Receiver | undefined
  /** Grows whenever the client sends or takes bytes. */
  readonly progress: number
  /** The client's TCP port. */
  readonly peerPort?: number | undefined
  /** Text is Latin-1. `body` must stay as it is until `drained`. */
  write(before: string, body?: Uint8Array, after?: string): void
  /** Undefined when nothing is unsent; otherwise resolves then, or at the close. */
  drained(): Promise<void> | undefined
  pause(): void
  resume(): void
  /**
   * Sends what is unsent and closes. Input is discarded for a while, because closing with unread
   * bytes would reset the connection before the client has its response (RFC 9112 §9.6).
   */
  end(): void
  destroy(): void
}

export const lingerMs = 5000
/** Bun may still hold encrypted bytes, and an HTTP/2 client keeps sending while it reads. */
const tlsLingerMs = 60_000
/** TCP keepalive probes begin after this idle time, so that a vanished client is detected. */
const probeAfterMs = 60_000
/** Short responses are assembled here, to avoid allocating a buffer for each. */
const scratch = Buffer.alloc(128 * 1024)

export interface TlsStart {
  /** All that the client has sent so far. */
  readonly hello: Buffer
  readonly protocols: Buffer
  readonly contextOf: (serverName: string) => SecureContext | undefined
  readonly onSecure: (protocol: string) => void
}

/** The socket beneath TLS has no data, and its events are ignored. */
type OwnSocket = Socket<TcpTransport | undefined>
type Handlers = SocketHandler<TcpTransport | undefined>

export class TcpTransport implements Transport {
  receiver: Receiver | undefined
  progress = 0
  #socket: OwnSocket
  readonly #handlers: Handlers
  readonly #unsent: Uint8Array[] = []
  #drained: PromiseWithResolvers<void> | undefined
  #state: 'open' | 'ending' | 'lingering' | 'closed' = 'open'
  #hasClientEnded = false
  #isPaused = false
  #lingerMs = lingerMs
  #linger: Timer | undefined

  /** `onError` gets the exceptions of receivers, whose connections are then reset. */
  static handlers(
    accept: (transport: TcpTransport, address: string) => void,
    onError: (error: unknown) => void,
  ): Handlers {
    const handlers: Handlers = {
      data: ({ data: own }, bytes) => {
        if (own === undefined) return
        own.progress += 1
        if (own.#state === 'open') own.receiver?.data(bytes)
        else free(bytes)
      },
      end: ({ data: own }) => {
        if (own !== undefined) own.#ended()
      },
      drain: ({ data: own }) => {
        if (own !== undefined) own.#flush()
      },
      close: ({ data: own }) => {
        if (own !== undefined) own.#closed()
      },
      error: (socket, error) => {
        // Bun also reports here when a client violates TLS.
        if (!String(error).includes('SSL routines')) onError(error)
        socket.terminate()
      },
    }
    return {
      ...handlers,
      open: socket => {
        socket.setKeepAlive(true, probeAfterMs)
        socket.data = new TcpTransport(socket, handlers)
        accept(socket.data, (socket.remoteAddress ?? '').replace(/^::ffff:/, ''))
      },
    }
  }

  private constructor(socket: OwnSocket, handlers: Handlers) {
    this.#socket = socket
    this.#handlers = handlers
  }

  get peerPort(): number {
    return this.#socket.remotePort
  }

  get isFromOwnAddress(): boolean {
    return this.#socket.remoteAddress === this.#socket.localAddress
  }

  /**
   * From here on all bytes are encrypted. Bun's types lack the options for the server's side, which
   * its `node:tls` uses too. The streams of that module would cost a request a fifth more CPU.
   */
  startTls({ hello, protocols, contextOf, onSecure }: TlsStart): void {
    const plain = this.#socket
    plain.data = undefined
    this.#lingerMs = tlsLingerMs
    const options = {
      isServer: true,
      initialData: hello,
      data: this,
      tls: { secureContext: contextOf('')?.context, ALPNProtocols: protocols },
      socket: {
        ...this.#handlers,
        serverName: (_: unknown, name: string | undefined) => contextOf(name ?? '')?.context,
        handshake: (socket: OwnSocket, isSuccess: boolean) =>
          isSuccess ? onSecure(socket.alpnProtocol || '') : socket.close(),
      },
    }
    this.#socket = plain.upgradeTLS<TcpTransport | undefined>(options)[1]
  }

  write(before: string, body?: Uint8Array, after = ''): void {
    if (this.#state !== 'open') return
    const length = before.length + (body?.length ?? 0) + after.length
    if (length > scratch.length || length === body?.length || this.#unsent.length > 0) {
      if (before !== '') this.#unsent.push(Buffer.from(before, 'latin1'))
      if (body !== undefined && body.length > 0) this.#unsent.push(body)
      if (after !== '') this.#unsent.push(Buffer.from(after, 'latin1'))
      return this.#flush()
    }
    scratch.write(before, 0, 'latin1')
    if (body !== undefined) scratch.set(body, before.length)
    if (after !== '') scratch.write(after, length - after.length, 'latin1')
    this.progress += 1
    const sent = Math.max(0, this.#socket.write(scratch, 0, length))
    if (sent < length) this.#unsent.push(Buffer.from(scratch.subarray(sent, length)))
  }

  drained(): Promise<void> | undefined {
    if (this.#unsent.length === 0 || this.#state === 'closed') return undefined
    this.#drained ??= Promise.withResolvers()
    return this.#drained.promise
  }

  pause(): void {
    if (!this.#isPaused) this.#socket.pause()
    this.#isPaused = true
  }

  resume(): void {
    if (this.#isPaused) this.#socket.resume()
    this.#isPaused = false
  }

  end(): void {
    if (this.#state !== 'open') return
    this.#state = 'ending'
    this.resume()
    this.#flush()
  }

  destroy(): void {
    this.#socket.terminate()
  }

  /** Closes a connection that has not been sent anything worth waiting for. */
  close(): void {
    this.#socket.close()
  }

  #ended(): void {
    this.#hasClientEnded = true
    if (this.#state === 'open') this.receiver?.ended()
    else if (this.#state === 'lingering') this.#socket.close()
  }

  #flush(): void {
    for (let bytes = this.#unsent.shift(); bytes !== undefined; bytes = this.#unsent.shift()) {
      const sent = Math.max(0, this.#socket.write(bytes))
      if (sent > 0) this.progress += 1
      if (sent < bytes.length) return void this.#unsent.unshift(bytes.subarray(sent))
    }
    this.#drained?.resolve()
    this.#drained = undefined
    if (this.#state !== 'ending') return
    if (this.#hasClientEnded) return this.#socket.close()
    this.#state = 'lingering'
    this.#linger = setTimeout(() => this.#socket.close(), this.#lingerMs).unref()
    this.#socket.shutdown()
  }

  #closed(): void {
    this.#state = 'closed'
    this.#unsent.length = 0
    clearTimeout(this.#linger)
    this.#drained?.resolve()
    this.receiver?.closed()
  }
}
