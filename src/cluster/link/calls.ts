/**
 * A persistent connection to a peer, which carries many exchanges at a time. Errors tell the caller
 * whether a request may have been received, since only otherwise is a retry safe.
 */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import { dial, type Self, unreachable } from './connection.ts'
import { type Service, services } from './exchange-frames.ts'
import { frameKinds } from './frames.ts'
import { exchangesFrom, type Hello } from './hello.ts'
import { type CallAnswer, MethodCall, MethodServer, type MethodServing } from './methods.ts'
import { OldCalls, oldRequest } from './old-calls.ts'
import { IncomingRequests, type ServedHandler } from './requests-in.ts'
import { type Asked, type Asker, OutgoingRequests } from './requests-out.ts'
import type { Link } from './transport.ts'

export const callTimeoutMsDefault = 10_000
const readGraceMs = 100

/** Only nodes of protocol 1 send frames near this size. */
const frameBytesMax = 10 * 1024 * 1024

/** Limit of the bytes queued for a slow peer or network. */
const queueBytesMax = 64 * 1024 * 1024

export interface CallLinkOptions {
  readonly self: Self
  readonly nodeId: NodeId
  readonly address: () => string
  /** Called when the link becomes usable for exchanges, or stops being so. */
  readonly onReady?: (isReady: boolean) => void
  readonly onNonsense: (what: string) => void
}

/** The calling end. Connects when asked to or at the first call, and again after a failure. */
export class CallLink {
  readonly #options: CallLinkOptions
  readonly #what: string
  #link: Link | undefined
  #opening: Promise<Link> | undefined
  #isStopped = false
  /** Undefined for a peer of protocol 1. */
  #asking: OutgoingRequests | undefined
  #calling: OutgoingRequests | OldCalls | undefined

  constructor(options: CallLinkOptions) {
    this.#options = options
    this.#what = `node ${options.nodeId}`
  }

  async call(
    method: string,
    head: unknown,
    options: { readonly body?: Uint8Array; readonly timeoutMs?: number },
  ): Promise<CallAnswer> {
    const { body, timeoutMs = callTimeoutMsDefault } = options
    const deadlineMs = performance.now() + timeoutMs
    const call = new MethodCall(method, head, body)
    const link = this.#link ?? (await this.#openBefore(deadlineMs))
    if (link.pendingBytes > queueBytesMax) {
      throw unreachable(this.#what, 'too many requests wait for it')
    }
    const sent = link.isOpen ? this.#calling?.call(call) : undefined
    if (sent === undefined) throw unreachable(this.#what, 'the connection was lost')
    const sentMs = performance.now()
    const timer = setTimeout(() => {
      const detail = `${this.#what}: no answer in time`
      call.ended(new FndError('peer-outcome-unknown', { detail }))
      sent.cancel()
      // Without a sign of life since then the connection may lead nowhere: do not use it again.
      // Checked a little later, since after a pause of this process there may be unread input.
      setTimeout(() => {
        if (link.lastHeardMs < sentMs) link.destroy('it has gone silent')
      }, readGraceMs)
    }, deadlineMs - sentMs)
    try {
      return await call.answer
    } finally {
      clearTimeout(timer)
    }
  }

  /** Returns undefined, and never calls `asker`, if the link is not usable now. */
  ask(service: Service, asker: Asker): Asked | undefined {
    return this.#asking?.ask(service, asker)
  }

  /** Resolves once connected, with whether the peer supports exchanges. */
  async connect(): Promise<boolean> {
    if (this.#link === undefined) await this.#openBefore(performance.now() + callTimeoutMsDefault)
    return this.#asking !== undefined
  }

  /** Closes the connection, which fails all pending requests. */
  drop(reason: string): void {
    this.#link?.destroy(reason)
  }

  reject(what: string): void {
    this.#link?.reject(what)
  }

  /** Like `stop`, after pending exchanges have ended. For a peer that was removed. */
  async retire(): Promise<void> {
    this.#isStopped = true
    await this.#asking?.retire()
    this.drop('it is a member no more')
  }

  stop(): void {
    this.#isStopped = true
    this.drop('this node is stopping')
  }

  #openBefore(deadlineMs: number): Promise<Link> {
    this.#opening ??= this.#open().finally(() => {
      this.#opening = undefined
    })
    const opening = this.#opening
    return new Promise((resolve, reject) => {
      const late = () => reject(unreachable(this.#what, 'no connection in time'))
      const timer = setTimeout(late, deadlineMs - performance.now())
      opening.then(resolve, reject).finally(() => clearTimeout(timer))
    })
  }

  async #open(): Promise<Link> {
    if (this.#isStopped) throw unreachable(this.#what, 'this node is stopping')
    const { self, nodeId, address } = this.#options
    const onReady = (link: Link, hello: Hello) => this.#attach(link, hello)
    const dialed = await dial(self, { address: address(), nodeId, purpose: 'calls', onReady })
    if (!dialed.ok) throw unreachable(this.#what, dialed.reason)
    return dialed.link
  }

  #attach(link: Link, hello: Hello): void {
    if (this.#isStopped) return link.destroy()
    const onReady = this.#options.onReady ?? (() => undefined)
    const asking =
      Math.min(hello.protocolMax, this.#options.self.hello().protocolMax) < exchangesFrom
        ? undefined
        : new OutgoingRequests(link, this.#what, isSilent => onReady(!isSilent))
    this.#link = link
    link.onNonsense = this.#options.onNonsense
    this.#asking = asking
    const calling = asking ?? new OldCalls(link, this.#what)
    this.#calling = calling
    link.reader.sizeMax = frameBytesMax
    link.end = {
      frame: (kind, payload) => {
        if (!calling.receive(kind, payload)) link.reject('what nobody asked for')
      },
      drained: () => asking?.drained(),
      closed: reason => {
        this.#link = undefined
        this.#asking = undefined
        this.#calling = undefined
        if (asking !== undefined) onReady(false)
        calling.closed(reason ?? 'it closed the connection')
      },
    }
    if (asking !== undefined) onReady(true)
  }
}

export interface CallServing extends MethodServing {
  /** Handlers by service. */
  readonly exchanges: ReadonlyMap<number, ServedHandler>
}

/** The answering end. */
export function serveCalls(serving: CallServing, link: Link): void {
  const methods = new MethodServer(serving, link)
  const handlers = new Map(serving.exchanges).set(services.method, served => methods.serve(served))
  const exchanges = new IncomingRequests(link, serving.from, handlers)
  link.reader.sizeMax = frameBytesMax
  link.end = {
    closed: reason => exchanges.closed(reason ?? 'it closed the connection'),
    chunkRead: () => exchanges.flush(),
    drained: () => {
      methods.throttle()
      exchanges.drained()
    },
    frame: (kind, payload) => {
      const isOld = kind === frameKinds.request && payload.length >= 4
      if (isOld) methods.serve(oldRequest(link, payload))
      else if (!exchanges.receive(kind, payload)) link.reject('a bad request')
    },
  }
}
