/**
 * Frames over TLS. A `Link` is one connection: it buffers what the kernel does not take yet, and
 * reports when that has drained. The TLS library verifies certificates against the CA; the
 * link's owner decides what follows from the result.
 */

import { X509Certificate } from 'node:crypto'
import type { Socket, TCPSocketListener, TLSOptions } from 'bun'
import { reportFault } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import { free } from '../../http/relay.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { FrameReader, frameKinds, type OnFrame } from './frames.ts'
import { tlsName } from './identity.ts'

/** PEM-encoded. A node without a `certificate` may only request to join. */
export interface Credentials {
  readonly ca: string | undefined
  readonly certificate: string | undefined
  readonly key: string | undefined
}

export interface LinkReceiver {
  frame: OnFrame
  /** Called once. `reason` is for the log; undefined after a graceful close by either side. */
  closed(reason: string | undefined): void
  /** Called after the last frame of a received chunk. */
  chunkRead?(): void
  /** Called when the kernel has taken everything that was written. */
  drained?(): void
}

type LinkSocket = Socket<Link>

/** A method that Bun's sockets have but its types lack: sets the certificate for a handshake. */
interface KeyCertSocket {
  setKeyCert(context: unknown): void
}

export class Link {
  /** The receiver of frames. Replaced when the purpose of the connection is known. */
  end: LinkReceiver
  readonly reader = new FrameReader()
  /** The member at the other end of an inbound connection, once it is known. */
  peerId: NodeId | undefined
  /** Lifts the handshake timeout of an inbound connection, once the peer is identified. */
  markIdentified: () => void = () => undefined
  /** Reports a member's protocol violation, for the log. */
  onProtocolError: (violation: string) => void = () => undefined
  readonly #socket: LinkSocket
  #isClosed = false
  #isEnding = false
  #mayFreeChunk = false
  #pending: Uint8Array[] = []
  #pendingBytes = 0
  #batch: Uint8Array[] = []
  #batchBytes = 0
  #reason: string | undefined
  /** When the last byte arrived, on the monotonic clock; 0 before the first. */
  lastReceivedMs = 0

  constructor(socket: LinkSocket, end: LinkReceiver) {
    this.#socket = socket
    this.end = end
  }

  get isOpen(): boolean {
    return !this.#isClosed
  }

  /** Written, and not taken by the kernel yet. */
  get pendingBytes(): number {
    return this.#pendingBytes + this.#batchBytes
  }

  /** Whether the peer presented a certificate from our CA that is valid by our clock. */
  get isAuthorized(): boolean {
    return this.#socket.authorized
  }

