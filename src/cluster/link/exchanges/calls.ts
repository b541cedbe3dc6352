/**
 * A persistent connection to a peer, which carries many exchanges at a time. Errors show whether a
 * request may have been received, since a retry is safe only if it was not.
 */

import { FndError } from '../../../base/errors.ts'
import { SingleFlight } from '../../../base/serial.ts'
import { systemClock } from '../../../base/time/clock.ts'
import { withTimeout } from '../../../base/time/wait.ts'
import type { NodeId } from '../../../raft/core/types.ts'
import { dial, type LocalNode, unreachable } from '../connection.ts'
import { MethodCall, type MethodResponse, MethodServer, type MethodServerDeps } from '../methods.ts'
import type { Link } from '../transport.ts'
import { type Service, services } from './exchange-frames.ts'
import { type IncomingRequestHandler, IncomingRequests } from './requests-in.ts'
import { OutgoingRequests, type PeerRequest, type PendingRequest } from './requests-out.ts'

export const callTimeoutMsDefault = 10_000
const readGraceMs = 100

const frameBytesMax = 10 * 1024 * 1024

/** Limit of the bytes queued for a slow peer or network. */
const queueBytesMax = 64 * 1024 * 1024

export interface CallLinkOptions {
  readonly self: LocalNode
  readonly nodeId: NodeId
  readonly address: () => string
  /** Called when the link becomes usable for exchanges, or stops being so. */
  readonly onReady?: (isReady: boolean) => void
  readonly onProtocolError: (violation: string) => void
}

/** The client side. Connects on `connect` or at the first call, and again after a failure. */
export class CallLink {
  readonly #options: CallLinkOptions
  readonly #peerName: string
  #link: Link | undefined
  readonly #opening = new SingleFlight(() => this.#open())
  #isStopped = false
  #requests: OutgoingRequests | undefined

  constructor(options: CallLinkOptions) {
    this.#options = options
    this.#peerName = `node ${options.nodeId}`
  }

  get lastReceivedMs(): number {
    return this.#link?.lastReceivedMs ?? 0
  }

  async call(
    method: string,
    head: unknown,
    options: { readonly body?: Uint8Array; readonly timeoutMs?: number },
  ): Promise<MethodResponse> {
    const { body, timeoutMs = callTimeoutMsDefault } = options
    const deadlineMs = performance.now() + timeoutMs
    const call = new MethodCall(method, head, body)
    const link = this.#link ?? (await this.#openBefore(deadlineMs))
    if (link.pendingBytes > queueBytesMax) {
      throw unreachable(this.#peerName, 'too many requests are queued for it')
    }
    const sent = link.isOpen ? this.#requests?.call(call) : undefined
    if (sent === undefined) throw unreachable(this.#peerName, 'the connection was lost')
    const sentMs = performance.now()
    const cancelTimeout = systemClock.after(deadlineMs - sentMs, () => {
      const detail = `${this.#peerName}: response timed out`
      call.onPeerFinished(new FndError('peer-outcome-unknown', { detail }))
      sent.cancel()
      // If nothing has arrived since the request, the connection may be dead, so it is closed. The
      // check is delayed, since after a pause of this process there may be unread input.
      setTimeout(() => {
        if (link.lastReceivedMs < sentMs) link.destroy('it stopped responding')
      }, readGraceMs)
    })
    try {
      return await call.response
    } finally {
      cancelTimeout()
    }
  }

  /** Returns undefined, and never calls `request`, if the link is not usable now. */
  request(service: Service, request: PeerRequest): PendingRequest | undefined {
    return this.#requests?.request(service, request)
  }

  async connect(): Promise<void> {
    if (this.#link === undefined) await this.#openBefore(performance.now() + callTimeoutMsDefault)
  }

  /** Closes the connection, which fails all pending requests. */
  drop(reason: string): void {
    this.#link?.destroy(reason)
  }

  reject(violation: string): void {
    this.#link?.reject(violation)
  }

  /** Like `stop`, after pending exchanges have finished. For a peer that was removed. */
  async retire(): Promise<void> {
    this.#isStopped = true
    await this.#requests?.retire()
    this.drop('it is no longer a member')
  }

  stop(): void {
    this.#isStopped = true
    this.drop('this node is stopping')
  }

  async #openBefore(deadlineMs: number): Promise<Link> {
    const link = await withTimeout(systemClock, this.#opening.run(), deadlineMs - performance.now())
    if (link === undefined) throw unreachable(this.#peerName, 'connection timed out')
    return link
  }

  async #open(): Promise<Link> {
    if (this.#isStopped) throw unreachable(this.#peerName, 'this node is stopping')
    const { self, nodeId, address } = this.#options
    const onReady = (link: Link) => this.#attach(link)
    const dialed = await dial(self, { address: address(), nodeId, purpose: 'calls', onReady })
    if (!dialed.ok) throw unreachable(this.#peerName, dialed.reason)
    return dialed.link
  }

  #attach(link: Link): void {
    if (this.#isStopped) return link.destroy()
    const onReady = this.#options.onReady ?? (() => undefined)
    const requests = new OutgoingRequests(link, this.#peerName, isUnresponsive =>
      onReady(!isUnresponsive),
    )
    this.#link = link
    link.onProtocolError = this.#options.onProtocolError
    this.#requests = requests
    link.reader.sizeMax = frameBytesMax
    link.end = {
      frame: (kind, payload) => {
        if (!requests.receive(kind, payload)) link.reject('an unexpected frame')
      },
      drained: () => requests.drained(),
      closed: reason => {
        this.#link = undefined
        this.#requests = undefined
        onReady(false)
        requests.closed(reason ?? 'it closed the connection')
      },
    }
    onReady(true)
  }
}

export interface CallServerDeps extends MethodServerDeps {
  /** Handlers by service. */
  readonly exchanges: ReadonlyMap<number, IncomingRequestHandler>
}

/** The server side. */
export function serveCalls(deps: CallServerDeps, link: Link): void {
  const methods = new MethodServer(deps, link)
  const handlers = new Map(deps.exchanges).set(services.method, served => methods.serve(served))
  const exchanges = new IncomingRequests(link, deps.from, handlers)
  link.reader.sizeMax = frameBytesMax
  link.end = {
    closed: reason => exchanges.closed(reason ?? 'it closed the connection'),
    chunkRead: () => exchanges.flush(),
    drained: () => {
      methods.throttle()
      exchanges.drained()
    },
    frame: (kind, payload) => {
      if (!exchanges.receive(kind, payload)) link.reject('a malformed request')
    },
  }
}