  get peerCertificate(): X509Certificate | undefined {
    const socket = this.#socket as unknown as {
      getPeerX509Certificate(): { readonly raw: Buffer } | undefined
    }
    const found = socket.getPeerX509Certificate()
    return found === undefined ? undefined : new X509Certificate(found.raw)
  }

  get remoteAddress(): string {
    return plainAddress(this.#socket.remoteAddress)
  }

  get localAddress(): string {
    return plainAddress(this.#socket.localAddress)
  }

  get remotePort(): number {
    return this.#socket.remotePort
  }

  get localPort(): number {
    return this.#socket.localPort
  }

  /**
   * Queues bytes for one write at the end of this turn of the event loop. A TLS record and a system
   * call for each small frame would cost more than the work that the frames ask for.
   */
  writeSoon(bytes: Uint8Array): void {
    if (this.#isClosed || this.#isEnding) return
    if (this.#batch.length === 0) this.atEndOfTurn(this.#flushBatch)
    this.#batch.push(bytes)
    this.#batchBytes += bytes.length
  }

  /** A bug in `write` closes the connection, since no caller would learn of the lost frames. */
  atEndOfTurn(write: () => void): void {
    setImmediate(this.#writeOrDestroy, write)
  }

  readonly #writeOrDestroy = (write: () => void): void => {
    try {
      write()
    } catch (cause) {
      this.destroy(reportFault(cause, { operation: 'peer connection' }).message)
    }
  }

  #flushBatch = (): void => {
    const batch = this.#batch
    if (batch.length === 0) return
    this.#batch = []
    this.#batchBytes = 0
    this.write(batch.length === 1 ? (batch[0] as Uint8Array) : Buffer.concat(batch))
  }

  /** Buffers what the kernel does not take; returns whether it took everything. */
  write(bytes: Uint8Array): boolean {
    if (this.#batch.length > 0) this.#flushBatch()
    if (this.#isClosed || this.#isEnding) return false
    if (this.#pending.length > 0) {
      this.#pending.push(bytes)
      this.#pendingBytes += bytes.length
      return false
    }
    const taken = Math.max(this.#socket.write(bytes), 0)
    if (taken === bytes.length) return true
    this.#pending.push(bytes.subarray(taken))
    this.#pendingBytes += bytes.length - taken
    return false
  }

  pause(): void {
    if (!this.#isClosed) this.#socket.pause()
  }

  resume(): void {
    if (!this.#isClosed) this.#socket.resume()
  }

  /** Closes the connection after pending writes. */
  close(): void {
    if (this.#isClosed || this.#isEnding) return
    this.#flushBatch()
    this.#isEnding = true
    this.#socket.timeout(lingerS)
    if (this.#pending.length === 0) this.#socket.end()
  }

  /** Reports a protocol violation, and closes the connection at once. */
  reject(violation: string): void {
    this.onProtocolError(violation)
    this.destroy(`it sent ${violation}`)
  }

  /** Closes the connection at once. */
  destroy(reason?: string): void {
    if (this.#isClosed) return
    this.#reason ??= reason
    this.#socket.terminate()
    this.onClose(undefined)
  }

  // Socket callbacks.

  onDrain(): void {
    while (this.#pending.length > 0) {
      const first = this.#pending[0] as Uint8Array
      const taken = Math.max(this.#socket.write(first), 0)
      this.#pendingBytes -= taken
      if (taken < first.length) {
        this.#pending[0] = first.subarray(taken)
        return
      }
      this.#pending.shift()
    }
    if (this.#isEnding) this.#socket.end()
    this.end.drained?.()
  }

  onData(chunk: Buffer): void {
    this.lastReceivedMs = performance.now()
    this.#mayFreeChunk = true
    try {
      const problem = this.reader.push(chunk, this.#onFrame, this.#isLive)
      if (problem !== undefined) return this.reject(problem)
      this.end.chunkRead?.()
    } catch (cause) {
      return this.destroy(reportFault(cause, { operation: 'peer connection' }).message)
    }
    // A large body arrives faster than the collector runs.
    if (this.#mayFreeChunk) free(chunk)
  }

  readonly #onFrame: OnFrame = (kind, payload) => {
    // Receivers of other kinds may keep a view of the chunk.
    if (kind !== frameKinds.piece && kind !== frameKinds.credit) this.#mayFreeChunk = false
    this.end.frame(kind, payload)
  }

  readonly #isLive = (): boolean => !this.#isClosed

  onClose(error: Error | undefined): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#pending = []
    this.#pendingBytes = 0
    this.#batch = []
    this.#batchBytes = 0
    this.end.closed(this.#reason ?? error?.message)
  }
}

/** A peer that does not close its side within this time is cut off. */
const lingerS = 30

const ignoringReceiver: LinkReceiver = { frame: () => undefined, closed: () => undefined }

/** A dual-stack socket reports IPv4 addresses as IPv4-mapped IPv6. One that was reset has none. */
function plainAddress(address = ''): string {
  return address.replace(/^::ffff:(?=\d+\.)/, '')
}

function tlsOf(credentials: Credentials): TLSOptions {
  const { ca, certificate, key } = credentials
  return {
    ...(ca === undefined ? {} : { ca }),
    ...(certificate === undefined ? {} : { cert: certificate }),
    ...(key === undefined ? {} : { key }),
    requestCert: true,
    // A joining node has no certificate yet; the hello refuses it everything but joining.
    rejectUnauthorized: false,
  }
}

export interface ListenOptions {
  readonly host: string
  /** 0: any. */
  readonly port: number
  readonly credentials: Credentials
  /** Called after the TLS handshake; must set `link.end`. */
  readonly onLink: (link: Link) => void
}

/** Connections beyond this limit are closed on arrival. */
const linksMax = 2048

/**
 * Limit of unidentified connections. A new one evicts the oldest, and a member needs only a moment,
 * so idle connections cannot lock members out.
 */
const unidentifiedMax = 256
/** Timeout for TLS and hello together. */
const handshakeTimeoutMs = 10_000

export class PeerListener {
  readonly #listener: TCPSocketListener<Link>
  readonly #links = new Set<Link>()
  readonly #unidentified = new Set<Link>()
  #renewed: unknown

  constructor(options: ListenOptions) {
    const links = this.#links
    this.#listener = Bun.listen<Link>({
      hostname: options.host,
      port: options.port,
      tls: tlsOf(options.credentials),
      socket: {
        open: socket => {
          const link = new Link(socket, ignoringReceiver)
          socket.data = link
          if (links.size >= linksMax) return link.destroy()
          links.add(link)
          this.#trackUnidentified(link)
          socket.setNoDelay(true)
          if (this.#renewed !== undefined) {
            ;(socket as unknown as KeyCertSocket).setKeyCert(this.#renewed)
          }
        },
        handshake: (socket, isDone) => {
          if (!isDone) return socket.data.destroy()
          options.onLink(socket.data)
        },
        data: (socket, chunk) => socket.data.onData(chunk),
        drain: socket => socket.data.onDrain(),
        // The protocol has no use for half-open connections.
        end: socket => socket.data.close(),
        error: (socket, error) => socket.data.destroy(error.message),
        close: (socket, error) => {
          links.delete(socket.data)
          socket.data.markIdentified()
          socket.data.onClose(error)
        },
      },
    })
  }

  #trackUnidentified(link: Link): void {
    const unidentified = this.#unidentified
    const [oldest] = unidentified
    if (unidentified.size >= unidentifiedMax) oldest?.destroy('too many unidentified connections')
    unidentified.add(link)
    const timer = setTimeout(() => link.destroy('it sent no hello in time'), handshakeTimeoutMs)
    link.markIdentified = () => {
      clearTimeout(timer)
      unidentified.delete(link)
    }
  }

  get port(): number {
    return this.#listener.port
  }

  /** Uses new credentials for future connections; open ones are kept. */
  async renew(credentials: Credentials): Promise<void> {
    const { createSecureContext } = await import('node:tls')
    const { ca, certificate, key } = credentials
    const context = createSecureContext({ ca, cert: certificate, key })
    this.#renewed = (context as unknown as { readonly context: unknown }).context
  }

  destroyLinksOf(nodeId: NodeId): void {
    for (const link of [...this.#links]) if (link.peerId === nodeId) link.destroy()
  }

  /** Stops accepting; resolves when pending writes are sent, or after `graceMs`. */
  async close(graceMs: number): Promise<void> {
    this.#listener.stop()
    for (const link of this.#links) link.close()
    await pollUntil(systemClock, () => this.#links.size === 0, { pollMs: 5, timeoutMs: graceMs })
  }

  stop(): void {
    this.#listener.stop(true)
    for (const link of [...this.#links]) link.destroy()
  }
}

export type ConnectResult =
  | { readonly ok: true; readonly link: Link }
  /** `isNotFnd`: something other than fnd responds, so a retry is pointless. */
  | { readonly ok: false; readonly reason: string; readonly isNotFnd: boolean }

export interface ConnectOptions {
  readonly host: string
  readonly port: number
  readonly credentials: Credentials
  readonly timeoutMs: number
  /** Returns why the peer is not the expected one. Our certificate is sent only after this. */
  readonly check: (link: Link) => string | undefined
}

/** Resolves when the handshake is done and checked. Never rejects. */
export function connectTls(options: ConnectOptions): Promise<ConnectResult> {
  return new Promise(resolve => {
    let link: Link | undefined
    let isOver = false
    const fail = (reason: string, isNotFnd = false) => {
      isOver = true
      clearTimeout(timer)
      // Resolved first, or closing the link would report its own reason instead of the cause.
      resolve({ ok: false, reason, isNotFnd })
      link?.destroy()
    }
    const timer = setTimeout(() => fail('connection timed out'), options.timeoutMs)
    const closed = (reason: string | undefined) => fail(reason ?? 'it closed the connection')
    const opening = Bun.connect<Link>({
      hostname: options.host,
      port: options.port,
      tls: { ...tlsOf(options.credentials), serverName: tlsName },
      socket: {
        open: socket => {
          link = new Link(socket, { frame: () => undefined, closed })
          socket.data = link
          // A connection attempt cannot be cancelled, so it may succeed after the timeout.
          if (isOver) return link.destroy()
          socket.setNoDelay(true)
        },
        handshake: (socket, _isDone, error) => {
          const problem = handshakeError(socket.data, error)
          if (problem !== undefined) return fail(problem, isNoTls(error))
          const reason = options.check(socket.data)
          if (reason !== undefined) return fail(reason)
          clearTimeout(timer)
          socket.data.end = ignoringReceiver
          resolve({ ok: true, link: socket.data })
        },
        data: (socket, chunk) => socket.data.onData(chunk),
        drain: socket => socket.data.onDrain(),
        end: socket => socket.data.close(),
        error: (socket, error) => socket.data.destroy(error.message),
        close: (socket, error) => socket.data?.onClose(error),
        connectError: (_socket, error) => fail(describeConnectError(error)),
      },
    })
    // Covers failures before there is a socket; the others also reach `connectError`.
    opening.catch((error: Error) => fail(describeConnectError(error)))
  })
}

/** Checks only that the peer speaks TLS; `check` verifies its identity. */
function handshakeError(link: Link, error: Error | null): string | undefined {
  if (link.peerCertificate !== undefined) return undefined
  if (isNoTls(error)) {
    return (
      'the address is not an fnd peer port, but perhaps its HTTP port; the peer port is the ' +
      'HTTP port plus one unless --peer-listen sets it'
    )
  }
  return `the TLS handshake failed (${error?.message ?? 'no certificate'})`
}

/** Whether the peer responded with something other than TLS. */
function isNoTls(error: Error | null): boolean {
  return error?.message.includes('WRONG_VERSION_NUMBER') === true
}

function describeConnectError(error: Error): string {
  const { code } = error as NodeJS.ErrnoException
  const descriptions: Record<string, string> = {
    ECONNREFUSED: 'connection refused',
    ENOTFOUND: 'host not found',
    EHOSTUNREACH: 'no route to host',
    ENETUNREACH: 'network unreachable',
    ETIMEDOUT: 'connection timed out',
  }
  return descriptions[code ?? ''] ?? error.message
}
